# Builds the program `reenact` for each tag `v*`, tries it in an empty directory, and attaches it to the release of the
# tag, together with a package of the sources.
name: release

on:
  push:
    tags: ["v*"]

permissions:
  contents: read

env:
  TAG: ${{ github.ref_name }}

jobs:
  archive:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # Ubuntu 22.04 with git and a C compiler. The program runs wherever glibc is at least as new as here: 2.35.
    container: buildpack-deps:jammy
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
        with: { cache: archive, micromamba: true }
      - run: ci/jobs/archive 200
      - uses: actions/upload-artifact@v7
        with:
          name: archive
          path: target/jobs/archive

  release:
    needs: archive
    runs-on: ubuntu-latest
    timeout-minutes: 20
    permissions:
      contents: write
    steps:
      - uses: actions/checkout@v7
      - uses: actions/download-artifact@v8
        with:
          name: archive
          path: target/jobs/archive
      - run: ci/jobs/release 5
        env:
          GH_TOKEN: ${{ github.token }}
