# RocksDB and librdkafka, for `setup`; to be sourced after environment.sh.
# shellcheck shell=bash

# Included by .cargo/config.toml.
NATIVE_CONFIG=$ROOT/.cargo/native.toml

# Compiles a package that builds a C library, and copies the library to a folder.
# $1 package, $2 path of the library in the package's output, $3 folder; the rest goes to cargo
compile_library() {
    local made library=$3/${2##*/}
    # Cargo tells where it put the library.
    made=$(
        cd "$ROOT" || exit
        # The file would have cargo skip the build.
        rm -f "$NATIVE_CONFIG"
        cargo build --locked --release --package "$1" "${@:4}" --message-format json-render-diagnostics |
            sed -n "/\"build-script-executed\",\"package_id\":\"[^\"]*$1@/s/.*\"out_dir\":\"\([^\"]*\)\".*/\1/p"
    ) || fail "$1 could not be compiled, see above"
    mkdir -p "$3"
    # Atomic, in case another run does the same.
    cp "$made/$2" "$library.$$" || fail "$1 left no library in ${made:-its folder}"
    mv "$library.$$" "$library"
}

ensure_source_rocksdb() {
    [ -z "${ROCKSDB_LIB_DIR:-}" ] && [ ! -f "$(source_rocksdb)/librocksdb.a" ] || return 0
    say "compiling RocksDB, once: about 6 minutes on two cores"
    local compiler=${CXX:-c++}
    UNITY_CXX=$compiler CXX=$ROOT/scripts/unity-cxx \
        compile_library librocksdb-sys librocksdb.a "$(source_rocksdb)" --target-dir "$TOOLS/rocksdb/target"
}

uses_conda_rocksdb() {
    has micromamba && [ -z "${ROCKSDB_LIB_DIR:-}" ] && [ -z "${SKEIN_COMPILE_ROCKSDB:-}" ]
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
    rocksdb=$(source_rocksdb)-conda-forge
    if ! uses_conda_rocksdb || ! { [ -d "$rocksdb" ] || fetch_rocksdb "$rocksdb"; }; then
        ensure_source_rocksdb
        rocksdb=${ROCKSDB_LIB_DIR:-$(source_rocksdb)}
    fi
    rdkafka=$TOOLS/rdkafka/$(locked_version rdkafka-sys)
    if [ ! -f "$rdkafka/librdkafka.a" ]; then
        say "compiling librdkafka, once"
        compile_library rdkafka-sys src/librdkafka.a "$rdkafka" --package scripts-features
    fi
    config=$(
        cat <<END
# Written by scripts/setup.
[env]
ROCKSDB_LIB_DIR = '$rocksdb'

[target.$(rustc -vV | sed -n 's/^host: //p').rdkafka]
rustc-link-search = ['native=$rdkafka']
rustc-link-lib = ['static=rdkafka']
END
    )
    [ "$config" = "$(cat "$NATIVE_CONFIG" 2>/dev/null)" ] || printf '%s\n' "$config" >"$NATIVE_CONFIG"
}
