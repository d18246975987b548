"""Which tests `scripts/test --ci` leaves to `--all` and to `scripts/test area`."""

import re
import shutil
import subprocess
import sys
from pathlib import Path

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


def selected(folder, markers):
    """The cases of `TESTS` that have `markers`, in a file about storage."""
    for name in ("tiers.py", "reservations.py"):
        shutil.copy(E2E / name, folder)
    (folder / "broker.py").write_text("differential = bool\n")
    (folder / "pytest.ini").write_text(
        (E2E / "pytest.ini").read_text().replace("-p assertions", "").replace("-p seeds", "")
    )
    (folder / "test_disk_sample.py").write_text(TESTS)
    command = [sys.executable, "-m", "pytest", "--collect-only", "--quiet", "-m", markers, "test_disk_sample.py"]
    return set(re.findall(r"::test_(\S+)", subprocess.check_output(command, cwd=folder, text=True)))


def test_ci_keeps_each_test_and_each_parameter_of_a_file(tmp_path):
    kept = {"first[3]", "first[4]", "first[5]", "kinds[a-5]", "kinds[b-5]", "plain", "last[5]"}
    moved = {"kinds[a-3]", "kinds[a-4]", "kinds[b-3]", "kinds[b-4]", "last[3]", "last[4]"}
    assert selected(tmp_path, "extended") == kept
    assert selected(tmp_path, "variant and storage") == moved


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
