# Builds the program `reenact` for each tag `v*`, tries it in an empty folder, and attaches it to the
# release of the tag, together with a package of the sources.
#
# `cargo binstall` downloads the program. scenarios/reenact/Cargo.toml has its address.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: write

env:
  NAME: reenact-x86_64-unknown-linux-gnu

jobs:
  linux:
    # The program runs on systems whose C library is at least as new as this one.
    runs-on: ubuntu-22.04
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v5
      - name: Compare the tag with the version
        run: test "$GITHUB_REF_NAME" = "v$(cargo pkgid --package reenact | sed 's/.*[#@]//')"
      - name: Pack the sources
        run: git archive --prefix="reenact-$GITHUB_REF_NAME/" --output=reenact-source.tar.gz HEAD
      - name: Build the archive from these sources
        run: |
          rustup component add llvm-tools
          tar --extract --gzip --file=reenact-source.tar.gz --directory="$RUNNER_TEMP"
          archive=$("$RUNNER_TEMP/reenact-$GITHUB_REF_NAME/ci/package")
          cp "$archive" .
      - name: Try it in an empty folder
        run: |
          cd "$(mktemp --directory)"
          tar --extract --strip-components=1 --file="$GITHUB_WORKSPACE/$NAME.tgz"
          ./reenact run --seeds 1..5
      - name: Attach both to the release
        env:
          GH_TOKEN: ${{ github.token }}
        run: |
          gh release view "$GITHUB_REF_NAME" || gh release create "$GITHUB_REF_NAME" --verify-tag --generate-notes
          gh release upload "$GITHUB_REF_NAME" "$NAME.tgz" reenact-source.tar.gz --clobber
