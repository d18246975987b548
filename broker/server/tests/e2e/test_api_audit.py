"""The audit log: what it records, its copies in a cluster, and archiving it with a rule."""

import json
import urllib.error
from http.client import HTTPConnection

import pytest

from bridges import call, ok
from broker import HOST, until
from replicated import form, lose

pytestmark = [pytest.mark.skein, pytest.mark.management]

PASSWORD = "correct horse"
MESSAGE = {"topic": "lock/commands", "payload": "open sesame"}


def entries(broker, query):
    return ok(broker, "GET", f"/audit?{query}")["data"]


def recorded(broker, kind, count):
    """The caller, request, subjects and status of the entries of a kind, the oldest first."""
    until(lambda: len(entries(broker, f"kind={kind}")) == count, f"{count} entries of the kind {kind}", 30)
    rows = reversed(entries(broker, f"kind={kind}"))
    return [(it["source"], it["http_request"][7:], it.get("names"), it["http_status_code"]) for it in rows]


@pytest.mark.core
@pytest.mark.config({"authentication": [{"backend": "built_in_database"}]})
def test_logins_messages_and_exports_are_recorded_without_their_contents(broker):
    ok(broker, "POST", "/users", {"username": "ada", "password": PASSWORD})
    for username, password in [("ada", PASSWORD), ("ada", "wrong"), (PASSWORD, "ada")]:
        call(broker, "POST", "/login", {"username": username, "password": password})
    expected = [("ada", "/login", None, 200), ("ada", "/login", None, 401), ("", "/login", None, 401)]
    assert recorded(broker, "login", 3) == expected

    ok(broker, "POST", "/publish/bulk", [MESSAGE, MESSAGE | {"topic": "news"}])
    assert recorded(broker, "publish", 1) == [("local", "/publish/bulk", ["lock/commands", "news"], 200)]
    call(broker, "POST", "/request", MESSAGE)
    assert recorded(broker, "command", 1) == [("local", "/request", ["lock/commands"], 404)]

    assert broker.cli("users", "export").returncode == broker.cli("config", "export").returncode == 0
    paths = [path for _, path, _, _ in recorded(broker, "export", 2)]
    assert "export_users" in paths[0] and "export" in paths[1]

    everything = broker.get("/api/v5/audit")
    assert PASSWORD not in everything and "sesame" not in everything
    lines = broker.cli("audit", "--kind", "login", "--source", "ada").stdout.splitlines()
    assert [line.split()[4] for line in lines[1:]] == ["401", "200"]

    pages = [ok(broker, "GET", f"/audit?limit=3&page={number}") for number in (1, 2, 3)]
    assert [row for page in pages for row in page["data"]] == json.loads(everything)["data"]
    assert [page["meta"]["hasnext"] for page in pages] == [True, True, False]
    assert pages[-1]["meta"]["count"] == 8


def test_a_command_is_recorded_even_if_its_caller_disconnects(broker):
    device = broker.client("lock")
    device.subscribe((MESSAGE["topic"], 1))
    request = broker.request("POST", "/api/v5/request", MESSAGE | {"timeout": "5m"})
    connection = HTTPConnection(HOST, broker.api_port)
    connection.request("POST", request.selector, request.data, dict(request.header_items()))
    device.message()
    connection.close()
    assert recorded(broker, "command", 1) == [("local", "/request", ["lock/commands"], 499)]


def test_a_rule_archives_entries(broker):
    archive = broker.client("archive")
    archive.subscribe(("archive", 1))
    action = {"function": "republish", "args": {"topic": "archive", "payload": "${details}"}}
    sql = """SELECT details FROM "$events/sys/audit" WHERE details.kind = 'publish'"""
    ok(broker, "POST", "/rules", {"id": "r", "sql": sql, "actions": [action]})
    ok(broker, "POST", "/publish", MESSAGE)
    assert [json.loads(archive.message().payload)] == entries(broker, "kind=publish")


@pytest.mark.cluster
def test_in_a_cluster_every_node_has_the_entries_of_a_lost_one(start, tmp_path, idle):
    first, absent, lost = nodes = form(start, tmp_path, idle)
    forged = {"origin": "ab" * 16, "log": "changes", "after": 0, "lines": []}
    for query in ("", "?node=n1"):
        with pytest.raises(urllib.error.HTTPError, match="404"):
            first.ask("POST", f"/api/v5/audit/copies{query}", forged)
    ok(lost, "POST", "/publish", MESSAGE)
    for node in nodes:
        assert recorded(node, "publish", 1) == [("local", "/publish", ["lock/commands"], 200)]
    assert entries(first, "kind=publish&node=n0") == []

    assert absent.terminate() == 0
    ok(lost, "POST", "/banned", {"as": "clientid", "who": "thief"})

    def bans(node):
        return [(it["node"], it["names"]) for it in entries(node, "http_request=/banned")]

    until(lambda: bans(first), "the entry is copied")
    lose(lost)
    absent.start()
    until(lambda: bans(absent), "the entry is passed on", 30)
    assert bans(absent) == bans(first) == [("n2", ["clientid:thief"])]
