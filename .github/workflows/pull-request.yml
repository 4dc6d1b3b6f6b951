# Runs the scenarios for each pull request.
#
# Reenact writes the annotations and the summary of the job. docs/ci.md explains what to do with a failure.
name: scenarios

on:
  pull_request:
  push:
    branches: [main]

permissions:
  contents: read

jobs:
  scenarios:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
        with: { cache: ubuntu }
      - run: ci/jobs/scenarios 20
        env:
          # For a pull request, GitHub checks out a merge with `main`. The author knows only the commit of the branch.
          COMMIT: ${{ github.event.pull_request.head.sha || github.sha }}
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: scenarios
          path: target/jobs/scenarios
          if-no-files-found: ignore
