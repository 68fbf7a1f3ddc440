name: CI
on:
  push:
    branches: [main]
  pull_request:
permissions: { contents: read }
concurrency: { group: "ci-${{ github.ref }}", cancel-in-progress: true }

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    # As root in Debian, .ci/run installs the optional test dependencies. FUSE, loop devices and
    # network namespaces need a privileged container; without one, their tests are skipped.
    container:
      image: rust:1.95-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
      - run: rustup component add rustfmt clippy
      - run: .ci/run
