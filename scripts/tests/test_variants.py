"""Which tests `scripts/test --ci` leaves to `--all` and to `scripts/test area`."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).parents[2]
E2E = ROOT / "broker/server/tests/e2e"

TESTS = """
import pytest

pytestmark = pytest.mark.storage

@pytest.mark.parametrize("version", [3, 4, 5])
def test_first(version): pass

@pytest.mark.parametrize("version", [3, 4, 5])
@pytest.mark.parametrize("kind", ["a", "b"])
def test_kinds(kind, version): pass

def test_plain(): pass

@pytest.mark.parametrize("version", [3, 4, 5])
def test_last(version): pass
"""


MARKED = """
import pytest

@pytest.mark.core_case("b-*")
@pytest.mark.parametrize("size", [1, 2])
@pytest.mark.parametrize("kind", ["a", "b"])
def test_cases(kind, size): pass

@pytest.mark.core
def test_bound(at_most): pass

@pytest.mark.stable_cluster
@pytest.mark.parametrize("role", ["leader", pytest.param("proxy", marks=pytest.mark.variant)])
def test_nodes(role): pass
"""


def collect(folder, tests, *arguments):
    """Collects a file with the source `tests`, under the real plugin and its settings."""
    for name in ("tiers.py", "reservations.py"):
        shutil.copy(E2E / name, folder)
    (folder / "broker.py").write_text("differential = bool\n")
    (folder / "pytest.ini").write_text(
        (E2E / "pytest.ini").read_text().replace("-p assertions", "").replace("-p seeds", "")
    )
    (folder / "test_sample.py").write_text(tests)
    command = [sys.executable, "-m", "pytest", "--collect-only", "--quiet", *arguments]
    return subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False)


def selected(folder, markers, tests=TESTS):
    done = collect(folder, tests, "-m", markers)
    assert done.returncode == 0, done
    return set(re.findall(r"::test_(\S+)", done.stdout))


def test_ci_keeps_each_test_and_each_parameter_of_a_file(tmp_path):
    kept = {"first[3]", "first[4]", "first[5]", "kinds[a-5]", "kinds[b-5]", "plain", "last[5]"}
    moved = {"kinds[a-3]", "kinds[a-4]", "kinds[b-3]", "kinds[b-4]", "last[3]", "last[4]"}
    assert selected(tmp_path, "extended") == kept
    assert selected(tmp_path, "variant and storage") == moved


@pytest.mark.parametrize(
    ("markers", "cases"),
    [
        ("core", {"cases[b-1]", "cases[b-2]", "bound"}),
        ("timing", {"bound[timed]"}),
        ("extended", {"cases[a-1]", "cases[a-2]", "nodes[leader]"}),
        ("variant and cluster and mqtt", {"nodes[proxy]"}),
    ],
)
def test_markers_choose_the_tier_of_each_case(tmp_path, markers, cases):
    assert selected(tmp_path, markers, MARKED) == cases


@pytest.mark.parametrize(
    ("wrong", "message"),
    [('core_case("c-*")', "has no case c-*"), ("cor", "'cor' not found"), ("slow\n@pytest.mark.core", "conflicting")],
)
def test_a_wrong_marker_is_an_error(tmp_path, wrong, message):
    done = collect(tmp_path, MARKED.replace('core_case("b-*")', wrong))
    assert done.returncode != 0 and message in done.stdout + done.stderr


def test_every_area_of_the_end_to_end_tests_can_be_run():
    runnable = re.findall(r"\[(\w+)\]='.*end_to_end", (ROOT / "scripts/test").read_text())
    assert sorted(runnable) == sorted(re.findall(r"(\w+): .*an area", (E2E / "pytest.ini").read_text()))


def test_a_browser_test_is_either_in_ci_or_in_its_area(tmp_path):
    (tmp_path / "browser").mkdir()
    (tmp_path / "browser/a.spec.ts").write_text('import x;\ntest("one",\ntest("two",\ntest("every key",\n')
    (tmp_path / "browser/b.spec.ts").write_text('test.use({});\n  test("one",\n  test("two",\n')

    def tests(tier):
        script = f'source "$0/environment.sh"; source "$0/test-steps.sh"; browser_tests {tier}'
        return subprocess.check_output(["bash", "-c", script, ROOT / "scripts"], cwd=tmp_path, text=True).split()

    assert tests("ci") == ["browser/a.spec.ts:2", "browser/a.spec.ts:4", "browser/b.spec.ts:2"]
    assert tests("area") == ["browser/a.spec.ts:3", "browser/b.spec.ts:3"]
