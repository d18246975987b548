name: cache
description: Restores and saves what is slow to make.

runs:
  using: composite
  steps:
    - id: rust
      shell: bash
      run: echo "version=$(rustc --version | cut -d' ' -f2)" >>"$GITHUB_OUTPUT"
    # RocksDB, cargo-nextest, cargo-deb, and the Python and JavaScript packages. scripts/setup replaces what is out of date.
    # v4.2.3
    - uses: actions/cache@5a3ec84eff668545956fd18022155c47e93e2684
      with:
        path: |
          ~/.cache/skein/tools
          !~/.cache/skein/tools/rocksdb/target
        key: tools-${{ runner.os }}-${{ hashFiles('Cargo.lock', 'scripts/setup', '**/requirements.txt', '**/package-lock.json') }}
        restore-keys: tools-${{ runner.os }}-
    # Compiled dependencies. The workspace's own crates are rebuilt, because a new checkout has new file times.
    # v4.2.3
    - uses: actions/cache@5a3ec84eff668545956fd18022155c47e93e2684
      with:
        path: |
          ~/.cargo/registry
          ~/.cache/skein/ci
        key: build-${{ runner.os }}-${{ steps.rust.outputs.version }}-${{ hashFiles('Cargo.lock', 'Cargo.toml') }}
        restore-keys: build-${{ runner.os }}-${{ steps.rust.outputs.version }}-
