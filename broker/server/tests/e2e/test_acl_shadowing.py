"""The API names the ACL rules that an earlier rule overrides."""

import pytest

from bridges import ok

pytestmark = pytest.mark.skein

SHADOWED = "/authorization/shadowed_rules"


def test_a_shadowed_rule_of_a_file_is_named_by_its_line(start, tmp_path):
    file = tmp_path / "acl.conf"
    file.write_text("# Devices\nallow all publish a/#\n\ndeny user eve publish b, a/secret\n")
    broker = start()
    assert ok(broker, "GET", SHADOWED) == []
    ok(broker, "PUT", "/configs", {"authorization.sources": [{"type": "file", "path": str(file)}]})
    rule, by = ({"file": str(file), "line": line} for line in (4, 2))
    assert ok(broker, "GET", SHADOWED) == [{"rule": rule, "topic": "a/secret", "by": by, "still_matches": False}]


@pytest.mark.parametrize("kind", ["all", "users", "clients"])
def test_a_shadowed_rule_of_the_built_in_database_is_named_by_its_position(broker, kind):
    rules = [{"permission": it, "action": "all", "topic": topic} for it, topic in [("allow", "a/#"), ("deny", "a/b")]]
    path = f"/authorization/sources/built_in_database/rules/{kind}"
    method, path = ("POST", path) if kind == "all" else ("PUT", f"{path}/ada")
    ok(broker, method, f"{path}?staged=true", {"rules": rules})
    found = {"rule": {"line": 2}, "topic": "a/b", "by": {"line": 1}, "still_matches": True}
    assert ok(broker, "GET", f"{SHADOWED}?kind={kind}&name=ada") == [found]
    assert ok(broker, "GET", f"{SHADOWED}?kind=users&name=bob") == []
