"""Which steps `scripts/test` and `.ci/run` run, and when they stop. The steps and the set-up are stand-ins."""

import os
import re
import shutil
import subprocess
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
CHECKS = [
    f"ci:{step}" for step in ["format", "scripts", "tidy", "generated", "dashboard_lint", "lint", "build", "references"]
]
TESTS = [
    *(f"default:{step}" for step in ["unit", "simulation", "end_to_end"]),
    *(f"ci:{step}" for step in ["simulation", "programs", "end_to_end", "dashboard", "crash", "cluster"]),
    *("ci:upgrade", "ci:gates"),
]
# Only for a hang.
TIMEOUT_S = 120

STAND_IN = """
stand_in() {
    echo "ran $tier:$1"
    [ -z "${SKEIN_LINT:-}" ] || echo "linted $1"
    [ "$1" != format ] || eval "${DURING_FORMAT:-}"
    [ "$1" != crash ] || eval "${DURING_CRASH:-}"
    [ "$tier:$1" != "${FAILING:-}" ]
    case $1 in
    unit) echo 'test rolling ... ignored, needs the previous release' ;;
    upgrade) echo 'test rolling ... ok' ;;
    esac
}
"""


class Checkout:
    """A repository with the real scripts, whose first commit is the previous release."""

    def __init__(self, folder):
        self.root, self.cache = folder / "checkout", folder / "cache"
        self.environment = {
            "PATH": f"{self.root}/bin:{os.environ['PATH']}",
            "HOME": str(folder),
            "XDG_CACHE_HOME": str(self.cache),
        }
        for name in (
            ".ci/run",
            "scripts/test",
            "scripts/test-stamps.sh",
            "scripts/environment.sh",
            "scripts/summary.py",
        ):
            self.write(name, (ROOT / name).read_text())
        self.write(".gitignore", "/target\n/built\n/.cargo/native.toml\n")
        self.write("bin/rustc", '#!/bin/sh\necho "rustc ${COMPILER:-1}"\n')
        steps = re.findall(r"(?m)^(\w+)\(\) \{", (ROOT / "scripts/test-steps.sh").read_text())
        self.write("scripts/test-steps.sh", STAND_IN + "".join(f"{step}() {{ stand_in {step}; }}\n" for step in steps))
        self.write("scripts/setup", '#!/bin/bash\n[ "$*" != "test --ci" ] || eval "${SERVER_SETUP:-}"\n')
        self.git("init", "--quiet")
        release = f"VERSION=old\nCOMMIT={self.commit()}"
        script = re.sub(r"VERSION=.*\nCOMMIT=.*", release, (ROOT / "scripts/previous-release").read_text())
        self.write("scripts/previous-release", script.replace("\nflock ", '\neval "${PREVIOUS_BUILD:-}"; exit; flock '))
        self.commit()

    def write(self, name, text):
        path = self.root / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_text(text)
        path.chmod(0o755)

    def git(self, *arguments):
        command = ["git", "-c", "user.name=Test", "-c", "user.email=test@example.com", *arguments]
        return subprocess.check_output(command, cwd=self.root, env=self.environment, text=True).strip()

    def commit(self):
        self.git("add", ".")
        self.git("commit", "--message", "test")
        return self.git("rev-parse", "HEAD")

    def run(self, command, **variables):
        """The exit code, and the steps that ran."""
        environment = self.environment | variables
        done = subprocess.run(
            command.split(),
            cwd=self.root,
            env=environment,
            capture_output=True,
            text=True,
            check=False,
            timeout=TIMEOUT_S,
        )
        self.output = done.stdout + done.stderr
        print(self.output)
        return done.returncode, re.findall(r"(?m)^ran (\S+)$", done.stdout)


@pytest.fixture
def checkout(tmp_path):
    return Checkout(tmp_path)


def test_the_default_tier_runs_no_linter(checkout):
    steps = [f"default:{step}" for step in ["build", "unit", "simulation", "end_to_end", "crash"]]
    assert checkout.run("scripts/test") == (0, steps)


