"""The summary of `scripts/test`, on lines as the test runners print them."""

import subprocess
import sys
from pathlib import Path

import pytest

IGNORED = "test gate::counts ... ignored, needs valgrind"


@pytest.fixture
def summarise(tmp_path):
    def run(*lines):
        log = tmp_path / "step.log"
        log.write_text("\n".join(lines))
        command = [sys.executable, Path(__file__).parents[1] / "summary.py", "--strict", "--expect", "^timing:", log]
        done = subprocess.run(command, capture_output=True, text=True, check=False)
        return done.returncode, done.stdout.splitlines()

    return run


def test_the_totals_of_all_runners_are_added(summarise):
    _, lines = summarise(
        "test result: FAILED. 1 passed; 1 failed; 0 ignored; 0 measured; 7 filtered out; finished in 0.01s",
        "     Summary [  12.345s] 22 tests run: 20 passed (1 slow), 1 failed, 1 timed out, 3400 skipped",
        "=========== 1 failed, 300 passed, 9 deselected, 2 errors in 81.20s (0:01:21) ===========",
        "\x1b[2m      Tests \x1b[22m 4000 passed (4000)",
        "  50000 passed (2.1m)",
    )
    assert lines == ["54321 passed, 6 failed, 0 skipped"]


@pytest.mark.parametrize(
    ("line", "heading"),
    [
        (IGNORED, "1 skipped unexpectedly: needs valgrind"),
        ("skipped: ring::opens: io_uring is not available", "1 skipped unexpectedly: io_uring is not available"),
        ("SKIPPED [2] e2e/targets.py:12: no server: minio", "2 skipped unexpectedly: no server: minio"),
        ("test-cluster: skipped: no namespaces", "1 skipped unexpectedly: no namespaces"),
        ("  3 skipped", "3 skipped unexpectedly: see the output of that step"),
    ],
)
def test_an_unexpected_skip_fails(summarise, line, heading):
    code, lines = summarise(line)
    assert (code, lines[0]) == (1, heading)


def test_an_expected_skip_is_listed(summarise):
    assert summarise("test timing::fast ... ignored, timing: runs alone") == (
        0,
        ["1 skipped: timing: runs alone", "    timing::fast", "0 passed, 0 failed, 1 skipped"],
    )


def test_a_test_that_is_left_to_the_last_tier_excuses_no_other(summarise):
    left = "left to --all: perf::integration gate::counts"
    _, lines = summarise(left, IGNORED, "test other::counts ... ignored, needs valgrind")
    assert lines[:4] == [
        "1 skipped unexpectedly: left to --all",
        "    gate::counts",
        "1 skipped unexpectedly: needs valgrind",
        "    other::counts",
    ]


def test_an_ignored_test_that_another_step_runs_is_not_skipped(summarise):
    ran = "        PASS [   1.002s] (1/4) perf::integration gate::counts"
    assert summarise(ran, IGNORED) == (0, ["0 passed, 0 failed, 0 skipped"])
