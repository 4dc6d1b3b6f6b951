# Runs the campaigns, the searches, the old releases, the large systems and the examples for schedulers each night, and
# checks the dependencies for security advisories.
#
# Each job calls one script of ci/jobs, whose first lines say what it checks. If a campaign finds a failure, its job is
# red until the failure is fixed or known, and its corpus is an artifact of the job. docs/ci.md explains what to do
# with it.
name: campaign

on:
  schedule:
    - cron: "17 1 * * *"
  workflow_dispatch:
    inputs:
      minutes:
        description: Duration of the campaign in minutes
        default: "300"

permissions:
  contents: read

jobs:
  # Each of four hosts runs its own shard. It keeps its corpus, so the next night continues where this one ends.
  fuzz:
    runs-on: ubuntu-latest
    timeout-minutes: 355
    strategy:
      fail-fast: false
      matrix:
        part: [1, 2, 3, 4]
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
        with: { cache: fast }
      - uses: actions/cache/restore@v6
        with:
          path: target/jobs/fuzz/corpus
          key: corpus-${{ matrix.part }}-${{ github.run_id }}-${{ github.run_attempt }}
          restore-keys: corpus-${{ matrix.part }}-
      - run: ci/jobs/fuzz "$MINUTES" "$SHARD"
        env:
          MINUTES: ${{ inputs.minutes || 300 }}
          SHARD: ${{ matrix.part }}/4
      - uses: actions/cache/save@v6
        if: always()
        with:
          path: target/jobs/fuzz/corpus
          key: corpus-${{ matrix.part }}-${{ github.run_id }}-${{ github.run_attempt }}
      - uses: actions/upload-artifact@v7
        if: always()
        with:
          name: junit-${{ matrix.part }}
          path: target/jobs/fuzz/campaign.xml
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: corpus-${{ matrix.part }}
          path: target/jobs/fuzz/corpus

  defects:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
        with: { cache: ubuntu }
      - run: ci/jobs/defects 1000

  facts:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
        with: { cache: ubuntu }
      - run: ci/jobs/facts 4000

  advisories:
    runs-on: ubuntu-latest
    timeout-minutes: 20
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
        with: { cache: advisories, micromamba: true }
      - run: ci/jobs/advisories 10

  raft-rs:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
        with: { cache: ubuntu }
      - run: ci/jobs/raft-rs 5

  hosts:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    # test.yml explains the image and the options.
    container: &debian
      image: rust:1-bookworm
      options: --privileged --cgroupns=host --init
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
        with: { cache: hosts }
      - run: ci/jobs/hosts 100

  searches:
    runs-on: ubuntu-latest
    timeout-minutes: 130
    container: *debian
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
        with: { cache: searches, micromamba: true }
      - run: ci/jobs/searches 120

  runtimes:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container: *debian
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
        with: { cache: runtimes, micromamba: true }
      - run: ci/jobs/runtimes 10

  builds:
    runs-on: ubuntu-latest
    timeout-minutes: 100
    container: *debian
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
        with: { cache: builds }
      - run: ci/jobs/builds 2

  # If this job is green, the compiler in .github/actions/prepare can rise.
  newest-compiler:
    runs-on: ubuntu-latest
    timeout-minutes: 100
    container: *debian
    steps:
      - uses: actions/checkout@v7
      - uses: ./.github/actions/prepare
        with: { cache: newest-compiler, compiler: stable, micromamba: true }
      - run: ci/jobs/test 90

  known-bugs:
    runs-on: ubuntu-latest
    timeout-minutes: 300
    container: *debian
    steps:
      - uses: actions/checkout@v7
      - &prepare
        uses: ./.github/actions/prepare
        with: { cache: debian, micromamba: true }
      - run: ci/jobs/known-bugs 20
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: known-bugs
          path: |
            target/jobs/known-bugs/table.md
            target/jobs/known-bugs/*/*/*/failures
            target/jobs/known-bugs/*/*/*/plans

  newest-systems:
    runs-on: ubuntu-latest
    timeout-minutes: 355
    strategy:
      fail-fast: false
      matrix:
        names:
          - etcd nats postgres redis redis-cluster valkey valkey-cluster zookeeper
          - galera mongodb mongodb-sharded patroni rabbitmq
    container: *debian
    steps:
      - uses: actions/checkout@v7
      - *prepare
      - run: |
          # shellcheck disable=SC2086
          ci/jobs/newest-systems 35 $NAMES
        env:
          NAMES: ${{ matrix.names }}
      - uses: actions/upload-artifact@v7
        if: failure()
        with:
          name: newest-systems-${{ strategy.job-index }}
          path: target/jobs/newest-systems/*/corpus

  large-systems:
    runs-on: ubuntu-latest
    timeout-minutes: 300
    container: *debian
    steps:
      - uses: actions/checkout@v7
      - *prepare
      - run: ci/jobs/large-systems 5

  seccomp:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container: *debian
    steps:
      - uses: actions/checkout@v7
      - *prepare
      - run: ci/jobs/seccomp 5

  old-kernel:
    runs-on: ubuntu-latest
    timeout-minutes: 90
    container: *debian
    steps:
      - uses: actions/checkout@v7
      - *prepare
      - run: ci/jobs/old-kernel 3

  slurm:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container: *debian
    steps:
      - uses: actions/checkout@v7
      - *prepare
      - run: ci/jobs/slurm 1

  kubernetes:
    runs-on: ubuntu-latest
    timeout-minutes: 60
    container: *debian
    steps:
      - uses: actions/checkout@v7
      - *prepare
      - run: ci/jobs/kubernetes 1
