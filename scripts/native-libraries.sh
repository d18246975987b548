# RocksDB and librdkafka, for `setup`; to be sourced after environment.sh.
# shellcheck shell=bash

# Included by .cargo/config.toml.
NATIVE_CONFIG=$ROOT/.cargo/native.toml

# Copies the library $1 to the folder $2; atomically, in case another run does the same.
keep_library() {
    local library=$2/${1##*/}
    mkdir -p "$2"
    cp "$1" "$library.$$"
    mv "$library.$$" "$library"
}

has_source_rocksdb() {
    [ -n "${ROCKSDB_LIB_DIR:-}" ] || [ -f "$(source_rocksdb)/librocksdb.a" ]
}

ensure_source_rocksdb() {
    ! has_source_rocksdb || return 0
    say "compiling RocksDB, once: about 6 minutes on two cores"
    local compiler=${CXX:-c++} made
    # Cargo tells where it put the library.
    made=$(
        UNITY_CXX=$compiler CXX=$ROOT/scripts/unity-cxx build_from_source --profile dist --package librocksdb-sys \
            --target-dir "$TOOLS/rocksdb/target" --message-format json-render-diagnostics |
            sed -n '/"build-script-executed","package_id":"[^"]*librocksdb-sys@/s/.*"out_dir":"\([^"]*\)".*/\1/p'
    ) || fail "RocksDB could not be compiled, see above"
    # A linker script for `-lrocksdb`. That follows the lz4-sys crate on the command line, and GNU ld does not look back.
    # The C++ library is static, because the compiler's may be newer than that of the system that runs a package.
    mkdir -p "$(source_rocksdb)"
    echo 'GROUP(-l:librocksdb.a -l:liblz4.a -l:libstdc++.a)' >"$(source_rocksdb)/librocksdb.so"
    keep_library "$made/librocksdb.a" "$(source_rocksdb)"
}

# Compiles the sources in rdkafka-sys into the folder $1, with the system's codecs and without debug information. The parts
# that no message passes through are not optimised.
compile_rdkafka() {
    local manifest work
    say "compiling librdkafka, once"
    manifest=$(cd "$ROOT" && cargo metadata --quiet --locked --format-version 1 --filter-platform "$(host_triple)" |
        grep -o '[^"]*/rdkafka-sys[^/"]*/Cargo.toml') || fail "the sources of librdkafka could not be fetched, see above"
    work=$(mktemp -d "$TOOLS/rdkafka.XXXXXX")
    cp -a "${manifest%/*}/librdkafka/." "$work"
    cat >>"$work/src/Makefile" <<'END'
UNOPTIMISED = $(wildcard *admin* *mock* *unittest* *assignor* *telemetry* *txnmgr* *share* *sasl* *_conf.c)
$(UNOPTIMISED:.c=.o): CFLAGS += -O0
END
    (
        cd "$work" &&
            ./configure --no-download --disable-debug-symbols --enable-ssl --enable-zlib --enable-zstd \
                --disable-gssapi --disable-curl --disable-lz4-ext &&
            make --jobs "$(nproc)" --directory src librdkafka.a
    ) >"$work/log" 2>&1 || fail "librdkafka could not be compiled, see $work/log"
    keep_library "$work/src/librdkafka.a" "$1"
    rm -rf "$work"
}

conda_rocksdb() {
    printf '%s\n' "$TOOLS/rocksdb/$(locked_version librocksdb-sys)-conda-forge"
}

uses_conda_rocksdb() {
    { has micromamba || [ -d "$(conda_rocksdb)" ]; } &&
        [ -z "${ROCKSDB_LIB_DIR:-}" ] && [ -z "${SKEIN_COMPILE_ROCKSDB:-}" ]
}

# Puts conda-forge's static RocksDB into the folder $1, with the newer C++ library that it needs. Both are linked
# statically, so a program does not depend on that folder. Fails unless a test program links and runs.
fetch_rocksdb() {
    local folder=$1 work version platform outcome=0
    version=$(locked_version librocksdb-sys)
    platform=linux-$(uname -m | sed 's/x86_64/64/')
    mkdir -p "$TOOLS/rocksdb"
    work=$(mktemp -d "$TOOLS/rocksdb/fetch.XXXXXX")
    mkdir "$work/lib"
    # A linker script: this is what `-lrocksdb` finds.
    echo 'GROUP(-l:librocksdb.a -l:libsnappy.a -l:libstdc++.a -llz4 -lzstd -lz)' >"$work/lib/librocksdb.so"
    printf '#include <rocksdb/c.h>\nint main(void) { return !rocksdb_options_create(); }\n' >"$work/test.c"
    {
        micromamba create --quiet --yes --no-deps --prefix "$work/conda" --override-channels --channel conda-forge \
            "rocksdb==${version#*+}=*default" "libstdcxx-devel_$platform" >/dev/null &&
            cp "$work/conda/lib/librocksdb.a" "$work"/conda/lib/gcc/*/*/libstdc++.a "$work/lib" &&
            cc "$work/test.c" -o "$work/test" -I "$work/conda/include" -L "$work/lib" -lrocksdb -lm &&
            "$work/test" && mv --no-target-directory "$work/lib" "$folder"
    } || outcome=$?
    rm -rf "$work"
    return "$outcome"
}

# Provides RocksDB and librdkafka once for all profiles and checkouts, and tells cargo where they are.
ensure_native_libraries() {
    local rocksdb rdkafka config
    mkdir -p "$TOOLS"
    rocksdb=$(conda_rocksdb)
    if ! uses_conda_rocksdb || ! { [ -d "$rocksdb" ] || { compiles_with snappy-c.h && fetch_rocksdb "$rocksdb"; }; }; then
        ensure_source_rocksdb
        rocksdb=${ROCKSDB_LIB_DIR:-$(source_rocksdb)}
    fi
    config="# Written by scripts/setup.
[env]
ROCKSDB_LIB_DIR = '$rocksdb'"
    # Without the system's codecs, cargo compiles librdkafka and them for each profile.
    if pkg-config --exists zlib libzstd; then
        rdkafka=$TOOLS/rdkafka/$(locked_version rdkafka-sys)
        [ -f "$rdkafka/librdkafka.a" ] || compile_rdkafka "$rdkafka"
        config+="
ZSTD_SYS_USE_PKG_CONFIG = '1'

[target.$(host_triple).rdkafka]
rustc-link-search = ['native=$rdkafka']
rustc-link-lib = ['static=rdkafka']"
    fi
    [ "$config" = "$(cat "$NATIVE_CONFIG" 2>/dev/null)" ] || printf '%s\n' "$config" >"$NATIVE_CONFIG"
}
