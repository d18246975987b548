# Remembers the inputs with which a step of scripts/test has passed, so that --ci need not repeat it; to be sourced after
# environment.sh. A stamp is a file with the hash of those inputs. Whenever they are in doubt, the step runs.
# shellcheck shell=bash

STAMPS=$CARGO_TARGET_DIR/test-stamps

# Git patterns of the files that cannot change the result of the gate or of the upgrade test. Every other file is an input.
UNRELATED_FILES=('*.md' .github broker/dashboard/web 'broker/server/tests/e2e/test_*.py' scripts/tests)

# The name, mode and content of each input file, committed or not. The previous release is a commit in one of them.
describe_files() {
    local files
    files=$(git ls-files --cached --others --exclude-standard -- . "${UNRELATED_FILES[@]/#/:!}" | sort) &&
        [ -n "$files" ] &&
        xargs --delimiter '\n' stat --format '%a %n' <<<"$files" &&
        xargs --delimiter '\n' sha256sum <<<"$files"
}

# The compiler and its settings, the kernel, the processor, and the installed libraries and tools.
describe_machine() {
    rustc -vV && uname -srvm && nproc && id -u && sha256sum /var/lib/dpkg/status || return
    grep -E '^(model name|flags|Features|CPU part)' /proc/cpuinfo | sort -u || true
    cat .cargo/native.toml "${CARGO_HOME:-$HOME/.cargo}"/config.toml || true
    env | grep -E '^(CARGO_(BUILD|ENCODED|INCREMENTAL|PROFILE|TARGET)|CLUSTER_|MIMALLOC_|ROCKSDB_|RUST|SKEIN_|VALGRIND_)' | sort
}

# Prints the hash of all inputs, or nothing if some cannot be read.
hash_inputs() {
    local inputs
    # These name programs from outside the checkout.
    [ -z "${SKEIN_PREVIOUS_BIN:-}${SKEIN_OTHER_BIN:-}${SKEIN_PERF_PROGRAMS:-}" ] || return 0
    inputs=$({ describe_files && describe_machine; } 2>/dev/null) || return 0
    sha256sum <<<"$inputs"
}

# Whether the step $1 has passed with the inputs whose hash is $2.
has_stamp() {
    [ -n "$2" ] && [ "$(cat "$STAMPS/$1" 2>/dev/null)" = "$2" ]
}

# The step $1 has passed. $2 is the hash from before its build began, so that an edit in the meantime leaves no stamp.
write_stamp() {
    [ -n "$2" ] && [ "$(hash_inputs)" = "$2" ] || return 0
    mkdir -p "$STAMPS"
    printf '%s\n' "$2" >"$STAMPS/$1"
}

remove_stamp() {
    rm -f "$STAMPS/$1"
}
