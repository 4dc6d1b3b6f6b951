# Runs all tests and checks of this repository for each change.
#
# The container has the versions of the servers that FINDINGS.md names. Simulated machines need namespaces and
# mounts, which Docker allows only with `--privileged`.
name: test

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

jobs:
  test:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container:
      image: rust:1-bookworm
      options: --privileged
    steps:
      - uses: actions/checkout@v5
        with:
          path: reenact
      - uses: actions/checkout@v5
        with:
          repository: anishathalye/porcupine
          ref: 55508eb201b314c218d7e8412c3ea4b9499a5f53
          path: porcupine
      - name: List the verdicts of the public histories
        run: |
          reenact/ci/list-histories porcupine > porcupine/test_data/answers.tsv
          echo "REENACT_HISTORIES=$PWD/porcupine/test_data" >> "$GITHUB_ENV"
      - run: reenact/.ci/run
