name: CI
on:
  push:
    branches: [main]
  pull_request:
permissions: { contents: read }
concurrency: { group: "ci-${{ github.ref }}", cancel-in-progress: true }

jobs:
  test:
    runs-on: ubuntu-24.04
    timeout-minutes: 60
    # As root in Debian, .ci/run installs the optional test dependencies. FUSE, loop devices and
    # network namespaces need a privileged container; without one, their tests are skipped.
    container:
      image: rust:1.100-bookworm
      options: --privileged --init
    steps:
      - uses: actions/checkout@v7
      # The host restricts user namespaces, which the tests need to inject power losses without root.
      - name: Enable power losses
        run: |
          echo 0 >/proc/sys/kernel/apparmor_restrict_unprivileged_userns
          chmod 666 /dev/fuse
          setpriv --reuid nobody --regid nogroup --clear-groups unshare --map-root-user --mount true
      - run: rustup component add rustfmt clippy
      - run: .ci/run

  # Many tests need deterministic mode, and so x86-64. This job covers the code that depends on the architecture.
  arm64:
    runs-on: ubuntu-24.04-arm
    timeout-minutes: 30
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - run: cargo check --workspace --all-targets --locked
        env: { RUSTFLAGS: -D warnings }
      - run: cargo test --locked -p whitewater-redirect -p whitewater-processes
      - run: cargo install --locked --path runner
      - run: whitewater doctor
      - run: whitewater run --time 20s
      - run: whitewater run --time 20s --faults partition --mutant leader-local-read --expect violation
