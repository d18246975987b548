"""What a run-time change reads."""

from pathlib import Path

import pytest

from bridges import ok

pytestmark = [pytest.mark.skein, pytest.mark.management]


def bytes_read(broker):
    lines = Path(f"/proc/{broker.process.pid}/io").read_text().splitlines()
    return int(dict(line.split(": ") for line in lines)["rchar"])


def test_an_unrelated_change_does_not_read_the_acl_file(broker):
    file = broker.folder / "large.acl"
    file.write_text(f"# {'x' * 1000}\n" * 4000 + "allow all\n")
    before = bytes_read(broker)
    ok(broker, "PUT", "/configs", {"authorization.sources": [{"type": "file", "path": file.name}]})
    loaded = bytes_read(broker)
    assert loaded - before >= file.stat().st_size
    ok(broker, "POST", "/rules", {"id": "r", "sql": 'SELECT * FROM "t"'})
    assert bytes_read(broker) - loaded < file.stat().st_size
