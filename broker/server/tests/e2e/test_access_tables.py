"""Built-in ACL rules that are read from disk at CONNECT, and more bans than fit on a page."""

import json

import pytest
import scramp

import replicated
import test_scram
from bridges import ok
from broker import until
from datagrams import gateway
from replicated import PERSISTENT
from test_access import NOT_AUTHORIZED, Files
from test_api import api
from test_gateway_mqtt_sn import PREDEFINED, Device
from test_tenant_isolation import of, recipe
from wire import AUTH, Will

pytestmark = [pytest.mark.skein, pytest.mark.access]
ACL = "/authorization/sources/built_in_database"
# Only deny rules are used, so a client that lacks its rules is allowed too much.
SETTINGS = {"authorization.sources": [{"type": "built_in_database"}], "authorization.no_match": "allow"}
BANNED = 0x8A


def denying(*topics):
    return {"rules": [{"topic": topic, "permission": "deny", "action": "all"} for topic in topics]}


def deny(broker, owner, *topics):
    ok(broker, "PUT", f"{ACL}/rules/{owner}", denying(*topics))


def heavy(count):
    """Rules that each weigh as much as a thousand typical ones."""
    return [{"clientid": f"heavy-{n}"} | denying("eq " + "/" * 6055) for n in range(count)]


def evict(broker):
    """Changes more than may be unapplied, so that the shards have applied and dropped all earlier changes."""
    ok(broker, "POST", f"{ACL}/import_rules", heavy(150))


def denied(client, *topics):
    return [topic for topic in topics if client.publish(topic, b"", 1).code == NOT_AUTHORIZED]


@pytest.mark.parametrize("shards", [1, 2])
def test_rules_hold_after_they_have_left_the_snapshot(start, tmp_path, shards):
    files = Files(start, tmp_path, **SETTINGS, **{"node.shards": shards})
    broker, early = files.broker, files.client("alice", "c")
    early.subscribe("a", "b", "kept")
    deny(broker, "clients/c", "a")
    deny(broker, "users/alice", "b")
    assert denied(early, "a", "b", "x") == ["a", "b"]
    evict(broker)
    assert broker.counter("client.revoked") == 2
    early.unsubscribe("a", "b")
    late = files.client("alice")
    assert (denied(early, "a", "b"), denied(late, "a", "b")) == (["a", "b"], ["b"])
    ok(broker, "DELETE", f"{ACL}/rules/users/alice")
    evict(broker)
    assert (denied(early, "a", "b"), denied(late, "a", "b")) == (["a"], [])

    broker.stop()
    broker.start()
    assert ok(broker, "POST", "/authorization/check?clientid=c&action=publish&topic=a")["result"] == "deny"
    assert ok(broker, "GET", f"{ACL}/rules/clients?limit=1")["meta"]["count"] == 151
    client = files.client("bob", "c")
    assert denied(client, "a", "b") == ["a"]
    ok(broker, "DELETE", f"{ACL}/rules")
    assert denied(client, "a", "b") == []


@pytest.mark.config(SETTINGS)
def test_rules_apply_to_stored_sessions_and_wills(broker):
    watcher = broker.client("watcher")
    watcher.subscribe("will")
    sleeper = broker.client("sleeper", **PERSISTENT)
    sleeper.subscribe(("a", 1), ("b", 1))
    sleeper.disconnect()
    broker.client("gone", will=Will("will", props={"will_delay": 600}), **PERSISTENT).close()
    for name in ("sleeper", "gone"):
        until(lambda name=name: not ok(broker, "GET", f"/clients/{name}")["connected"], "the client is offline")
        deny(broker, f"clients/{name}", "a", "will")
    evict(broker)
    broker.dial().connect("gone", code=NOT_AUTHORIZED, will=Will("will"))
    # A clean start publishes a pending will before the client's first message.
    broker.client("gone").publish("b", b"allowed", 1)
    watcher.publish("a", b"denied", 1)
    watcher.quiet()
    sleeper = broker.client("sleeper", **PERSISTENT)
    assert sleeper.payloads(1) == [b"allowed"]
    sleeper.quiet()


@pytest.mark.config(SETTINGS | {"authorization.filter_subscriptions": "exceptions"})
def test_an_offline_session_is_filtered_by_its_current_rules_even_with_a_ban(broker):
    ok(broker, "POST", "/banned", {"as": "clientid", "who": "someone"})
    deny(broker, "clients/reader", "t/a")
    reader = broker.client("reader", **PERSISTENT)
    assert reader.subscribe(("t/#", 1)).code == 1
    reader.disconnect()
    until(lambda: not ok(broker, "GET", "/clients/reader")["connected"], "the client is offline")
    deny(broker, "clients/reader", "t/b")
    evict(broker)
    for topic in ("t/b", "t/a"):
        broker.client().publish(topic, topic, 1)
    assert broker.client("reader", **PERSISTENT).payloads(1) == [b"t/a"]