def test_named_steps_run_alone(checkout):
    assert checkout.run("scripts/test --ci lint upgrade") == (0, ["ci:lint", "ci:upgrade"])


@pytest.mark.parametrize(("tier", "check"), [*(("--ci", check) for check in CHECKS), ("--all", "ci:lint")])
def test_a_failed_check_stops_the_run(checkout, tier, check):
    assert checkout.run(f"scripts/test {tier}", FAILING=check) == (1, CHECKS[: CHECKS.index(check) + 1])


@pytest.mark.parametrize("step", ["default:unit", "ci:upgrade"])
def test_a_failed_test_fails_the_run_at_its_end(checkout, step):
    assert checkout.run("scripts/test --ci", FAILING=step) == (1, CHECKS + TESTS)


def test_a_failed_download_is_reported_before_the_tests(checkout):
    assert checkout.run("scripts/test --ci", SERVER_SETUP="echo no server; exit 1") == (1, CHECKS)
    assert "no server" in checkout.output


def test_a_failed_check_ends_the_downloads_beside_it(checkout):
    os.mkfifo(checkout.root / "started")
    download = "flock lock sh -c 'echo >started; sleep 300'"
    outcome = checkout.run("scripts/test --ci", SERVER_SETUP=download, DURING_FORMAT="read <started; false")
    assert outcome == (1, ["ci:format"])
    subprocess.run(["flock", checkout.root / "lock", "true"], check=True, timeout=TIMEOUT_S)


def test_only_the_checks_compile_with_the_linter(checkout):
    assert checkout.run("scripts/test --ci") == (0, CHECKS + TESTS)
    assert [f"ci:{step}" for step in re.findall(r"(?m)^linted (\S+)$", checkout.output)] == CHECKS


def test_the_previous_release_and_then_the_gate_are_built_at_idle_priority(checkout):
    checkout.write("target/debug/perf", '#!/bin/sh\necho "$* $(chrt --pid $$)" >>built\n')
    assert checkout.run("scripts/test --ci", PREVIOUS_BUILD='echo "previous $(chrt --pid $$)" >>built')[0] == 0
    built = re.findall(r"(?m)^(.*) pid .*: (SCHED_\w+)", (checkout.root / "built").read_text())
    assert built == [("previous", "SCHED_IDLE"), ("gate --build", "SCHED_IDLE")]


def test_the_upgrade_is_left_out_without_the_history(checkout):
    shutil.rmtree(checkout.root / ".git")
    assert checkout.run("scripts/test --ci") == (0, CHECKS + [step for step in TESTS if step != "ci:upgrade"])
    assert "upgrade left out: the previous release is not in" in checkout.output


def test_the_upgrade_and_the_gate_are_neither_built_nor_run_again_with_the_same_inputs(checkout):
    checkout.write("target/debug/perf", "#!/bin/sh\necho gate >>built\n")
    assert checkout.run("scripts/test --ci", PREVIOUS_BUILD="echo previous >>built") == (0, CHECKS + TESTS)
    (checkout.root / "built").unlink()
    for name in ("README.md", "broker/docs/guide/tls.md", "broker/server/tests/e2e/test_tls.py"):
        checkout.write(name, "changed")
    assert checkout.run("scripts/test --ci", PREVIOUS_BUILD="echo previous >>built") == (0, CHECKS + TESTS[:-2])
    for step in ("upgrade", "gates"):
        assert f"{step} left out: it has passed on this machine with the same inputs" in checkout.output
    assert not (checkout.root / "built").exists()
    checkout.write("Cargo.lock", "changed")
    assert checkout.run("scripts/test --ci") == (0, CHECKS + TESTS)


def test_a_stamp_counts_neither_for_a_named_step_nor_for_the_last_tier(checkout):
    checkout.run("scripts/test --ci")
    assert checkout.run("scripts/test --ci upgrade gates") == (0, TESTS[-2:])
    assert checkout.run("scripts/test --all")[1][: len(CHECKS + TESTS)] == CHECKS + TESTS


