"""Rules that come and go while the broker runs."""

import json

import pytest

import wire
from broker import until
from test_api import api, run

pytestmark = [pytest.mark.skein, pytest.mark.access]
RULES = "/authorization/sources/built_in_database/rules"
NOT_AUTHORIZED = 0x87


@pytest.fixture
def broker(start, tmp_path):
    (tmp_path / "users").write_text("alice:$plain$x\nbob:$plain$x\n")
    sources = [{"type": "built_in_database"}]
    return start({"node.shards": 2, "authentication": [{"file": str(tmp_path / "users")}], "authorization.sources": sources})


def client(broker, name, user):
    return broker.client(name, user=user, password=b"x")


@pytest.mark.core
def test_rules_hold_as_soon_as_they_are_there(broker):
    alice, bob = client(broker, "a", "alice"), client(broker, "b", "bob")
    assert alice.publish("home", b"", 1).code == NOT_AUTHORIZED
    run(broker, "acl", "add", "allow user alice,bob publish,subscribe home/#", "allow client b publish secret", "deny all publish secret")
    for reader in (alice, bob):
        assert list(reader.subscribe(("home/+", 0), ("secret", 0)).codes) == [0, NOT_AUTHORIZED]
    assert (alice.publish("secret", b"", 1).code, bob.publish("secret", b"", 1).code) == (NOT_AUTHORIZED, 0x10)
    alice.publish("home/1", b"1")
    assert (alice.expect(wire.PUBLISH).payload, bob.expect(wire.PUBLISH).payload) == (b"1", b"1")
    run(broker, "acl", "delete", "user", "bob")
    until(lambda: broker.counter("client.revoked") == 1, "the subscription is denied")
    alice.publish("home/1", b"2")
    assert alice.expect(wire.PUBLISH).payload == b"2"
    bob.quiet()

    # The first denial of a client is told at once.
    assert client(broker, "c", "alice").publish("secret", b"", 1).code == NOT_AUTHORIZED

    def reasons():
        return [row["reason"] for row in api(broker, "GET", "/audit?kind=denial")[1]["data"]]

    until(lambda: "built_in_database: `deny all publish secret`" in reasons(), "the rule is named")

    def names():
        return [name for change in api(broker, "GET", "/audit?kind=change")[1]["data"] for name in change.get("names", [])]

    until(lambda: "deny publish secret" in names(), "the change is recorded")


def test_rules_outlast_the_process_and_go_to_another(broker, start):
    run(broker, "acl", "add", "allow user alice publish qos 0,1 retain false home/#", "allow all subscribe eq #")
    run(broker, "acl", "add", "allow client 'a b' publish x, y".replace("'", '"'))
    expected = [
        'allow client "a b" publish x',
        'allow client "a b" publish y',
        "allow user alice publish qos 0,1 retain false home/#",
        "allow all subscribe eq #",
    ]
    broker.process.kill()
    broker.process.wait()
    broker.start()
    assert run(broker, "acl", "list").splitlines() == expected
    assert client(broker, "c", "alice").publish("x", b"", 1).code == NOT_AUTHORIZED
    assert client(broker, "a b", "alice").publish("x", b"", 1).code != NOT_AUTHORIZED
    other = start({"authorization.sources": [{"type": "built_in_database"}]})
    for form in ((), ("--json",)):
        (broker.folder / "rules").write_text(run(broker, "acl", "list", *form))
        assert run(other, "acl", "import", str(broker.folder / "rules")) == "4 rules: 4 added, 0 removed\n"
        assert run(other, "acl", "list").splitlines() == expected
        run(other, "acl", "delete", "everybody")
        assert run(other, "acl", "list") == ""


def test_all_rules_fit_into_a_file(broker, start):
    rules = [
        'allow client "a, b" publish x',
        'deny user alice from 10.0.0.0/8 listener ~"tcp:.*" publish qos 0,1 retain false home/#',
        "allow user alice publish,subscribe home/#",
        "allow all subscribe eq #",
    ]
    run(broker, "acl", "add", *rules)
    other = start({"authorization.sources": [{"type": "built_in_database"}]})
    file = broker.folder / "rules"
    for form in ("--csv", "--json", None):
        file.write_text(run(broker, "acl", "export", *filter(None, [form])))
        assert run(other, "acl", "import", str(file), "--dry-run") == "4 rules: 4 would be added, 0 would be removed\n"
        assert run(other, "acl", "list") == ""
        assert run(other, "acl", "import", str(file)) == "4 rules: 4 added, 0 removed\n"
        assert run(other, "acl", "import", str(file)) == "4 rules: 0 added, 0 removed\n"
        assert run(other, "acl", "list").splitlines() == rules
        if form != "--json":
            run(other, "acl", "delete", "everybody")
            continue
        # Nobody else's rules change, and these hold at once.
        reader = other.client("r")
        assert reader.subscribe(("news", 0)).codes[0] == NOT_AUTHORIZED
        file.write_text("permission,action,topic\nallow,subscribe,news\n")
        assert run(other, "acl", "import", str(file)) == "1 rules: 1 added, 1 removed\n"
        assert reader.subscribe(("news", 0)).codes[0] == 0
        assert run(other, "acl", "list").splitlines() == [*rules[:3], "allow all subscribe news"]
        run(other, "acl", "delete", "everybody")


