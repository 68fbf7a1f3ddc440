# .github/workflows/chaos-nightly.yml: a nightly campaign in four shards on separate runners, with a merged
# index.
name: chaos nightly
on:
  schedule: [{ cron: "40 3 * * *" }]
  workflow_dispatch: {}
permissions: { contents: read }
concurrency: { group: chaos-nightly, cancel-in-progress: false }
env:
  WHITEWATER_GIT: https://git.example.com/whitewater.git # the Whitewater repository
  WHITEWATER_REV: 0123456789abcdef0123456789abcdef01234567 # the Whitewater commit to install

jobs:
  part:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    strategy:
      fail-fast: false
      matrix: { part: [1, 2, 3, 4] }
    steps:
      - uses: actions/checkout@v7
        with: { fetch-depth: 0 } # lets a failure report list the commits since the last pass
      - id: tool
        uses: actions/cache/restore@v6
        with: { path: ~/.cargo/bin/whitewater, key: "whitewater-${{ runner.os }}-${{ env.WHITEWATER_REV }}" }
      - if: steps.tool.outputs.cache-hit != 'true'
        run: cargo install --locked --git "$WHITEWATER_GIT" --rev "$WHITEWATER_REV" whitewater
      - if: steps.tool.outputs.cache-hit != 'true' # save now, because a failed job does not save its cache
        uses: actions/cache/save@v6
        with: { path: ~/.cargo/bin/whitewater, key: "whitewater-${{ runner.os }}-${{ env.WHITEWATER_REV }}" }
      - uses: actions/cache/restore@v6 # failures from earlier campaigns, which are retried first
        with:
          path: |
            runs/index.jsonl
            runs/nights
          key: whitewater-runs-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: whitewater-runs-
      - run: cargo build --release --locked # your server
      - run: whitewater nightly --time-budget 60m --shard "$((PART + 1))/$PARTS"
        env:
          PART: ${{ strategy.job-index }} # from 0
          PARTS: ${{ strategy.job-total }}
      - if: always()
        uses: actions/upload-artifact@v7
        with: { name: "runs-${{ matrix.part }}", path: runs/, retention-days: 30 }

  index:
    needs: part
    if: always()
    runs-on: ubuntu-latest
    timeout-minutes: 15
    steps:
      - uses: actions/cache/restore@v6
        with:
          path: ~/.cargo/bin/whitewater
          key: whitewater-${{ runner.os }}-${{ env.WHITEWATER_REV }}
          fail-on-cache-miss: true
      - uses: actions/cache/restore@v6 # keeps earlier campaigns' results even if tonight's shards were cancelled
        with:
          path: |
            runs/index.jsonl
            runs/nights
          key: whitewater-runs-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: whitewater-runs-
      - uses: actions/download-artifact@v8
        with: { path: parts, pattern: "runs-*" }
      - run: whitewater report --merge parts/* --runs-dir runs --night "github-$GITHUB_RUN_ID"
      - if: always()
        uses: actions/upload-artifact@v7
        with: { name: index, path: runs/, retention-days: 30 }
      - if: always()
        uses: actions/cache/save@v6
        with:
          path: |
            runs/index.jsonl
            runs/nights
          key: whitewater-runs-${{ github.run_id }}-${{ github.run_attempt }}
