# A GitHub action that tests a system file or runs a test. docs/ci.md has an example. The scripts are in ci/github.
name: Reenact
description: Tests a cluster of installed programs on simulated machines, and keeps the failures

inputs:
  system:
    description: The system file
    default: ""
  test:
    description: >-
      The command of a test, such as `pytest -q`. Like a `run` step, it runs in `bash -e`. With a system file, it runs
      after the faults.
    default: ""
  working-directory:
    description: The directory in which Reenact runs. Relative paths in the other inputs start there.
    default: .
  packages:
    description: Packages of Ubuntu with the programs of the system, with spaces between them
    default: ""
  command:
    description: "`run`, or `fuzz` for a campaign. `fuzz` needs a system file, and is refused with `test`."
    default: run
  options:
    description: >-
      Options of the command, such as `--seeds 1..100` or `--results 'out/*.xml'`. Quotes keep words together, and a
      backslash escapes a space, a quote or a backslash. Nothing is expanded.
    default: ""
  archive:
    description: >-
      The URL of an archive with Reenact. By default, the action uses the published archive of its version. If there is
      none, it builds Reenact from its own checkout, and caches the result.
    default: ""
  artifact:
    description: The name of the artifact with the failures. Each job needs its own.
    default: reenact-failures

runs:
  using: composite
  steps:
    - name: Look for a published release
      id: source
      if: inputs.archive == ''
      shell: bash
      env:
        REPOSITORY: ${{ github.action_repository || github.repository }}
        VERSION: ${{ github.action_ref }}
      run: bash "$GITHUB_ACTION_PATH/ci/github/archive.sh" locate
    - name: Restore an earlier build
      id: cache
      if: steps.source.outputs.key != ''
      uses: actions/cache/restore@v6
      with:
        path: ${{ steps.source.outputs.file }}
        key: ${{ steps.source.outputs.key }}
    - name: Build Reenact
      id: build
      if: steps.source.outputs.key != '' && steps.cache.outputs.cache-hit != 'true'
      shell: bash
      env:
        FILE: ${{ steps.source.outputs.file }}
      run: bash "$GITHUB_ACTION_PATH/ci/github/archive.sh" build "$FILE"
    # `actions/cache` saves only after a successful job, so a job that finds a bug would build again each time.
    - name: Save the build
      if: steps.build.outputs.built == 'true'
      uses: actions/cache/save@v6
      with:
        path: ${{ steps.source.outputs.file }}
        key: ${{ steps.source.outputs.key }}
    - name: Install Reenact, prepare the host, and run the system file or the test
      id: run
      shell: bash
      working-directory: ${{ inputs.working-directory }}
      # The inputs are variables, so that no shell reads them as commands.
      env:
        SYSTEM: ${{ inputs.system }}
        TEST: ${{ inputs.test }}
        PACKAGES: ${{ inputs.packages }}
        COMMAND: ${{ inputs.command }}
        OPTIONS: ${{ inputs.options }}
        ARCHIVE: ${{ inputs.archive || steps.source.outputs.url }}
      run: bash "$GITHUB_ACTION_PATH/ci/github/action.sh"
    - name: Keep the failures
      if: failure() && steps.run.outputs.failures != ''
      uses: actions/upload-artifact@v7
      with:
        name: ${{ inputs.artifact }}
        # The disks of a failure may contain secrets. `run` with its seed makes them again.
        path: |
          ${{ steps.run.outputs.failures }}/
          !${{ steps.run.outputs.failures }}/**/*.state
        if-no-files-found: ignore
