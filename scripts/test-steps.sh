# The steps of scripts/test, one function each; to be sourced after environment.sh.
# They read `tier`, the tier that is running, and `last_tier`, the one that was asked for: default, ci or all.
# Both are `area` for the variants of the area `area`.
# shellcheck shell=bash disable=SC2154

# Selecting this package beside another gives the workspace's feature set, see scripts/features.
FEATURES=(--package scripts-features)
PYTHON=$TOOLS/python/bin/python
E2E=broker/server/tests/e2e
# Keeps Python's bytecode out of the checkout.
export PYTHONPYCACHEPREFIX=$CARGO_TARGET_DIR/pycache
# Many containers set this. With the prefix, each process would then compile all that it imports, even the standard library.
unset PYTHONDONTWRITEBYTECODE
export PATH=$TOOLS/servers/bin:$PATH

format() {
    cargo fmt --all --check
}

scripts() {
    shellcheck --external-sources scripts/*.sh scripts/{setup,run,generate,fuzz,test,test-cluster,tune-host,dev-certs,package,release} \
        scripts/{unity-cxx,rustc-wrapper,previous-release,guest/build} broker/server/package/debian/{postinst,prerm,postrm} \
        perf/brokers/install .ci/run
    "$PYTHON" -m ruff check --no-cache
    "$PYTHON" -m ruff format --no-cache --check
    # Python that ruff checks and that is not a test.
    local sources
    mapfile -t sources < <("$PYTHON" -m ruff check --no-cache --show-files | sed "s|^$ROOT/||" | grep -vE '(^|/)tests/')
    "$PYTHON" -m mypy --strict --cache-dir "$CARGO_TARGET_DIR/mypy" "${sources[@]}"
    parallel_pytest --disable-plugin-autoload -p xdist -p no:cacheprovider scripts/tests
}

# Builds a program of the workspace and runs it.
run_program() {
    local name=$1
    shift
    cargo build --quiet --locked --workspace --bin "$name"
    "$CARGO_TARGET_DIR/debug/$name" "$@"
}

# Each dependency with the features that it has when the arguments select the packages.
features_of() {
    cargo tree --locked "$@" --prefix none --format '{p} {f}' | sed 's/ (\*)$//; /^$/d' | grep -vF "($ROOT/" | sort -u
}

tidy() {
    run_program scripts-xtask tidy
    run_program scripts-xtask spec
    diff <(features_of "${FEATURES[@]}") <(features_of --workspace) ||
        fail "scripts/features/Cargo.toml lacks the dependencies or features marked > above"
}

# Adapts the lock files to the manifests, without upgrading a dependency. The arguments go to cargo.
update_lock_files() {
    local manifest
    for manifest in Cargo.toml broker/fuzz/Cargo.toml; do
        cargo update --quiet --workspace --manifest-path "$manifest" "$@" || return
    done
}

# Changes to a fresh copy of the dashboard's sources, so that the checkout gets no packages and no output.
enter_dashboard_copy() {
    local copy=$CARGO_TARGET_DIR/dashboard
    rm -rf "$copy"
    mkdir -p "$copy/api" "$copy/dashboard"
    cp broker/api/openapi.json "$copy/api"
    tar --directory broker/dashboard --exclude node_modules --create web | tar --directory "$copy/dashboard" --extract
    cd "$copy/dashboard/web" || exit
    ln --symbolic "$TOOLS/dashboard/node_modules" node_modules
    export PATH=$TOOLS/python/bin:$PATH
}

# Builds such a copy into ../dist.
build_dashboard() {
    enter_dashboard_copy
    npm run --silent build -- --logLevel warn
}

# The generated files that need no Rust compiler are up to date. `tidy` and `references` check the others.
generated() {
    update_lock_files --locked || fail "if a lock file is out of date, run: scripts/generate locks"
    build_dashboard
    diff --recursive --brief ../dist "$ROOT/broker/dashboard/dist" ||
        fail "broker/dashboard/dist is out of date; run: scripts/generate dashboard"
}

# The files that the broker's code generates are up to date. With SKEIN_WRITE_REFERENCE, these tests write them.
references() {
    local tests=(--package broker-api --package broker-config --package broker-formats "${FEATURES[@]}" --test integration)
    local name
    for name in document::the_committed_document_matches_the_code reference::the_reference_page_is_up_to_date; do
        filtered_test "${tests[@]}" -- --exact "$name" || fail "if a file is out of date, run: scripts/generate references"
    done
}

# The dashboard's formatting, types, lints and unit tests.
dashboard_lint() {
    enter_dashboard_copy
    SKEIN_SOURCES=$ROOT/broker npm run --silent check
}

# Builds every target with clippy as the compiler, see scripts/rustc-wrapper. Later steps use this build.
lint() {
    SKEIN_LINT=1 build_with_progress --locked --workspace --all-targets --keep-going
}

# The broker compiles without each of its optional drivers.
features() {
    local feature
    for feature in '' kafka s3 databases; do
        cargo clippy --locked --package broker-server --no-default-features --features "$feature" -- -D warnings
    done
}

# The dependencies' licenses, sources and advisories, against .cargo/deny.toml; and the hosted workflows.
supply_chain() {
    PATH=$TOOLS/cargo-deny/bin:$TOOLS/actionlint/bin:$PATH
    actionlint
    cargo-deny --locked check licenses sources
    if cargo-deny fetch db; then
        cargo-deny --locked check --disable-fetch advisories
    else
        say "advisories left out: their database cannot be fetched"
    fi
}

docs() {
    RUSTDOCFLAGS="-D warnings" cargo doc --locked --workspace --no-deps
}

# Everything that the default tier runs.
build() {
    build_with_progress --locked --workspace --bins --tests
}

# Plain `cargo test` has no time limit, though it names each test that has run for a minute.
cargo_test() {
    local limit=20m
    [ "${tier:-}" != all ] && [ -z "${SIM_SEEDS:-}" ] || limit=6h
    cargo test --locked --no-run "$@" 2>&1 | { grep -v '^ *Executable ' || true; }
    # In a process group of its own, so that the limit also ends what the tests have started.
    timeout --verbose "$limit" cargo test --locked --no-fail-fast "$@" &
    trap 'kill $!' HUP INT TERM
    wait $!
}

# As `cargo_test` with a filter after `--`, but fails if that matches no test.
filtered_test() {
    [[ $(cargo test --quiet --locked "$@" --list) == *': test'* ]] || fail "no test matches: $*"
    cargo_test "$@"
}

# Unit, golden, property and corpus replay tests of all crates but the simulator.
unit() {
    cargo_test --workspace --exclude broker-sim --tests
}

# The examples in the documentation.
examples() {
    cargo test --locked --workspace --doc
}

# SIM_SEED=7 replays one seed, SIM_SEEDS=5000..6000 runs others.
simulation() {
    local package=(--package broker-sim "${FEATURES[@]}" --tests)
    if [ -n "${SIM_SEED:-}${SIM_SEEDS:-}" ]; then
        filtered_test "${package[@]}" -- _part_
        return
    fi
    case $tier in
    default)
        # The seeds of the next tier include these.
        [ "$last_tier" = default ] || package+=(-- --skip _part_)
        cargo_test "${package[@]}"
        ;;
    ci) SIM_SEED_COUNT=80 filtered_test "${package[@]}" -- _part_ ;;
    area) SIM_SEED_COUNT=200 filtered_test "${package[@]}" -- _part_ ;;
    all)
        SIM_SEED_COUNT=1000 filtered_test "${package[@]}" -- _part_
        SIM_SEEDS=$TEST_SEED..$((TEST_SEED + 100)) filtered_test "${package[@]}" -- _part_
        ;;
    esac
}

# The programs under test: those of the one test build, but with --all the broker of the packages.
build_programs() {
    cargo build --locked --workspace --bin skein --bin loadgen
    export SKEIN_BIN=$CARGO_TARGET_DIR/debug/skein LOADGEN_BIN=$CARGO_TARGET_DIR/debug/loadgen
    if [ "$tier" = all ]; then
        build_dist
        SKEIN_BIN=$CARGO_TARGET_DIR/dist/skein
    fi
}

# Rust tests that plain `cargo test` ignores. $1 filter; the rest goes to nextest
ignored_tests() {
    cargo nextest run --locked --workspace --tests --run-ignored only --filterset "$@"
}

TIMING_TESTS='test(/(^|::)timing::/)'
GATE_TESTS='(package(perf) and kind(test) and test(/^gate::/))'
# Of the ignored tests, those of the benchmark tools that start brokers or Valgrind, and those that repeat the step `tidy`.
TESTS_OF_ALL="(package(perf) or (package(loadgen-cli) and test(/^real_broker::/)) or package(scripts-xtask))"

# The Rust tests that are slow or need another program, unless they have a step of their own.
programs() {
    build_programs
    local others="$TIMING_TESTS or $GATE_TESTS or (package(broker-crash) and kind(test))"
    if [ "$last_tier" != all ]; then
        others+=" or $TESTS_OF_ALL"
        # For the summary, which would otherwise report them as skipped.
        cargo nextest list --locked --workspace --tests --run-ignored only --message-format oneline \
            --filterset "$TESTS_OF_ALL and not $TIMING_TESTS" | sed 's/^/left to --all: /'
    fi
    ignored_tests "not ($others)"
}

# Instructions, allocations, system calls and memory, against perf/baseline.toml. With --all, also the gate's own tests.
gates() {
    run_program perf gate
    [ "$last_tier" != all ] || ignored_tests "$GATE_TESTS"
}

# Whether /dev/shm has 8 GiB free and may hold programs.
has_memory_filesystem() {
    [ -w /dev/shm ] && ! grep --quiet ' /dev/shm .*noexec' /proc/mounts &&
        [ "$(df --output=avail -k /dev/shm | tail -n 1)" -ge $((8 << 20)) ]
}

# $E2E/pytest.ini describes the markers.
pytest() {
    NODE_PATH=$TOOLS/javascript/node_modules PATH=$TOOLS/python/bin:$PATH WASM_TOOLCHAIN=$TOOLS/rust-wasm/bin \
        "$PYTHON" -m pytest -ra --durations 25 "$@"
}

parallel_pytest() {
    pytest --numprocesses $((2 * $(nproc))) --dist loadgroup "$@"
}

# The real binary with the load generator, and with third-party clients and servers.
end_to_end() {
    build_programs
    # Each broker preallocates 48 MiB of write-ahead log, and these tests start more than a thousand. With --all they
    # use the disk.
    [ "$tier" = all ] || ! has_memory_filesystem || export PYTEST_DEBUG_TEMPROOT=/dev/shm
    case $tier in
    default) parallel_pytest -m core "$E2E" ;;
    ci)
        # Clusters use all cores. Beside them, other brokers would miss their own default timeouts.
        parallel_pytest -m 'extended and not (cluster or serial)' "$E2E"
        pytest --numprocesses "$(nproc)" --dist loadgroup -m 'extended and cluster and not serial' "$E2E"
        pytest -m 'extended and serial' "$E2E"
        # QUIC against aioquic, and the load generator's logs read by the reference HdrHistogram library.
        cargo build --locked --workspace --example quic_echo
        QUIC_ECHO_BIN=$CARGO_TARGET_DIR/debug/examples/quic_echo \
            pytest -p no:cacheprovider --timeout 240 shard/quic/tests loadgen/report/tests
        ;;
    area) pytest --numprocesses "$(nproc)" --dist loadgroup -m "variant and $area" "$E2E" ;;
    all)
        ignored_tests "package(loadgen-cli) and test(/^real_broker::/) and not $TIMING_TESTS"
        parallel_pytest -m 'not (timing or packages or serial)' "$E2E"
        pytest -m 'serial and not (timing or packages)' "$E2E"
        E2E_IO=epoll parallel_pytest -m 'not (timing or serial)' \
            "$E2E"/test_{abuse,cluster,gateway_*,limits,listeners,process,qos,quic,shards,transports}.py
        ;;
    esac
}

# The tests that bound wall time or throughput, one at a time. They need an idle machine.
timing() {
    build_programs
    ignored_tests "$TIMING_TESTS" --test-threads 1 --success-output immediate
    pytest -m timing "$E2E"
}

# The packages are installed and used, the Debian package in a virtual machine.
packages() {
    build_programs
    pytest -m packages -k 'not test_release.py' "$E2E"
}

# The files of a release are complete, and those for arm64 work under emulation.
release() {
    # shellcheck source-path=SCRIPTDIR source=arm64.sh
    source "$ROOT/scripts/arm64.sh"
    if ! can_cross_compile; then
        say "release left out: it needs Debian for x86-64"
        return
    fi
    local folder=$CARGO_TARGET_DIR/test-release
    scripts/setup release
    with_arm64_emulation true || fail "emulating arm64 needs Linux 6.7 or newer, with user namespaces"
    rm -rf "$folder"
    SKEIN_PACKAGE_FAST=1 scripts/release "$folder"
    SKEIN_RELEASE=$folder with_arm64_emulation "$PYTHON" -m pytest --durations 10 "$E2E/test_release.py"
}

# The browser tests of a tier, as FILE:LINE. --ci has the first of each file, and those that check "every" item of a kind.
browser_tests() {
    awk -v tier="$1" '
        FNR == 1 { count = 0 }
        /^ *test\(/ && (count++ == 0 || /test\("every /) == (tier == "ci") { print FILENAME ":" FNR }
    ' browser/*.spec.ts
}

# The dashboard's pages in a browser.
dashboard() {
    tier=default build_programs
    enter_dashboard_copy
    local tests=()
    [[ $tier != @(ci|area) ]] || mapfile -t tests < <(browser_tests "$tier")
    npm run --silent browser -- "${tests[@]}"
}

# `perf compare` works as a whole; its results are not judged.
comparison() {
    tier=default build_programs
    SKEIN_PERF_SKEIN=$SKEIN_BIN run_program perf compare --unoptimised --loadgen "$LOADGEN_BIN" --brokers skein \
        --scenarios smoke --seconds 1 --out "$CARGO_TARGET_DIR/smoke"
}

# Installs the last commit as a user would, though with the profile of the tests, and runs it.
cargo_install() {
    local folder=$CARGO_TARGET_DIR/install
    ROCKSDB_LIB_DIR=${ROCKSDB_LIB_DIR:-$(source_rocksdb)} CARGO_INCREMENTAL=0 \
        cargo install --locked --debug --force --root "$folder" --target-dir "$folder/target" --git "file://$ROOT" broker-server
    # Each commit is checked out in another folder, so this would only grow.
    rm -rf "$folder/target"
    SKEIN_BIN=$folder/bin/skein pytest "$E2E/test_installed.py"
}

# Three brokers in network namespaces, with injected faults.
cluster() {
    build_programs
    case $tier in
    ci) scripts/test-cluster --operations 1 ;;
    all) scripts/test-cluster --rounds 5 ;;
    *) scripts/test-cluster ;;
    esac
}

# Three nodes of the previous release are upgraded one at a time, under audited load. With --all, an earlier release is refused.
upgrade() {
    build_programs
    # The previous release is built with the profile of the tests, so latency is not judged.
    env --unset SKEIN_TEST_TIMING scripts/test-cluster --upgrade
    [ "$tier" = all ] || return 0
    local refused
    refused=$(scripts/previous-release --refused)
    REFUSED_SKEIN=$refused pytest "$E2E/refused_release.py"
}

# Kills the broker under load, then audits what it acknowledged. Later tiers also simulate power failures.
# CRASH_ROUNDS=50 plays that many rounds of each kind, CRASH_SEED=7 begins with that seed.
crash() {
    build_programs
    [ "$tier" = "$last_tier" ] || unset CRASH_ROUNDS
    [ -z "${CRASH_ROUNDS:-}" ] || export NEXTEST_PROFILE=long
    [ "$tier" = all ] || export CRASH_ROUNDS=${CRASH_ROUNDS:-1}
    export RUST_BACKTRACE=0
    local kinds='package(broker-crash) and test(/^crash::/)'
    case $tier in
    default)
        filtered_test --package broker-crash "${FEATURES[@]}" --test integration -- --ignored when_the_broker_is_killed
        ;;
    ci) ignored_tests "$kinds" --test-threads 2 --success-output final ;;
    all) ignored_tests "$kinds" --test-threads 1 --success-output final ;;
    esac
}
