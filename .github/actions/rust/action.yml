name: rust
description: Pins the compiler, so that a new Rust release and its lints cannot fail a run. rust-toolchain.toml lets users have a newer one.

runs:
  using: composite
  steps:
    - shell: bash
      env:
        # The `rust-version` of Cargo.toml, so that the workflows test the oldest supported compiler.
        VERSION: 1.100.1
      run: |
        rustup toolchain install "$VERSION" --profile minimal --component rustfmt,clippy --no-self-update
        echo "RUSTUP_TOOLCHAIN=$VERSION" >>"$GITHUB_ENV"
