# The set-up that the jobs of this repository share. It follows the checkout.
name: prepare
description: Allows user namespaces, lets git read the checkout, restores the build, and may install micromamba

inputs:
  cache:
    description: The name of the cache. Jobs that build the same share one.
    required: true
  micromamba:
    description: Whether the job needs micromamba
    default: "false"

runs:
  using: composite
  steps:
    - id: runner
      shell: bash
      run: ci/github/prepare-runner
    - uses: actions/cache@v5
      with:
        path: |
          ${{ steps.runner.outputs.registry }}
          target/*
          !target/jobs
          !target/reenact
        key: ${{ inputs.cache }}-${{ steps.runner.outputs.compiler }}-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
        restore-keys: ${{ inputs.cache }}-${{ steps.runner.outputs.compiler }}-
    - if: inputs.micromamba == 'true'
      uses: mamba-org/setup-micromamba@v2
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
