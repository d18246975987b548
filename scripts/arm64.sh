# Cross-compiles for arm64 on Debian for x86-64, and runs the result; to be sourced after environment.sh.
# shellcheck shell=bash

ARM64_TARGET=aarch64-unknown-linux-gnu
# The distribution's arm64 libraries, which are linked and shipped. They are not installed, because apt would then upgrade
# the machine's own to the same versions.
ARM64_ROOT=$TOOLS/arm64/root

# Ubuntu's apt sources have no arm64 packages.
can_cross_compile() {
    [ "$(uname -m)" = x86_64 ] && grep --quiet '^ID=debian$' /etc/os-release
}

has_arm64_target() {
    [ -f "$(compgen -G "$(rustc --print target-libdir --target "$ARM64_TARGET")/libstd-*.rlib")" ]
}

# Where the standard library is if the toolchain lacks it.
arm64_rust() {
    printf '%s\n' "$TOOLS/arm64/rust-$(rustc --version | cut -d' ' -f2)"
}

# Makes this shell build for arm64.
use_arm64() {
    export CARGO_BUILD_TARGET=$ARM64_TARGET CARGO_TARGET_AARCH64_UNKNOWN_LINUX_GNU_LINKER=aarch64-linux-gnu-gcc
    # The configure script of librdkafka reads only these plain names.
    export CC=aarch64-linux-gnu-gcc CXX=aarch64-linux-gnu-g++ AR=aarch64-linux-gnu-ar HOST_CC=cc HOST_CXX=c++
    export PKG_CONFIG_SYSROOT_DIR=$ARM64_ROOT PKG_CONFIG_LIBDIR=$ARM64_ROOT/usr/lib/aarch64-linux-gnu/pkgconfig
    unset ROCKSDB_LIB_DIR PKG_CONFIG_PATH
    if ! has_arm64_target; then
        RUSTFLAGS="${RUSTFLAGS:-} --sysroot=$(arm64_rust)"
        export RUSTFLAGS
    fi
}

# Unpacks the current libraries, with as much of a dpkg database as `dpkg-query` and `dpkg-shlibdeps` read. Needs servers.sh.
unpack_arm64_libraries() (
    say "updating the arm64 libraries in $ARM64_ROOT"
    umask 022
    downloads=$(mktemp -d)
    trap 'rm -rf "$downloads"' EXIT
    cd "$downloads" || exit
    mkdir -p lists/partial cache/archives/partial packages
    chmod 755 .
    [ "$(id -u)" -ne 0 ] || chown _apt packages
    echo 'APT::Architecture "arm64"; APT::Architectures "arm64"; Dir::State::status "/dev/null";' >arm64.conf
    LC_ALL=C APT_CONFIG=$PWD/arm64.conf download_packages libc6 libssl-dev ||
        fail "could not download the arm64 libraries, see above"
    # Unpacking the same files again would make cargo rebuild all that uses OpenSSL.
    [ "$(ls)" != "$(cat "$ARM64_ROOT/.version" 2>/dev/null)" ] || return 0
    database=$ARM64_ROOT/var/lib/dpkg
    rm -rf "$ARM64_ROOT"
    mkdir -p "$ARM64_ROOT/usr/lib" "$database"/{info,updates}
    ln --symbolic usr/lib "$ARM64_ROOT/lib"
    for archive in *.deb; do
        package=${archive%%_*}
        dpkg-deb --fsys-tarfile "$archive" | tar -C "$ARM64_ROOT" --keep-directory-symlink -xv |
            sed "s|^\./lib/|./usr/lib/|; s|^\.|$(realpath "$ARM64_ROOT")|" >"$database/info/$package.list"
        dpkg-deb --ctrl-tarfile "$archive" | tar -C "$database/info" --transform "s|^\./\(.\)|$package.\1|" -x
        printf '%s\nStatus: install ok installed\n\n' "$(dpkg-deb --field "$archive")" >>"$database/status"
    done
    # pkg-config names only the upper folder.
    cp -r "$ARM64_ROOT"/usr/include/aarch64-linux-gnu/* "$ARM64_ROOT/usr/include/"
    ls >"$ARM64_ROOT/.version"
)

# The standard library must be of the compiler's own version, of which conda-forge may have only the source.
ensure_arm64_rust() (
    cd "$ROOT" || exit
    folder=$(arm64_rust)
    if has_arm64_target || [ -d "$folder" ]; then
        return 0
    fi
    if ! has micromamba; then
        rustup target add "$ARM64_TARGET" || fail "Rust lacks the target $ARM64_TARGET, and rustup could not add it"
        return 0
    fi
    say "compiling Rust's standard library for arm64, once"
    work=$(mktemp -d "$folder.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    micromamba create --quiet --yes --no-deps --prefix "$work/source" --override-channels --channel conda-forge \
        "rust-src==${folder##*/rust-}" >/dev/null || fail "micromamba could not install Rust's source; run: rustup target add $ARM64_TARGET"
    use_arm64
    RUSTC_BOOTSTRAP=1 RUSTFLAGS='-Zforce-unstable-if-unmarked -Cembed-bitcode=yes --cap-lints=allow' \
        cargo build --quiet --locked --release --features backtrace,panic-unwind --target-dir "$work/target" \
        --manifest-path "$work/source/lib/rustlib/src/rust/library/sysroot/Cargo.toml"
    install -D -m 644 -t "$work/new/lib/rustlib/$ARM64_TARGET/lib" "$work/target/$ARM64_TARGET"/release/build/*/*/out/*.rlib
    mv --no-target-directory "$work/new" "$folder"
)

# Runs a command in which arm64 programs start under qemu-user, as the broker's worker processes must. The handler is
# registered in a user namespace, so the machine is not changed. That needs Linux 6.7.
with_arm64_emulation() {
    # An ELF header whose machine is 183.
    local magic='\x7fELF..............\xb7\x00' mask
    mask='\xff\xff\xff\xff'$(printf '\\x00%.0s' {1..14})'\xff\xff'
    # shellcheck disable=SC2016 # The inner shell expands them.
    unshare --map-root-user --mount sh -ec '
        mount --types binfmt_misc binfmt_misc /proc/sys/fs/binfmt_misc
        printf %s "$0" >/proc/sys/fs/binfmt_misc/register
        exec "$@"' ":arm64:M::$magic:$mask:$(command -v qemu-aarch64):" "$@"
}
