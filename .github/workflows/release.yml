# Publishes a static binary, with its man pages and shell completions, for every version tag.
name: Release
on:
  push:
    tags: ["v*"]
permissions: { contents: write }

jobs:
  release:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - run: rustup toolchain install 1.95 --profile minimal && rustup default 1.95
      - name: Build the archive
        run: |
          archive=$(.ci/archive)
          (cd "$(dirname "$archive")" && sha256sum "$(basename "$archive")") >"$archive.sha256"
          echo "ARCHIVE=$archive" >>"$GITHUB_ENV"
      - name: Check that the binary runs
        run: target/archive/whitewater/whitewater sim --seeds 1..3 --time 20s
      - run: gh release create "$GITHUB_REF_NAME" "$ARCHIVE" "$ARCHIVE.sha256" --verify-tag --generate-notes
        env:
          GH_TOKEN: ${{ github.token }}
