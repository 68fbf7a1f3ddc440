# .gitlab-ci.yml: a scheduled campaign in four shards, with a merged index.
# No --shard flag is needed: Whitewater reads the shard number from CI_NODE_INDEX, which starts at 1.
# Without privileges, expect no power losses and no exact replays. `whitewater doctor` shows what is available.
stages: [chaos, index]

.whitewater:
  image: rust:1.100
  rules: [{ if: '$CI_PIPELINE_SOURCE == "schedule"' }]
  variables:
    WHITEWATER_GIT: https://git.example.com/whitewater.git # the Whitewater repository
    WHITEWATER_REV: 0123456789abcdef0123456789abcdef01234567 # the Whitewater commit to install
    GIT_DEPTH: "0" # lets a failure report list the commits since the last pass
  before_script:
    - export PATH="$CI_PROJECT_DIR/tool/bin:$PATH"
    - test -x tool/bin/whitewater || cargo install --locked --root tool --git "$WHITEWATER_GIT" --rev "$WHITEWATER_REV" whitewater

chaos:
  extends: .whitewater
  stage: chaos
  parallel: 4
  timeout: 90 minutes
  cache:
    - key: "whitewater-$WHITEWATER_REV"
      paths: [tool/bin]
      when: always # also cache the binary if the job found a failure
    - key: whitewater-runs # failures from earlier campaigns, which are retried first
      paths: [runs/index.jsonl, runs/nights]
      policy: pull
  script:
    - cargo build --release --locked # your server
    - mkdir -p runs && mv runs "runs-$CI_NODE_INDEX"
    - whitewater nightly --time-budget 60m --runs-dir "runs-$CI_NODE_INDEX"
  allow_failure: { exit_codes: [3] } # an undecided campaign shows as a warning
  artifacts:
    when: always
    expire_in: 30 days
    paths: ["runs-$CI_NODE_INDEX/"]
    exclude: ["runs-*/**/data/**/*"] # the nodes' data can exceed the default limit of 100 MB
    reports: { junit: "runs-*/nights/gitlab-$CI_PIPELINE_ID/*.xml" }

index:
  extends: .whitewater
  stage: index
  needs: [{ job: chaos, artifacts: true }]
  rules: [{ if: '$CI_PIPELINE_SOURCE == "schedule"', when: always }]
  cache:
    - key: "whitewater-$WHITEWATER_REV"
      paths: [tool/bin]
      policy: pull
    - key: whitewater-runs
      paths: [runs/index.jsonl, runs/nights]
      when: always
  script:
    - whitewater report --merge runs-* --runs-dir runs --night "gitlab-$CI_PIPELINE_ID"
  allow_failure: { exit_codes: [3] }
  artifacts: { when: always, expire_in: 30 days, expose_as: chaos index, paths: [runs/] }