@pytest.mark.parametrize(
    ("change", "variables"),
    [
        ("echo changed >>perf/baseline.toml", {}),
        ("rm perf/baseline.toml", {}),
        ("chmod -x perf/baseline.toml", {}),
        ("echo new >perf/untracked.rs", {}),
        ("mkdir .cargo && echo new >.cargo/native.toml", {}),
        ("true", {"COMPILER": "2"}),
        ("true", {"RUSTFLAGS": "-C opt-level=1"}),
        ("true", {"CLUSTER_SEED": "7"}),
    ],
)
def test_each_input_changes_the_hash(checkout, change, variables):
    checkout.write("perf/baseline.toml", "")
    checkout.write(
        "hash", "#!/bin/bash\nset -eo pipefail; . scripts/environment.sh; . scripts/test-stamps.sh; hash_inputs"
    )
    checkout.commit()
    checkout.run("./hash")
    before = checkout.output
    assert re.match("[0-9a-f]{64}", before)
    subprocess.run(change, shell=True, cwd=checkout.root, check=True)
    assert checkout.run("./hash", **variables)[0] == 0
    assert checkout.output != before


@pytest.mark.parametrize("variables", [{"SKEIN_PREVIOUS_BIN": "/elsewhere"}, {"DURING_CRASH": "echo edited >source"}])
def test_inputs_that_are_in_doubt_leave_no_stamp(checkout, variables):
    for _ in range(2):
        checkout.write("source", "")
        assert checkout.run("scripts/test --ci", **variables) == (0, CHECKS + TESTS)


def test_a_step_runs_again_after_it_has_failed(checkout):
    assert checkout.run("scripts/test --ci", FAILING="ci:gates")[0] == 1
    assert checkout.run("scripts/test --ci") == (0, CHECKS + TESTS[:-2] + ["ci:gates"])
    assert checkout.run("scripts/test upgrade", FAILING="default:upgrade")[0] == 1
    assert checkout.run("scripts/test --ci") == (0, CHECKS + TESTS[:-1])


@pytest.mark.parametrize(("failing", "steps"), [("ci:crash", CHECKS + TESTS), ("ci:scripts", CHECKS[:2])])
def test_a_run_ends_with_the_time_of_each_step(checkout, failing, steps):
    checkout.run("scripts/test --ci", FAILING=failing, DURING_FORMAT="sleep 1")
    rows = re.findall(r"(?m)^(ci|default) +(\w+) +(\d+):(\d\d)  (.*)$", checkout.output)
    outcomes = [(f"{tier}:{step}", outcome) for tier, step, _, _, outcome in rows]
    assert outcomes == [(step, "failed" if step == failing else "passed") for step in steps]
    assert rows[0][2:4] != ("0", "00")
    assert re.search(r" total +\d+:\d\d.*\ntest: .*run again with.*\n$", checkout.output)


def test_the_last_tier_repeats_every_step_that_has_variants(checkout):
    code, steps = checkout.run("scripts/test --all")
    assert (code, steps[: len(CHECKS + TESTS)]) == (0, CHECKS + TESTS)
    assert {f"all:{step}" for step in ["simulation", "end_to_end", "dashboard", "cluster", "upgrade"]} <= set(steps)


def test_an_area_runs_its_steps_and_names_itself_after_a_failure(checkout):
    steps = ["area:simulation", "area:end_to_end", "area:cluster"]
    assert checkout.run("scripts/test area cluster") == (0, steps)
    assert checkout.run("scripts/test area cluster", FAILING="area:end_to_end") == (1, steps)
    assert "run again with: scripts/test area cluster;" in checkout.output


@pytest.mark.parametrize("names", ["", "nowhere", "cluster storage"])
def test_exactly_one_known_area_must_be_named(checkout, names):
    assert checkout.run(f"scripts/test area {names}") == (1, [])
    assert "name one area" in checkout.output


def test_the_persistent_checkout_gets_the_previous_release(checkout):
    checkout.git("clone", "--depth", "1", checkout.root.as_uri(), checkout.cache / "skein/ci-checkout")
    assert checkout.run(".ci/run") == (0, CHECKS + TESTS)
    assert "ci-checkout" in checkout.output
