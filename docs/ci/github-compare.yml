# .github/workflows/chaos-compare.yml: compares each pull request with its base for ten minutes.
name: chaos compare
on: pull_request
permissions: { contents: read }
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
        with: { fetch-depth: 0, ref: "${{ github.event.pull_request.head.sha }}" }
      - id: tool
        uses: actions/cache/restore@v6
        with: { path: ~/.cargo/bin/whitewater, key: "whitewater-${{ runner.os }}-${{ env.WHITEWATER_REV }}" }
      - if: steps.tool.outputs.cache-hit != 'true'
        run: cargo install --locked --git "$WHITEWATER_GIT" --rev "$WHITEWATER_REV" whitewater
      - if: steps.tool.outputs.cache-hit != 'true' # save now, because a failed job does not save its cache
        uses: actions/cache/save@v6
        with: { path: ~/.cargo/bin/whitewater, key: "whitewater-${{ runner.os }}-${{ env.WHITEWATER_REV }}" }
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
      # Exit code 3 means undecided, or that the base fails too. It is allowed here, because ten minutes on a shared
      # runner are often not enough to decide.
      - run: whitewater compare --a "$BASE" --b "$HEAD" --target my-server.toml --time-budget 10m || [ $? = 3 ]
        env:
          BASE: ${{ github.event.pull_request.base.sha }}
          HEAD: ${{ github.event.pull_request.head.sha }}
      - if: always()
        uses: actions/upload-artifact@v7
        with: { name: compare, path: runs/, retention-days: 14 }
