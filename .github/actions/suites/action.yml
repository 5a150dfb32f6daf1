name: Suites
description: Runs .ci/run or .ci/nightly with a cached build, and as root, so that the tests with loop devices run too.

inputs:
  command:
    description: The script and its options.
    required: true

runs:
  using: composite
  steps:
    - uses: ./.github/actions/languages
    - id: rust
      shell: bash
      run: |
        rustup toolchain install
        echo "version=$(rustc --version | cut -d ' ' -f 2)" >> "$GITHUB_OUTPUT"
    # Cargo goes by modification times, so the copy of the sources is cached with the build.
    # A key is saved only once, and each night adds to the cache, also without a new commit.
    - id: build
      uses: actions/cache/restore@v4
      with:
        path: |
          /var/tmp/cargo/registry
          /var/tmp/corelog-ci/source*
          /var/tmp/corelog-ci/target
          /var/tmp/corelog-ci/releases
          /var/tmp/corelog-ci/fuzz/runs/*/corpus
        key: ${{ github.job }}-${{ steps.rust.outputs.version }}-${{ hashFiles('Cargo.lock') }}-${{ github.run_id }}
        restore-keys: ${{ github.job }}-${{ steps.rust.outputs.version }}-${{ hashFiles('Cargo.lock') }}-
    - shell: bash
      env:
        COMMAND: ${{ inputs.command }}
      run: >
        sudo env CI=true "PATH=$PATH" "RUSTUP_HOME=$HOME/.rustup" CARGO_HOME=/var/tmp/cargo XDG_CACHE_HOME=/var/tmp
        $COMMAND
    - if: always()
      shell: bash
      run: sudo chown --recursive "$USER" /var/tmp/cargo /var/tmp/corelog-ci
    - if: ${{ !cancelled() && github.ref == 'refs/heads/main' && steps.build.outputs.cache-hit != 'true' }}
      uses: actions/cache/save@v4
      with:
        path: |
          /var/tmp/cargo/registry
          /var/tmp/corelog-ci/source*
          /var/tmp/corelog-ci/target
          /var/tmp/corelog-ci/releases
          /var/tmp/corelog-ci/fuzz/runs/*/corpus
        key: ${{ steps.build.outputs.cache-primary-key }}
