# Runs the scenarios for each pull request.
#
# The first run uses the same seeds every time, so a new failure comes from the change. The second run
# uses a seed that depends on the commit, so other seeds are tried over time. Reenact writes the
# annotations and the summary of the job. docs/red-job.md explains what to do with a failure.
#
# For a pull request, GitHub checks out a merge of the branch with `main`. The seed comes from the
# commit of the branch, which the author knows.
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
      - uses: actions/checkout@v5
      - name: Name the compiler, because its version decides which build results are valid
        id: rust
        run: echo "version=$(rustc --version | cut -d ' ' -f 2)" >> "$GITHUB_OUTPUT"
      - uses: actions/cache@v5
        with:
          path: |
            ~/.cargo/registry
            target
          key: reenact-${{ runner.os }}-${{ steps.rust.outputs.version }}-${{ hashFiles('Cargo.lock') }}
      - name: Build
        id: build
        run: cargo build --profile sim --package reenact
      - name: Run the scenarios
        run: cargo reenact run --seeds 1..20 --junit scenarios.xml
      - name: Run the seed of this commit
        if: ${{ !cancelled() && steps.build.outcome == 'success' }}
        env:
          COMMIT: ${{ github.event.pull_request.head.sha || github.sha }}
        run: cargo reenact run --seed "$((16#${COMMIT:0:12}))" --junit commit.xml
      - uses: actions/upload-artifact@v6
        if: always()
        with:
          name: scenarios
          path: |
            scenarios.xml
            commit.xml
            target/reenact/
          if-no-files-found: ignore
