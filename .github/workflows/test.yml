# Runs the tests and checks of this repository for each change. night.yml runs the searches and the extra builds.
#
# The container has the versions of the servers that FINDINGS.md names. It has a Docker engine of its own, which needs
# `--privileged` and the control groups of the host. `--init` collects the processes whose parents have ended.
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
    timeout-minutes: 100
    container:
      image: rust:1-bookworm
      options: --privileged --cgroupns=host --init
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
        with: { cache: test, micromamba: true }
      - run: ci/jobs/test 90
