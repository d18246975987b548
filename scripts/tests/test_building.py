"""`scripts/run` and the progress of a build, with a stand-in for cargo; the other build scripts, with tiny crates."""

import fcntl
import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
SCRIPTS = ("environment.sh", "native-libraries.sh", "previous-release", "run", "rustc-wrapper")
# Only for a hang.
TIMEOUT_S = 300

CARGO = r"""#!/bin/bash
echo "cargo $*"
folder=target/debug
[[ $* != *'--profile release'* ]] || folder=target/release
mkdir -p $folder
printf '#!/bin/bash\nprintf "[%%s]" %s "$@"\n' $folder >$folder/skein
chmod +x $folder/skein
"""
FAILING_CARGO = r"""#!/bin/bash
printf '   Compiling serde v1.0.0\n    Building [==>    ] 3/712: serde, ring(build)   \r\e[K' >&2
printf 'error[E0308]: mismatched types\n --> src/lib.rs:1:1\n' >&2
exit 101
"""
NOTICE = "bridges and the API are not optimised"


class Checkout:
    """A folder with the real scripts."""

    def __init__(self, folder):
        self.root = folder / "checkout"
        self.environment = {
            name: value
            for name, value in os.environ.items()
            if name == "CARGO_HOME" or not name.startswith(("CARGO_", "SKEIN_"))
        }
        self.environment |= {"PATH": f"{self.root}/bin:{os.environ['PATH']}", "XDG_CACHE_HOME": str(folder / "cache")}
        self.write("scripts/setup", "#!/bin/sh\n")
        for name in SCRIPTS:
            shutil.copy(ROOT / "scripts" / name, self.root / "scripts")
        self.write("Cargo.lock", "")

    def write(self, name, text):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755)

    def run(self, command, code=0):
        """The output of a shell command, which must exit with `code`."""
        done = subprocess.run(
            ["bash", "-c", command],
            cwd=self.root,
            env=self.environment,
            stdout=subprocess.PIPE,
            stderr=subprocess.STDOUT,
            text=True,
            check=False,
            timeout=TIMEOUT_S,
        )
        assert done.returncode == code, done.stdout
        return done.stdout


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path)


def test_run_uses_the_build_of_the_tests_and_says_so_first(checkout):
    checkout.write("bin/cargo", CARGO)
    first = checkout.run("scripts/run --config 'my file.conf'")
    assert re.match(f"run: {NOTICE}.*scripts/run --release.*packages", first)
    assert "cargo build --locked --profile dev --workspace --bin skein" in first
    assert first.endswith("[target/debug][run][--config][my file.conf]")
    second = checkout.run("scripts/run")
    assert NOTICE in second and second.endswith("[target/debug][run]")
    assert "the first build takes" in first and "the first build takes" not in second


def test_run_builds_a_release_on_request_and_then_keeps_to_it(checkout):
    checkout.write("bin/cargo", CARGO)
    checkout.run("scripts/run")
    for arguments in ("--config --release a", "--config a"):
        output = checkout.run(f"scripts/run {arguments}")
        assert "--profile release" in output and NOTICE not in output
        assert output.endswith("[target/release][run][--config][a]")


def test_run_starts_no_old_broker_after_a_failed_build(checkout):
    checkout.write("bin/cargo", CARGO)
    checkout.run("scripts/run")
    checkout.write("bin/cargo", FAILING_CARGO)
    assert checkout.run("scripts/run", code=1).endswith("run: the broker could not be built, see above\n")


def test_a_build_shows_its_progress_and_errors_and_keeps_the_exit_code(checkout):
    checkout.write("bin/cargo", FAILING_CARGO)
    build = "set -o pipefail; source scripts/environment.sh; SKEIN_PROGRESS_SECONDS={} build_with_progress"
    assert checkout.run(build.format(3600), code=101) == "error[E0308]: mismatched types\n --> src/lib.rs:1:1\n"
    assert re.match(
        r"bash: \d+:\d\d 3 of 712 steps; compiling serde, ring\(build\)\n", checkout.run(build.format(0), 101)
    )


@pytest.fixture
def crate(checkout):
    """A workspace with the wrapper. Its program `skein` has a dependency from outside, which has a build script."""
    package = '[package]\nname = "{}"\nversion = "0.1.0"\nedition = "2024"\n'
    outside = checkout.root.parent / "outside"
    checkout.write(outside / "Cargo.toml", package.format("outside"))
    checkout.write(outside / "src/lib.rs", "")
    checkout.write(outside / "build.rs", f'fn main() {{ std::fs::write("{checkout.root}/compiled", "").unwrap(); }}')
    dependencies = f'[dependencies]\noutside.path = "{outside}"\n'
    checkout.write("Cargo.toml", package.format("skein") + dependencies + "[workspace]\n[profile.dev]\ndebug = false\n")
    checkout.write("src/main.rs", 'use outside as _; fn main() { println!("old"); }')
    checkout.write(".cargo/config.toml", '[build]\nrustc-workspace-wrapper = "scripts/rustc-wrapper"\n')
    shutil.copy(ROOT / "rust-toolchain.toml", checkout.root.parent)
    return checkout


def test_a_crate_that_was_built_without_the_linter_is_still_linted(crate):
    crate.write("src/main.rs", "fn main() { return; }")
    crate.run("cargo build")
    assert "Compiling" not in crate.run("cargo build")
    for _ in range(2):
        assert "clippy::needless_return" in crate.run("SKEIN_LINT=1 cargo build", code=101)


def test_a_linted_build_serves_a_plain_one_until_the_code_changes(crate):
    assert "Compiling skein" in crate.run("SKEIN_LINT=1 cargo build")
    assert "Compiling" not in crate.run("cargo build && SKEIN_LINT=1 cargo build")
    crate.write("src/main.rs", "fn main() { return; }")
    crate.run("cargo build")
    assert "clippy::needless_return" in crate.run("SKEIN_LINT=1 cargo build", code=101)


def test_the_progress_of_the_real_cargo_is_understood(crate):
    # Cargo draws its bar only after half a second, so the build script waits until a line of progress has been shown.
    script = """fn main() {
        for _ in 0..6000 {
            if std::fs::read_to_string("log").unwrap().contains("steps") { return; }
            std::thread::sleep(std::time::Duration::from_millis(10));
        }
    }"""
    crate.write("build.rs", script)
    output = crate.run("source scripts/environment.sh; SKEIN_PROGRESS_SECONDS=0 build_with_progress >log; cat log")
    assert re.search(r"\d+ of \d+ steps; compiling \w+", output)
    assert "Finished" in output and "Building" not in output


def test_the_previous_release_reuses_dependencies_without_waiting_for_their_lock(crate):
    crate.run("cargo generate-lockfile && git init && git add .")
    crate.run("git -c user.name=Test -c user.email=test@example.com -c commit.gpgsign=false commit --message old")
    crate.run("sed --in-place 's/^COMMIT=.*/COMMIT=HEAD/' scripts/previous-release")
    crate.write("src/main.rs", 'use outside as _; fn main() { println!("new"); }')
    crate.run("cargo build && rm compiled")
    with (crate.root / "target/debug/.cargo-lock").open() as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        assert crate.run('"$(scripts/previous-release)"').endswith("\nold\n")
    assert not (crate.root / "compiled").exists()
    assert crate.run('"$(scripts/previous-release)"') == "old\n"
    assert crate.run("cargo run --quiet") == "new\n"
