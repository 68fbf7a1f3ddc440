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
    runs-on: ubuntu-24.04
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
      # Power losses need FUSE in a user namespace, which Ubuntu 24.04 restricts. A run that cannot inject them
      # only lists them as not tested, so this step fails instead.
      - name: Enable power losses
        shell: bash
        run: |
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
          sudo chmod 666 /dev/fuse
          whitewater doctor --json | tee "$RUNNER_TEMP/doctor.jsonl"
          if ! jq -es 'any(.family == "power" and .result == "ok")' "$RUNNER_TEMP/doctor.jsonl"; then
            echo "::error::This runner cannot inject power losses. See 'fault power' above."
            exit 1
          fi
      - run: cargo build --release --locked # your server
      - name: Run the shard
        run: |
          set +e
          whitewater nightly --time-budget 60m --shard "$((PART + 1))/$PARTS"
          code=$?
          if [ "$code" = 3 ]; then echo "::warning::This shard is undecided."; else exit "$code"; fi
        env:
          PART: ${{ strategy.job-index }} # from 0
          PARTS: ${{ strategy.job-total }}
      # The artifact contains its own folder, because a download creates none if only one artifact exists.
      - name: Collect the runs
        if: always()
        run: mkdir -p runs parts && mv runs "parts/runs-$PART"
        env:
          PART: ${{ matrix.part }}
      - if: always()
        uses: actions/upload-artifact@v7
        with: { name: "runs-${{ matrix.part }}", path: parts/, retention-days: 30 }

  index:
    needs: part
    if: always()
    runs-on: ubuntu-24.04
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
        with: { path: parts, pattern: "runs-*", merge-multiple: true }
      - name: Merge the shards
        run: |
          set +e
          whitewater report --merge parts/* --runs-dir runs --night "github-$GITHUB_RUN_ID"
          code=$?
          if [ "$code" = 3 ]; then echo "::warning::The campaign is undecided."; else exit "$code"; fi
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
