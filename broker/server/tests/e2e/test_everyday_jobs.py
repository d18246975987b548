"""Searches in lists, ignored parameters, refused uploads, and commands outside the broker's directory."""

import subprocess

import pytest

from bridges import ok
from broker import binary, until
from test_api import api
from test_demo import new_key

pytestmark = [pytest.mark.skein, pytest.mark.management]
AUTHENTICATOR = "/authentication/password_based:built_in_database"
RULES = "/authorization/sources/built_in_database/rules"


@pytest.mark.config(
    {"authentication": [{"backend": "built_in_database", "password_hash_algorithm": {"name": "sha256"}}]}
)
def test_a_search_of_users_is_counted_and_paged(broker):
    names = [f"u{number:04}" for number in range(2100)]
    users = [{"user_id": name, "password": "x", "is_superuser": name == "u2077"} for name in names]
    ok(broker, "POST", f"{AUTHENTICATOR}/import_users", users)

    def search(query):
        page = ok(broker, "GET", f"{AUTHENTICATOR}/users?limit=25&{query}")
        return [it["user_id"] for it in page["data"]], page["meta"]

    wanted = [name for name in names if "77" in name]
    found, meta = search("like_user_id=77")
    assert (found, meta["count"]) == (wanted[:25], len(wanted))
    for position in ("page=2", f"cursor={meta['cursor']}"):
        assert search(f"like_user_id=77&{position}")[0] == wanted[25:]
    assert search("is_superuser=true")[0] == ["u2077"]
    assert search("is_superuser=false&like_user_id=2077")[0] == []


def test_acl_rules_are_filtered_and_an_ignored_parameter_is_logged(broker):
    broker.expect_log("api_parameters_ignored.*like_topic")
    ok(broker, "POST", "/authorization/sources", {"type": "built_in_database"})
    rules = [{"permission": "allow", "action": "all", "topic": "t"}]
    for kind, field in (("users", "username"), ("clients", "clientid")):
        ok(broker, "POST", f"{RULES}/{kind}", [{field: name, "rules": rules} for name in ("alice", "bob")])
        assert [it[field] for it in ok(broker, "GET", f"{RULES}/{kind}?like_{field}=li")["data"]] == ["alice"]
    assert api(broker, "GET", f"{RULES}/users?like_clientid=li")[0] == 400
    ok(broker, "GET", f"{RULES}/users?like_topic=t")
    until(lambda: "like_topic" in broker.log(), "the parameter is logged")


def test_a_refused_upload_leaves_no_file(broker):
    existing = ok(broker, "POST", "/data/export")["filename"]
    for name, key, code in [
        ("damaged.skein", None, "BAD_REQUEST"),
        ("..%2Foutside", None, "BAD_REQUEST"),
        (existing, None, "ALREADY_EXISTS"),
        ("scoped.skein", new_key(broker, "scoped", scopes=["system"]), "API_KEY_NOT_ALLOW"),
    ]:
        assert api(broker, "POST", f"/data/files?filename={name}", "not an archive", key)[1]["code"] == code
    assert [it.name for it in (broker.folder / "data/archives").iterdir()] == [existing]


@pytest.mark.config({"node.data_dir": "data"})
def test_a_command_finds_the_broker_from_another_directory_or_says_how(broker, tmp_path):
    def clients(config):
        command = [binary(), "clients", "list", "--config", config]
        return subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, timeout=20, check=False)

    broker.client("meter")
    assert "meter" in clients(broker.config_file()).stdout
    copy = tmp_path / "copy.conf"
    copy.write_text(broker.config_file().read_text())
    assert "set SKEIN__NODE__DATA_DIR" in clients(copy).stderr
