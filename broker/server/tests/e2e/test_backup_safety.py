"""A restore never weakens access, and a restored copy stays away from the original's systems until it is confirmed."""

import json
import shutil

import pytest

import wire
from backends import Http
from bridges import action, alarms, await_status, call, connector, ok, rule, source
from broker import HOST, free_port, until
from replicated import PEER_WARNINGS, connected, form, start_all, status, wait_until_settled
from restores import AUTHENTICATOR, archive, confirm, restore

pytestmark = [pytest.mark.skein, pytest.mark.storage]

SOURCE = "/authorization/sources/built_in_database"
ACCESS = {
    "authentication": [{"backend": "built_in_database"}],
    "authorization.sources": [{"type": "built_in_database"}],
}


@pytest.fixture
def office():
    server = Http(lambda _: 200)
    yield server
    server.stop()


def skein(broker, *words):
    ran = broker.cli(*words, "--config", str(broker.config_file()))
    assert ran.returncode == 0, ran
    return ran.stdout


def admits(broker, user, password):
    with broker.dial() as client:
        client.send(wire.connect(client.version, user=user, password=password))
        return client.expect(wire.CONNACK).code == 0


def access(broker):
    """The API keys, administrators and bans, and the MQTT logins that work."""
    logins = [(user, password) for user in ("changed", "deleted") for password in (b"old", b"new")]
    return (
        [it["name"] for it in ok(broker, "GET", "/api_key") if it["name"] == "leaked"],
        [it["username"] for it in ok(broker, "GET", "/users")],
        [it["who"] for it in ok(broker, "GET", "/banned")["data"]],
        [it for it in logins if admits(broker, *it)],
    )


@pytest.mark.config(ACCESS)
def test_a_restore_revives_no_account_unless_it_is_asked_to(broker):
    broker.expect_log("settings_replaced")
    ok(broker, "POST", "/api_key", {"name": "leaked"})
    ok(broker, "POST", "/banned", {"as": "clientid", "who": "pardoned"})
    for name in ("former", "present"):
        ok(broker, "POST", "/users", {"username": name, "password": "old password"})
    for name in ("changed", "deleted"):
        ok(broker, "POST", f"{AUTHENTICATOR}/users", {"user_id": name, "password": "old"})
    before, file = access(broker), archive(broker)
    for path in ("/api_key/leaked", "/banned/clientid/pardoned", "/users/former", f"{AUTHENTICATOR}/users/deleted"):
        ok(broker, "DELETE", path)
    ok(broker, "PUT", f"{AUTHENTICATOR}/users/changed", {"password": "new"})
    revoked = ([], ["present"], [], [("changed", b"new")])
    plan = ok(broker, "POST", "/data/import", {"filename": file.name, "dry_run": True})
    assert "api.keys.leaked" in plan["settings_kept"] and not plan["unconfirmed_copy"]
    assert plan["settings_still_deleted"] == ["api.keys.leaked", "dashboard.users.former"]
    assert plan["users"] == {"restored": 0, "still_deleted": 1, "kept": 1}
    assert plan["bans"]["still_deleted"] == 1 and "--include-access" in plan["message"]
    restore(broker, file.name)
    assert access(broker) == revoked
    # A deletion is still known after a restore.
    assert broker.terminate() == 0
    skein(broker, "data", "import", "--data-dir", "data", "--from", str(file), "--reason", "mistake")
    assert access(broker.start()) == revoked
    restore(broker, file.name, "--include-access")
    assert access(broker) == before
    assert call(broker, "POST", "/data/confirm")[0] == 404


@pytest.mark.config(ACCESS)
def test_a_deleted_authenticator_and_acl_source_return(broker):
    broker.expect_log("settings_replaced|config_overridden")
    ok(broker, "POST", f"{AUTHENTICATOR}/users", {"user_id": "u", "password": "p"})
    file = archive(broker)
    skein(broker, "config", "set", "authentication", "[]", "--yes")
    skein(broker, "config", "set", "authorization.sources", "[]", "--yes")
    assert "settings restored: authentication, authorization.sources" in restore(broker, file.name)
    assert not admits(broker, None, None)
    assert broker.client("c", user="u", password=b"p").subscribe(("a", 1)).codes == [0x87]


