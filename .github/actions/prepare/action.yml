# The set-up that the jobs of this repository share. It follows the checkout.
name: prepare
description: Installs the compiler, allows user namespaces, restores the build, and may install micromamba

inputs:
  cache:
    description: The name of the cache. Jobs that build the same share one.
    required: true
  compiler:
    description: >-
      The release of Rust. It is fixed, because each new lint is an error. The nightly job `newest-compiler` says whether
      it can rise.
    default: 1.100.1
  micromamba:
    description: Whether the job needs micromamba
    default: "false"

runs:
  using: composite
  steps:
    - uses: dtolnay/rust-toolchain@master
      with:
        toolchain: ${{ inputs.compiler }}
        components: clippy, llvm-tools, rustfmt
    - id: runner
      shell: bash
      env:
        COMPILER: ${{ inputs.compiler }}
      run: ci/github/prepare-runner "$COMPILER"
    - uses: actions/cache@v6
      with:
        path: |
          ${{ steps.runner.outputs.registry }}
          target/*
          !target/jobs
          !target/reenact
        key: ${{ inputs.cache }}-${{ steps.runner.outputs.compiler }}-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
        restore-keys: ${{ inputs.cache }}-${{ steps.runner.outputs.compiler }}-
    - if: inputs.micromamba == 'true'
      uses: mamba-org/setup-micromamba@v3
      with:
        micromamba-binary-path: /usr/local/bin/micromamba
        init-shell: none
