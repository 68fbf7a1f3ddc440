# Publishes static binaries for x86-64 and arm64, with man pages and shell completions, for every version tag.
name: Release
on:
  push:
    tags: ["v*"]
permissions: { contents: read }

jobs:
  build:
    strategy:
      matrix:
        runner: [ubuntu-24.04, ubuntu-24.04-arm]
    runs-on: ${{ matrix.runner }}
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.100 --profile minimal && rustup default 1.100
      - name: Build the archive
        run: |
          archive=$(.ci/archive)
          (cd "$(dirname "$archive")" && sha256sum "$(basename "$archive")") >"$archive.sha256"
      - name: Check that the binary runs
        run: target/archive/whitewater/whitewater sim --seeds 1..3 --time 20s
      - uses: actions/upload-artifact@v7
        with:
          name: ${{ matrix.runner }}
          path: target/archive/whitewater-linux-*
          if-no-files-found: error

  # One job publishes both archives, so that no release lacks one.
  release:
    needs: build
    runs-on: ubuntu-24.04
    timeout-minutes: 10
    permissions: { contents: write }
    steps:
      - uses: actions/download-artifact@v8
        with: { merge-multiple: true }
      - run: gh release create "$GITHUB_REF_NAME" whitewater-linux-* --verify-tag --generate-notes
        env:
          GH_REPO: ${{ github.repository }}
          GH_TOKEN: ${{ github.token }}
