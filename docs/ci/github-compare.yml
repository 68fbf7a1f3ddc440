# .github/workflows/chaos-compare.yml: compares each pull request with its base, and comments on it.
name: chaos compare
on: pull_request
permissions: { contents: read, pull-requests: write }
concurrency: { group: "chaos-compare-${{ github.ref }}", cancel-in-progress: true }
env:
  WHITEWATER_GIT: https://git.example.com/whitewater.git # the Whitewater repository
  WHITEWATER_REV: 0123456789abcdef0123456789abcdef01234567 # the Whitewater commit to install

jobs:
  compare:
    runs-on: ubuntu-24.04
    timeout-minutes: 45
    steps:
      - uses: actions/checkout@v7
        with: { fetch-depth: 0, persist-credentials: false, ref: "${{ github.event.pull_request.head.sha }}" }
      - id: tool
        uses: actions/cache/restore@v6
        with: { path: ~/.cargo/bin/whitewater, key: "whitewater-${{ runner.os }}-${{ env.WHITEWATER_REV }}" }
      - if: steps.tool.outputs.cache-hit != 'true'
        run: cargo install --locked --git "$WHITEWATER_GIT" --rev "$WHITEWATER_REV" whitewater
      - if: steps.tool.outputs.cache-hit != 'true' # save now, because a failed job does not save its cache
        uses: actions/cache/save@v6
        with: { path: ~/.cargo/bin/whitewater, key: "whitewater-${{ runner.os }}-${{ env.WHITEWATER_REV }}" }
      # Deterministic runs and power losses need a user namespace, which Ubuntu 24.04 restricts. A run that cannot
      # inject power losses only lists them as not tested, so this step fails instead.
      - name: Enable deterministic runs and power losses
        shell: bash
        run: |
          sudo sysctl -w kernel.apparmor_restrict_unprivileged_userns=0
          sudo chmod 666 /dev/fuse
          whitewater doctor --json | tee "$RUNNER_TEMP/doctor.jsonl"
          if ! jq -es 'any(.family == "power" and .result == "ok")' "$RUNNER_TEMP/doctor.jsonl"; then
            echo "::error::This runner cannot inject power losses. See 'fault power' above."
            exit 1
          fi
      # This also fails if the comparison is undecided, or if the base has a violation (exit code 3).
      - run: whitewater compare --a "$BASE" --b "$HEAD" --target my-server.toml --deterministic --time-budget 15m
        env:
          BASE: ${{ github.event.pull_request.base.sha }}
          HEAD: ${{ github.event.pull_request.head.sha }}
      - if: ${{ !cancelled() && hashFiles('runs/comparisons/*/summary.md') != '' }}
        continue-on-error: true # a pull request from a fork may not comment; the job's summary has the same text
        run: gh pr comment "$NUMBER" --edit-last --create-if-none --body-file runs/comparisons/*/summary.md
        env:
          GH_TOKEN: ${{ github.token }}
          NUMBER: ${{ github.event.pull_request.number }}
      - if: always()
        uses: actions/upload-artifact@v7
        with: { name: compare, path: runs/, retention-days: 14 }
