"""The MQTT action and source, against Mosquitto and against a second Skein."""

import json

import pytest

import transports
import wire
from bridges import action, await_metrics, await_status, call, connector, ok, republish, rule, source
from broker import HOST, free_port
from databases import SECRET, Server
from raw import RawClient

pytestmark = pytest.mark.skein

ACTION, SOURCE = "/actions/mqtt:a", "/sources/mqtt:s"
LOGIN = {"username": "skein", "password": SECRET}


class Mosquitto(Server):
    kind = "mosquitto"

    def prepare(self):
        self.clients = []
        self.run("mosquitto_passwd", "-b", "-c", "passwords", "skein", SECRET)
        lines = ["password_file passwords", f"listener {self.port} {HOST}", f"listener {self.tls_port} {HOST}"]
        self.write("mosquitto.conf", "\n".join([*lines, "certfile server.pem", "keyfile server.key", ""]))

    def command(self):
        return ["mosquitto", "-c", "mosquitto.conf"]

    def client(self):
        client = RawClient((HOST, self.port))
        self.clients.append(client)
        client.connect(user="skein", password=SECRET)
        return client


@pytest.fixture
def mosquitto():
    server = Mosquitto()
    yield server
    for client in server.clients:
        client.close()
    server.remove()


def trusted():
    return {"ssl": {"cacertfile": str(transports.certificates() / "ca.pem")}}


def bridge(broker, settings):
    """Sends `up/#` to `edge/up/#`, and takes the remote `down/#` to `local/down/#`."""
    connector(broker, "mqtt", {"pool_size": 2} | settings)
    action(broker, "mqtt", {"topic": "edge/${topic}", "payload": "${payload}"})
    rule(broker, 'SELECT * FROM "up/#"', "mqtt:a", name="up")
    source(broker, "mqtt", {"topic": "down/#"})
    rule(broker, 'SELECT * FROM "$bridges/mqtt:s"', republish("local/${topic}"), name="down")


def cross(broker, remote):
    """Messages cross in both directions, in order."""
    await_status(broker, SOURCE)
    local = broker.client("local")
    payloads = [b"%d\xff" % number for number in range(100)] + [b"x" * 100_000]
    remote.subscribe(("edge/up/1", 1))
    local.publish_many(("up/1", payload) for payload in payloads)
    assert remote.payloads(len(payloads)) == payloads
    local.subscribe(("local/down/1", 1))
    remote.publish_many(("down/1", payload) for payload in payloads)
    assert local.payloads(len(payloads)) == payloads
    await_metrics(broker, ACTION, {"success": len(payloads), "failed": 0})
    await_metrics(broker, SOURCE, {"received": len(payloads)})


@pytest.mark.parametrize(("protocol", "tls"), [("v3", False), ("v4", False), ("v5", True)])
def test_messages_cross_to_and_from_mosquitto(broker, mosquitto, protocol, tls):
    server = f"mqtts://localhost:{mosquitto.tls_port}" if tls else f"{HOST}:{mosquitto.port}"
    bridge(broker, {"server": server, "proto_ver": protocol} | LOGIN | trusted())
    cross(broker, mosquitto.client())


@pytest.mark.parametrize("scheme", ["ws", "wss", "quic"])
def test_messages_cross_to_and_from_another_skein(start, scheme):
    port = free_port()
    broker, remote = start(), start(transports.settings(scheme, port))
    bridge(broker, {"server": f"{scheme}://localhost:{port}", "proto_ver": "v5"} | trusted())
    cross(broker, remote.client("remote"))


def test_properties_and_columns_cross(broker, mosquitto):
    server = f"{HOST}:{mosquitto.port}"
    connector(broker, "mqtt", {"server": server, "proto_ver": "v5"} | LOGIN)
    action(broker, "mqtt", {"topic": "there", "qos": 2, "payload": "${payload}"})
    source(broker, "mqtt", {"topic": "$share/g/there"})
    rule(broker, 'SELECT payload FROM "up"', "mqtt:a", name="up")
    sql = 'SELECT topic, qos, retain, server, payload, pub_props FROM "$bridges/mqtt:s"'
    rule(broker, sql, republish("back", payload=""), name="down")
    await_status(broker, SOURCE)
    client = broker.client("c")
    client.subscribe(("back", 1))
    client.send(wire.publish("up", "x", props=[("user", ("k", "v"))]))
    columns = json.loads(client.message().payload)
    assert columns.pop("pub_props")["User-Property"] == {"k": "v"}
    assert columns == {"topic": "there", "qos": 1, "retain": False, "server": server, "payload": "x"}


def test_a_wrong_password_is_a_status_and_messages_wait_for_the_right_one(broker, mosquitto):
    settings = {"server": f"{HOST}:{mosquitto.port}"} | LOGIN
    wrong = settings | {"password": "wrong"}
    status, refusal = call(broker, "POST", "/connectors_probe", {"type": "mqtt", "name": "c"} | wrong)
    assert status == 400 and "NotAuthorized" in refusal["message"]
    bridge(broker, wrong)
    await_status(broker, ACTION, "disconnected", "NotAuthorized")
    broker.client("c").publish("up/1", "waited", 1)
    remote = mosquitto.client()
    remote.subscribe(("edge/#", 1))
    ok(broker, "PUT", "/connectors/mqtt:c", settings)
    assert remote.message().payload == b"waited"


def test_the_bridge_reconnects_and_subscribes_again(broker, mosquitto):
    bridge(broker, {"server": f"{HOST}:{mosquitto.port}"} | LOGIN)
    await_status(broker, SOURCE)
    mosquitto.stop()
    await_status(broker, SOURCE, "disconnected", "refused")
    mosquitto.start()
    cross(broker, mosquitto.client())


@pytest.mark.parametrize("protocol", ["v4", "v5"])
def test_a_source_with_a_session_receives_what_was_published_while_the_broker_was_down(broker, mosquitto, protocol):
    bridge(broker, {"server": f"{HOST}:{mosquitto.port}", "proto_ver": protocol, "clean_start": False} | LOGIN)
    await_status(broker, SOURCE)
    session = {"clean": False, "props": {"session_expiry": 600}}
    broker.client("device", **session).subscribe(("local/#", 1))
    broker.kill()
    payloads = [b"%d" % number for number in range(50)]
    mosquitto.client().publish_many(("down/1", payload) for payload in payloads)
    broker.start()
    assert broker.client("device", **session).payloads(50) == payloads