def test_rules_outlast_reauthentication(idle):
    broker, method = test_scram.users(idle), "SCRAM-SHA-256"
    broker.stop()
    broker.settings |= SETTINGS
    broker.start()
    deny(broker, "users/256", "a")
    evict(broker)
    client = broker.dial()
    assert test_scram.connect(client, method, "256").code == 0
    scram = scramp.ScramClient([method], "256", test_scram.PASSWORD)
    client.send(test_scram.auth(test_scram.REAUTHENTICATE, method, scram.get_client_first()))
    scram.set_server_first(client.expect(AUTH).get("authentication_data").decode())
    client.send(test_scram.auth(test_scram.CONTINUE, method, scram.get_client_final()))
    assert client.expect(AUTH).code == 0
    assert denied(client, "a", "b") == ["a"]


def test_a_client_of_a_tenant_gets_the_rules_of_its_own_id(start, tmp_path):
    (tmp_path / "users").write_text("acme-1:$plain$x\n")
    broker = start(SETTINGS | {"authentication": [{"file": str(tmp_path / "users")}]}, text=recipe())
    deny(broker, "clients/c", "a")
    evict(broker)
    client = broker.client("c", **of("acme"))
    assert denied(client, "a", "b") == ["a"]
    client.subscribe("b")
    deny(broker, "clients/c", "b")
    evict(broker)
    assert broker.counter("client.revoked") == 1
    assert denied(client, "a", "b") == ["b"]


@pytest.mark.config(SETTINGS)
def test_an_operators_subscription_outlasts_an_import_for_other_clients(broker):
    deny(broker, "clients/c", "a")
    client = broker.client("c")
    evict(broker)
    ok(broker, "POST", "/clients/c/subscribe", {"topic": "a"})
    evict(broker)
    broker.client().publish("a", b"kept", 1)
    assert client.payloads(1) == [b"kept"]


def test_a_gateway_client_gets_its_rules(start):
    settings, port = gateway("mqttsn", PREDEFINED)
    broker = start(SETTINGS | settings)
    deny(broker, "clients/sensor", "secret")
    evict(broker)
    peer = broker.client("peer")
    peer.subscribe("secret", "fixed/1")
    sensor = Device(port, "sensor")
    try:
        sensor.send_publish_predefined(2, b"without a client ID", -1)
        assert peer.payloads(1) == [b"without a client ID"]
        sensor.send_connect()
        sensor.send_publish_predefined(2, b"denied", 0)
        sensor.send_publish_predefined(1, b"allowed", 1)
    finally:
        sensor.close()
    assert peer.payloads(1) == [b"allowed"]
    peer.quiet()


def test_many_bans_are_imported_and_listed_in_pages(broker, tmp_path):
    names = [f"d{n:05}" for n in range(10_050)]
    (tmp_path / "bans.csv").write_text("as,who\n" + "".join(f"clientid,{name}\n" for name in names))
    config, client = ("--config", str(broker.config_file())), broker.client(names[-1])
    assert broker.cli("bans", "import", str(tmp_path / "bans.csv"), *config).stdout == "10050 added\n"
    client.expect_disconnect(0x98)
    broker.dial().connect(names[5000], code=BANNED)
    listed = broker.cli("bans", "list", "--json", *config).stdout
    assert [json.loads(line)["who"] for line in listed.splitlines()] == names
    assert ok(broker, "GET", "/banned")["meta"] == {"page": 1, "limit": 10_000, "hasnext": True, "count": 10_050}
    found = ok(broker, "GET", "/banned?like_who=d1004&limit=8&page=2")
    assert ([it["who"] for it in found["data"]], found["meta"]["count"]) == (names[-2:], 10)
    assert ok(broker, "GET", "/banned?who=d00007")["meta"]["count"] == 1


@pytest.mark.stable_cluster
def test_in_a_cluster(start, tmp_path, idle):
    nodes = replicated.form(start, tmp_path, idle, SETTINGS)
    name = replicated.client_led_by(nodes, nodes[2])
    deny(nodes[1], f"clients/{name}", "a")
    until(lambda: api(nodes[2], "GET", f"{ACL}/rules/clients/{name}")[0] == 200, "the leader has the rule")
    evict(nodes[2])
    proxied = replicated.connect(nodes[0], name)
    assert denied(proxied, "a", "b") == ["a"]
    assert proxied.subscribe(("b", 1)).code == 1
    deny(nodes[1], f"clients/{name}", "b")
    until(lambda: nodes[2].counter("client.revoked") == 1, "the subscription is revoked")
    assert denied(proxied, "a", "b") == ["b"]
    ok(nodes[1], "POST", "/banned", {"as": "clientid", "who": name})
    proxied.expect_disconnect(0x98)
