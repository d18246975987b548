"""New Python files import nothing from test modules, so that a test file can change without breaking another."""

import ast
import subprocess
import sys
from pathlib import Path

import pytest

ROOT = Path(__file__).resolve().parents[2]
OLDER = Path(__file__).with_name("older_imports.txt")


def imported_test_modules(source):
    modules = []
    for node in ast.walk(ast.parse(source)):
        if isinstance(node, ast.ImportFrom) and node.module:
            modules.append(node.module)
        elif isinstance(node, ast.Import | ast.ImportFrom):
            modules += [alias.name for alias in node.names]
    return [name for name in modules if any(part.startswith("test_") for part in name.split("."))]


@pytest.mark.parametrize(
    ("source", "expected"),
    [
        ("import json, test_a as a", ["test_a"]),
        ("from test_a import b", ["test_a"]),
        ("from . import test_a", ["test_a"]),
        ("def f():\n    from e2e.test_a import b", ["e2e.test_a"]),
        ("import pytest\nfrom broker import until\n# import test_a", []),
    ],
)
def test_each_form_of_import_is_found(source, expected):
    assert imported_test_modules(source) == expected


def test_no_new_file_imports_from_a_test_module():
    command = [sys.executable, "-m", "ruff", "check", "--no-cache", "--show-files"]
    checked = {Path(line) for line in subprocess.check_output(command, cwd=ROOT, text=True).splitlines()}
    assert Path(__file__).resolve() in checked
    older = {ROOT / line for line in OLDER.read_text().splitlines() if not line.startswith("#")}
    found = {str(path.relative_to(ROOT)): imported_test_modules(path.read_text()) for path in checked - older}
    found = {path: modules for path, modules in found.items() if modules}
    assert not found, f"move what these files import into a module that is not a test: {found}"
