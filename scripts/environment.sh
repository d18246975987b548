# What the scripts share; to be sourced: where things are, how to speak, how to fail.
# shellcheck shell=bash

ROOT=$(cd "$(dirname "${BASH_SOURCE[0]}")/.." && pwd)
SCRIPT=$(basename -- "$0")

# Rust may be installed for this user without being on the path of a plain shell.
PATH="$PATH:${CARGO_HOME:-$HOME/.cargo}/bin"

# Build output: outside the checkout if the caller says so.
CARGO_TARGET_DIR=${SKEIN_TARGET_DIR:-${CARGO_TARGET_DIR:-$ROOT/target}}

# Tools of the tests (Python and JavaScript packages): never in the checkout.
TOOLS=${XDG_CACHE_HOME:-$HOME/.cache}/skein/tools

# Where `setup` puts cargo-nextest if the machine has none.
PATH="$PATH:$TOOLS/nextest/bin"

# Where `setup` links Python and Node.js if the machine's are too old.
PATH="$TOOLS/bin:$PATH"

export ROOT PATH CARGO_TARGET_DIR TOOLS

workspace_version() {
    sed -n '/^\[workspace.package\]/,/^$/s/^version = "\(.*\)"$/\1/p' "$ROOT/Cargo.toml"
}

# The version of a package in Cargo.lock.
locked_version() {
    sed -n "/^name = \"$1\"$/{n;s/^version = \"\(.*\)\"$/\1/p}" "$ROOT/Cargo.lock"
}

# Where `setup` puts the RocksDB that it compiles from source. Rename it when its Cargo features or its linker script change, so that it is rebuilt.
source_rocksdb() {
    printf '%s\n' "$TOOLS/rocksdb/$(locked_version librocksdb-sys)-source${CARGO_BUILD_TARGET:+-$CARGO_BUILD_TARGET}"
}

host_triple() {
    rustc -vV | sed -n 's/^host: //p'
}

# `cargo build` with the checkout's toolchain, but without the prebuilt C libraries that its .cargo folder names.
build_from_source() (
    cd "$ROOT" || exit
    target=$(realpath --canonicalize-missing "$CARGO_TARGET_DIR")
    toolchain=$(rustc --print sysroot)
    cd / && env CARGO_TARGET_DIR="$target" RUSTUP_TOOLCHAIN="$toolchain" RUSTC_WORKSPACE_WRAPPER="$ROOT/scripts/rustc-wrapper" \
        cargo build --locked --manifest-path "$ROOT/Cargo.toml" "$@"
)

# Builds the broker of the packages, $CARGO_TARGET_DIR/dist/skein. Needs `setup package`.
build_dist() {
    ROCKSDB_LIB_DIR=${ROCKSDB_LIB_DIR:-$(source_rocksdb)} build_from_source --profile dist --package broker-server
}

# `cargo build`, with a line of progress every half minute in place of a line for each crate.
build_with_progress() {
    local line bar='([0-9]+)/([0-9]+): (.*[^ ])' progress='' started=$SECONDS shown=$SECONDS
    CARGO_TERM_PROGRESS_WHEN=always CARGO_TERM_PROGRESS_WIDTH=120 CARGO_TERM_COLOR=never cargo build "$@" 2>&1 |
        stdbuf --output L tr '\r' '\n' |
        # A status above 128 is a timeout: cargo is silent while a large crate compiles.
        while IFS= read -r -t 5 line || [ $? -gt 128 ]; do
            line=${line//$'\e[K'/}
            if [[ $line =~ ^\ +Building\ .*\ $bar ]]; then
                progress="${BASH_REMATCH[1]} of ${BASH_REMATCH[2]} steps; compiling ${BASH_REMATCH[3]}"
            elif ! [[ $line =~ ^\ *$|^\ +(Building|Compiling|Download(ing|ed)|Fetch)\  ]]; then
                printf '%s\n' "$line"
            fi
            if [ $((SECONDS - shown)) -ge "${SKEIN_PROGRESS_SECONDS:-30}" ] && [ -n "$progress" ]; then
                shown=$SECONDS
                say "$(printf '%d:%02d' $(((shown - started) / 60)) $(((shown - started) % 60))) $progress"
            fi
        done
}

say() {
    printf '%s: %s\n' "$SCRIPT" "$*"
}

fail() {
    printf '%s: %s\n' "$SCRIPT" "$*" >&2
    exit 1
}

has() {
    command -v "$1" >/dev/null 2>&1
}
