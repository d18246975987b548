name: cache
description: Restores or saves what is slow to make. Saving is a step of its own, so that it can follow a failed run.

inputs:
  save:
    description: Save instead of restoring
    default: "false"

runs:
  using: composite
  steps:
    # The tools are RocksDB, librdkafka, cargo-nextest, the servers, and the Python and JavaScript packages; scripts/setup replaces
    # what is out of date. The workspace's own crates are rebuilt, because a new checkout has new file times.
    - id: cache
      shell: bash
      env:
        FILES: ${{ hashFiles('Cargo.lock', 'Cargo.toml', 'scripts/setup', 'scripts/environment.sh', 'scripts/native-libraries.sh', '**/requirements.txt', '**/package-lock.json') }}
      run: |
        prefix=build-$RUNNER_OS-$(rustc --version | cut -d' ' -f2)
        cat >>"$GITHUB_OUTPUT" <<END
        prefix=$prefix
        key=$prefix-$FILES-$GITHUB_JOB
        paths<<PATHS
        ~/.cargo/registry
        ~/.cache/skein/ci
        ~/.cache/skein/tools
        !~/.cache/skein/tools/rocksdb/target
        PATHS
        END
    # v5.0.5
    - uses: actions/cache/restore@27d5ce7f107fe9357f9df03efb73ab90386fccae
      if: inputs.save != 'true'
      with:
        path: ${{ steps.cache.outputs.paths }}
        key: ${{ steps.cache.outputs.key }}-success
        restore-keys: |
          ${{ steps.cache.outputs.key }}-
          ${{ steps.cache.outputs.prefix }}-
    # An entry is immutable, so what a failed run saves must not take the key of a complete build.
    # v5.0.5
    - uses: actions/cache/save@27d5ce7f107fe9357f9df03efb73ab90386fccae
      if: always() && inputs.save == 'true'
      with:
        path: ${{ steps.cache.outputs.paths }}
        key: ${{ steps.cache.outputs.key }}-${{ job.status == 'success' && 'success' || github.run_id }}
