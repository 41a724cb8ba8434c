name: .ci/run
description: Runs .ci/run as root on Debian 12, which its pins are for, in a container on a hosted Ubuntu runner.

inputs:
  arguments:
    description: The arguments of .ci/run. Without any, it runs the gate.
    default: ""
  cache:
    description: "`none`, `read` to start from the cached tools and build, or `write` to also save them."
    required: true

outputs:
  target:
    description: Cargo's folder in the checkout that was tested.
    value: /opt/palisade-ci/checkout/target

runs:
  using: composite
  steps:
    - name: Prepare the runner
      shell: bash
      run: .github/actions/ci-run/runner.sh prepare

    # Cargo never deletes what an earlier commit needed, and a repository may cache only 10 GB. So a change
    # of the dependencies or the compiler's settings starts from nothing, and not from an older cache.
    - id: key
      shell: bash
      env:
        INPUTS_HASH: ${{ hashFiles('Cargo.lock', 'Cargo.toml', 'rust-toolchain.toml', '.cargo/*', '.github/actions/ci-run/*') }}
      run: echo "prefix=ci-$INPUTS_HASH-" >>"$GITHUB_OUTPUT"

    - id: restore
      if: inputs.cache != 'none'
      uses: actions/cache/restore@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
      with:
        path: /opt/palisade-ci
        key: ${{ steps.key.outputs.prefix }}${{ github.sha }}
        restore-keys: ${{ steps.key.outputs.prefix }}

    - name: .ci/run ${{ inputs.arguments }}
      shell: bash
      env:
        ARGUMENTS: ${{ inputs.arguments }}
      run: |
        read -ra arguments <<<"$ARGUMENTS"
        .github/actions/ci-run/runner.sh run "${arguments[@]}"

    # Also after a failure, so that the fix need not start from cold.
    - if: ${{ !cancelled() && inputs.cache == 'write' && steps.restore.outputs.cache-hit != 'true' }}
      uses: actions/cache/save@27d5ce7f107fe9357f9df03efb73ab90386fccae # v5.0.5
      with:
        path: /opt/palisade-ci
        key: ${{ steps.restore.outputs.cache-primary-key }}
