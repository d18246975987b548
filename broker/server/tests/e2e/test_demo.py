"""The demo, and the MQTT client on the API's port."""

import base64
import json

import pytest
import websocket

import wire
from bridges import ok, rule
from broker import HOST, Broker, until
from test_api import api, run
from test_prefilled_forms import save_form

pytestmark = [pytest.mark.skein, pytest.mark.management]
STREAM = {"name": "demo_readings", "topic_filter": "demo/fleet/+/reading"}


def assert_no_demo(broker: Broker) -> None:
    until(lambda: ok(broker, "GET", "/demo") == {"installed": False, "clients": 0}, "the demo is removed")
    for path in ("/clients", "/subscriptions", "/rules", "/streams"):
        until(lambda path=path: not ok(broker, "GET", path)["data"], f"{path} is empty")


@pytest.mark.core
@pytest.mark.config({"node.shards": 2})
def test_the_demo_opens_no_access_and_leaves_nothing(broker):
    watcher = broker.client("watcher")
    watcher.subscribe("demo/fleet/alerts/#", "demo/fleet/fahrenheit")
    save_form(broker, "authenticators", "built_in_database")
    before = ok(broker, "GET", "/configs")
    assert "13 simulated clients" in run(broker, "demo")
    fields = set()
    while fields != {"clientid", "battery", "temperature", "fahrenheit"}:
        fields |= json.loads(watcher.expect(wire.PUBLISH).payload).keys()
    watcher.close()
    assert ok(broker, "GET", "/stream/demo_readings")["stats"]["messages"] >= 12
    stranger = broker.dial()
    stranger.send(wire.connect(wire.V5, "skein-demo-sensor-01", user="skein:demo"))
    assert stranger.expect(wire.CONNACK).code >= 0x80

    run(broker, "demo", "--remove")
    assert_no_demo(broker)
    assert ok(broker, "GET", "/configs") == before
    assert ok(broker, "POST", "/streams", STREAM)["stats"]["messages"] == 0


def test_the_demo_starts_again_after_a_restart(broker):
    run(broker, "demo")
    broker.terminate()
    broker.start()
    assert ok(broker, "GET", "/demo") == {"installed": True, "clients": 0}
    assert ok(broker, "POST", "/demo") == {"installed": True, "clients": 13}


def test_the_demo_leaves_alone_what_has_its_names(broker):
    ok(broker, "POST", "/streams", STREAM)
    rule(broker, 'SELECT * FROM "t"', name="demo_fahrenheit")
    for path in ("/stream/demo_readings", "/rules/demo_fahrenheit"):
        assert path.split("/")[-1] in api(broker, "POST", "/demo")[1]["message"]
        ok(broker, "DELETE", "/demo")
        ok(broker, "GET", path)
        ok(broker, "DELETE", path)


def test_a_rollback_stops_the_demo_and_its_stream_can_be_deleted(broker):
    broker.expect_log("demo_readings")
    run(broker, "demo")
    ok(broker, "POST", "/config/rollback", {"version": 0})
    assert_no_demo(broker)
    for method in ("POST", "DELETE"):
        assert "skein streams delete demo_readings" in api(broker, method, "/demo")[1]["message"]
    run(broker, "streams", "delete", "demo_readings", "--yes")
    run(broker, "demo", "--remove")


@pytest.mark.config({"store.enabled": False})
def test_the_demo_needs_no_store_and_says_what_the_acl_denies(broker):
    broker.expect_log("denied")
    save_form(broker, "sources", "file")
    ran = broker.cli("demo", "--config", str(broker.config_file()))
    assert ran.returncode == 1 and "subscription refused" in ran.stderr
    acl = ok(broker, "GET", "/authorization/sources/file")
    needed = ran.stderr.split("`")[1]
    ok(broker, "PUT", "/authorization/sources/file", {"type": "file", "rules": f"{needed}\n{acl['rules']}"})
    assert "13 simulated clients" in run(broker, "demo")
    run(broker, "demo", "--remove")
    assert_no_demo(broker)


@pytest.mark.config({"tenants.attribute": "tenant", "tenants.isolate": True})
def test_the_demo_says_that_it_cannot_run_among_isolated_tenants(broker):
    status, problem = api(broker, "POST", "/demo")
    assert status == 400 and "tenants.isolate" in problem["message"]
    assert_no_demo(broker)


def new_key(broker: Broker, name: str, **settings: object) -> str:
    made = ok(broker, "POST", "/api_key", {"name": name, "role": "administrator"} | settings)
    return f"{made['api_key']}:{made['api_secret']}"


def open_socket(broker: Broker, key: str, query: str = "") -> websocket.WebSocket:
    return websocket.create_connection(
        f"ws://{HOST}:{broker.api_port}/api/v5/mqtt/client{query}",
        timeout=20,
        header={"Authorization": "Basic " + base64.b64encode(key.encode()).decode()} if key else {},
        subprotocols=["mqtt"],
    )


def refusal(broker: Broker, key: str) -> int:
    with pytest.raises(websocket.WebSocketBadStatusException) as refused:
        open_socket(broker, key)
    return refused.value.status_code


def connack_code(socket: websocket.WebSocket) -> int:
    socket.send_binary(wire.connect(wire.V5, "browser", user="root"))
    return socket.recv_data()[1][3]


def test_the_api_client_is_for_administrators_and_ends_with_their_key(broker):
    save_form(broker, "authenticators", "built_in_database")
    assert refusal(broker, "") == 401
    assert refusal(broker, new_key(broker, "viewer", role="viewer")) == 403
    assert refusal(broker, new_key(broker, "scoped", scopes=["system"])) == 403
    key = new_key(broker, "ops")
    assert api(broker, "GET", "/mqtt/client", key=key)[0] == 400
    device = open_socket(broker, key, "?as_device=true")
    sockets = [open_socket(broker, key) for _ in range(15)]
    assert refusal(broker, key) == 429
    assert connack_code(device) >= 0x80
    assert connack_code(sockets[0]) == 0
    assert ok(broker, "GET", "/clients/browser")["username"].startswith("dashboard:")

    def upgrades() -> set[str]:
        return {
            it["operation_result"] for it in ok(broker, "GET", "/audit")["data"] if it.get("http_status_code") == 101
        }

    assert until(upgrades, "the upgrades are audited") == {"success"}
    ok(broker, "DELETE", "/api_key/ops")
    until(lambda: not ok(broker, "GET", "/clients")["data"], "the client is disconnected")
    for socket in (device, *sockets):
        socket.shutdown()


@pytest.mark.config({"node.shards": 1})
def test_an_api_client_that_stops_reading_holds_up_nobody(broker):
    socket = open_socket(broker, new_key(broker, "ops"))
    assert connack_code(socket) == 0
    ok(broker, "POST", "/clients/browser/subscribe", {"topic": "t", "qos": 0})
    publisher = broker.client("publisher")
    for _ in range(32):
        assert publisher.publish("t", bytes(500_000), 1).code == 0
    socket.shutdown()
    until(lambda: api(broker, "GET", "/clients/browser")[0] == 404, "the client is disconnected")