def forward_wills(broker, office):
    connector(broker, "http", {"url": office.url()})
    action(broker, "http", {"path": "/status"})
    rule(broker, 'SELECT payload FROM "status"', "http:a")


def payloads(office):
    return [fields["payload"] for path, _, fields in office.asked if path == "/status"]


def test_a_copy_reaches_no_outside_system_until_it_is_confirmed(start, idle, office):
    real, remote = start(), start()
    forward_wills(real, office)
    ok(real, "POST", "/alarms/webhooks", {"name": "chat", "url": office.url("/chat")})
    connector(real, "mqtt", {"server": f"{HOST}:{remote.port}"})
    source(real, "mqtt", {"topic": "orders"})
    await_status(real, "/sources/mqtt:s")
    real.client("meter", will=wire.Will("status", b"offline", 1), clean=False, props={"session_expiry": 300})
    file = archive(real)
    real.kill()
    real.process = None
    office.asked.clear()
    connections = remote.counter("client.connected")

    words = ("data", "import", "--data-dir", "data", "--from", str(file))
    plan = json.loads(skein(idle, *words, "--dry-run", "--json"))
    assert plan["outside_systems"] == ["connector http:c", "connector mqtt:c", "webhook chat"]
    assert plan["unconfirmed_copy"] and not (idle.folder / "data").exists()
    assert "skein data confirm" in skein(idle, *words)
    copy = idle.start()
    assert copy.client("p").publish("status", "meanwhile", 1).code < 0x80
    copy.kill()
    copy.start()
    until(lambda: "copy_unconfirmed" in alarms(copy), "an alarm is raised", 30, 0.1)
    assert "unconfirmed copy" in skein(copy, "status")
    await_status(copy, "/connectors/mqtt:c", "disconnected", "unconfirmed copy")
    assert "unconfirmed copy" in str(call(copy, "POST", "/alarms/webhooks/chat/test"))
    assert not office.asked and remote.counter("client.connected") == connections

    copy.expect_log("bridge_down")
    confirm([copy])
    until(lambda: set(payloads(office)) == {"offline", "meanwhile"}, "what has waited is sent", 30, 0.1)
    await_status(copy, "/sources/mqtt:s")
    assert "unconfirmed" not in skein(copy, "status")


@pytest.mark.cluster
def test_copies_form_a_cluster_of_their_own_and_one_command_confirms_them(start, tmp_path, idle, office):
    nodes = form(start, tmp_path, idle, shards=(1, 1, 1))
    forward_wills(nodes[0], office)
    files = [shutil.move(archive(node), node.folder) for node in nodes]
    # A drill with the key and the seeds of the running cluster.
    skein(idle, "data", "import", "--data-dir", "data", "--from", files[0])
    idle.settings |= {key: nodes[0].settings[key] for key in ("cluster.key_file", "cluster.seeds")}
    idle.settings |= {"node.name": "drill", "cluster.bind": f"{HOST}:{free_port()}"}
    idle.expect_log(PEER_WARNINGS)
    drill = idle.start(ready=False)
    refused = drill.cli("cluster", "join", nodes[0].settings["cluster.bind"], "--config", str(drill.config_file()))
    assert "`skein (copy)`" in refused.stderr
    assert status(drill)["nodes"] == [] and len(status(nodes[0])["nodes"]) == 2
    drill.stop()

    for node in nodes:
        node.kill()
    for node, file in zip(nodes, files, strict=True):
        shutil.rmtree(node.folder / "data")
        skein(node, "data", "import", "--data-dir", "data", "--from", file)
        node.expect_log("bridge_down")
    start_all(nodes)
    wait_until_settled(nodes)
    for node in nodes:
        assert node.client("p").publish("status", node.settings["node.name"], 1).code < 0x80
        await_status(node, "/connectors/http:c", "disconnected")
    assert not office.asked
    confirm(nodes)
    until(lambda: set(payloads(office)) == {"n0", "n1", "n2"}, "what has waited is sent", 60, 0.1)
    until(lambda: all(connected(node) == 2 for node in nodes), "the cluster is whole", 60, 0.2)