def test_a_file_with_a_mistake_changes_nothing(broker):
    file = broker.folder / "rules.csv"
    file.write_text("username,permission,action,topic,qos\nalice,allow,all,a,\nbob,maybe,all,a,\nbob,allow,all,a,7\n")
    ran = broker.cli("acl", "import", str(file), "--config", str(broker.config_file()))
    assert ran.returncode == 1 and "line 3: `permission`" in ran.stderr and "line 4: `qos`" in ran.stderr, ran
    rule = {"topic": "a", "permission": "allow", "action": "all"}
    imported = RULES.replace("/rules", "/import_rules")
    status, problem = api(broker, "POST", imported, [{"username": "alice", "rules": [rule]}, {"username": "bob", "rules": [rule | {"qos": 7}]}])
    assert (status, problem["code"]) == (400, "BAD_REQUEST") and problem["message"].startswith("line 1: `qos`")
    assert run(broker, "acl", "list") == ""
    assert api(broker, "POST", imported, [{"username": "alice", "rules": [rule]}]) == (200, {"total": 1, "added": 1, "removed": 0})
    assert api(broker, "POST", f"{imported}?existing=refuse", [{"username": "alice", "rules": [rule]}])[0] == 409
    assert run(broker, "acl", "list") == "allow user alice publish,subscribe a\n"


def test_programs_change_rules_by_the_names_that_they_know(broker):
    rule = {"topic": "a/${username}", "permission": "allow", "action": "publish", "qos": [0, 1], "retain": "all"}
    alice = {"username": "alice", "rules": [rule]}
    assert api(broker, "POST", f"{RULES}/users", [alice, {"username": "bob", "rules": [rule, rule]}])[0] == 200
    assert api(broker, "POST", f"{RULES}/users", alice)[1]["code"] == "ALREADY_EXISTS"
    assert api(broker, "GET", f"{RULES}/users/alice") == (200, alice)
    page = api(broker, "GET", f"{RULES}/users?limit=1&page=2")[1]
    assert [row["username"] for row in page["data"]] == ["bob"] and page["meta"]["count"] == 2
    assert client(broker, "c", "alice").publish("a/alice", b"", 1).code == 0x10
    assert api(broker, "PUT", f"{RULES}/clients/c%2F1", {"rules": [rule]})[0] == 200
    assert api(broker, "GET", f"{RULES}/clients/c%2F1")[1] == {"clientid": "c/1", "rules": [rule]}
    assert api(broker, "POST", f"{RULES}/all", {"rules": [rule]})[0] == 200
    assert api(broker, "GET", f"{RULES}/all")[1] == {"rules": [rule]}
    assert api(broker, "DELETE", f"{RULES}/users/bob")[0] == 200
    assert api(broker, "DELETE", f"{RULES}/users/bob")[0] == 404
    for body in ({"username": "x", "rules": [rule] * 101}, {"username": "x", "rules": [rule | {"peer": "::1"}]}, {"clientid": "x", "rules": [rule]}):
        assert api(broker, "POST", f"{RULES}/users", body)[1]["code"] == "BAD_REQUEST", json.dumps(body)[:100]
    assert api(broker, "DELETE", RULES)[0] == 200
    assert api(broker, "GET", f"{RULES}/users")[1]["data"] == api(broker, "GET", f"{RULES}/clients")[1]["data"] == []


def test_rules_that_would_hold_for_nobody_are_refused(start):
    broker = start()
    ran = broker.cli("acl", "add", "allow all publish a", "--config", str(broker.config_file()))
    assert ran.returncode == 1 and "type = built_in_database" in ran.stderr


def test_rules_can_be_for_some_clients_only(broker):
    path = f"{RULES}/users/alice"
    rule = {"permission": "allow", "action": "all", "topic": "x"}
    fields = {"clientid_re": "gw-[0-9]+", "username_re": "al.*", "ipaddr": "127.0.0.0/8,::1", "listener_re": "tcp:.*"}
    assert api(broker, "PUT", path, {"rules": [{**rule, **fields}]})[0] in (200, 204)
    for name, code in (("gw-1", 0), ("gw", NOT_AUTHORIZED)):
        assert client(broker, name, "alice").subscribe(("x", 0)).codes[0] == code
    line = 'allow user alice client ~"gw-[0-9]+" from 127.0.0.0/8,::1/128 listener ~"tcp:.*" user ~"al.*" publish,subscribe x'
    assert run(broker, "acl", "list").split("\n")[0] == line
    assert api(broker, "PUT", path, {"rules": [{**rule, "zone_re": "("}]})[0] == 400
