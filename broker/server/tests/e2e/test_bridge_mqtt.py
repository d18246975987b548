"""The MQTT action and source, against Mosquitto and against a second Skein."""

import json

import pytest

import transports
import wire
from bridges import action, await_metrics, await_status, call, connector, ok, republish, rule, source
from broker import HOST, free_port
from databases import SECRET, Server
from raw import RawClient

pytestmark = [pytest.mark.skein, pytest.mark.integration]

ACTION, SOURCE = "/actions/mqtt:a", "/sources/mqtt:s"
LOGIN = {"username": "skein", "password": SECRET}


class Mosquitto(Server):
    kind = "mosquitto"

    def prepare(self):
        self.clients = []
        self.run("mosquitto_passwd", "-b", "-c", "passwords", "skein", SECRET)
        lines = ["password_file passwords", "message_size_limit 200000"]
        lines += [f"listener {self.port} {HOST}", f"listener {self.tls_port} {HOST}"]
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
    bridge(broker, {"server": server, "proto_ver": protocol} | LOGIN | (trusted() if tls else {}))
    cross(broker, mosquitto.client())


@pytest.mark.core_case("ws")
@pytest.mark.parametrize("scheme", ["ws", "wss", "quic"])
def test_messages_cross_to_and_from_another_skein(start, scheme):
    port = free_port()
    broker, remote = start(), start(transports.settings(scheme, port))
    tls = {} if scheme == "ws" else trusted()
    bridge(broker, {"server": f"{scheme}://localhost:{port}", "proto_ver": "v5"} | tls)
    cross(broker, remote.client("remote"))


@pytest.mark.variant
@pytest.mark.parametrize(("kind", "accepted"), [("ssl", "x-amzn-mqtt-ca"), ("quic", "x-amzn-mqtt-ca"), ("ssl", "*")])
def test_a_bridge_offers_its_alpn_protocol_and_lowers_its_qos(start, kind, accepted):
    port = free_port()
    limits = {f"listeners.{kind}.default.ssl_options.alpn_protocols": [accepted], "mqtt.max_qos_allowed": 1}
    broker, hub = start(), start(transports.settings(kind, port) | limits)
    settings = {"server": f"{kind}://localhost:{port}", "proto_ver": "v5"} | trusted()
    probe = {"type": "mqtt", "name": "c", "alpn_protocols": ["other"]}
    assert call(broker, "POST", "/connectors_probe", probe | settings)[0] == (200 if accepted == "*" else 400)
    connector(broker, "mqtt", settings | {"alpn_protocols": ["x-amzn-mqtt-ca"]})
    action(broker, "mqtt", {"topic": "up", "qos": "${qos}"})
    rule(broker, 'SELECT * FROM "up"', "mqtt:a")
    remote = hub.client("remote")
    remote.subscribe(("up", 1))
    broker.client("device").publish("up", "x", 2)
    assert remote.message().qos == 1


@pytest.mark.variant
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


@pytest.mark.variant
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


def test_a_message_above_the_unannounced_size_limit_fails_alone(broker, mosquitto):
    broker.expect_log("action_failed")
    bridge(broker, {"server": f"{HOST}:{mosquitto.port}", "proto_ver": "v5"} | LOGIN)
    remote = mosquitto.client()
    remote.subscribe(("edge/#", 1))
    broker.client("c").publish_many([("up/1", b"x" * 300_000), ("up/1", b"small")])
    assert remote.message().payload == b"small"
    await_metrics(broker, ACTION, {"success": 1, "failed": 1})


def test_all_properties_cross_in_both_directions(broker, mosquitto):
    bridge(broker, {"server": f"{HOST}:{mosquitto.port}", "proto_ver": "v5"} | LOGIN)
    await_status(broker, SOURCE)
    single = {"payload_format": 1, "content_type": "a/b", "response_topic": "r", "correlation_data": b"\x00\x9f\xff"}
    user = [("user", ("hop", "b")), ("user", ("hop", "a"))]
    local, remote = broker.client("local"), mosquitto.client()
    for sender, topic, receiver in ((local, "up/1", remote), (remote, "down/1", local)):
        receiver.subscribe((f"+/{topic}", 1))
        sender.publish(topic, "ping", 1, props=[*single.items(), ("message_expiry", 600), *user])
        props = receiver.message().props
        assert [it for it in props if it[0] == "user"] == user
        others = {name: value for name, value in props if name != "user"}
        assert 0 < others.pop("message_expiry") <= 600
        assert others == single


@pytest.mark.parametrize(
    "settings",
    [{"proto_ver": "v5"}, {"bridge_mode": True}, {"proto_ver": "v5", "clientid": "site", "clean_start": False}],
)
def test_both_directions_share_topics_without_an_echo(broker, mosquitto, settings):
    connector(broker, "mqtt", {"server": f"{HOST}:{mosquitto.port}"} | LOGIN | settings)
    action(broker, "mqtt", {"topic": "${topic}", "payload": "${payload}"})
    source(broker, "mqtt", {"topic": "t/#", "no_local": True})
    rule(broker, 'SELECT * FROM "t/#"', "mqtt:a", name="up")
    rule(broker, 'SELECT * FROM "$bridges/mqtt:s"', republish("${topic}", direct_dispatch=True), name="down")
    await_status(broker, SOURCE)
    local, remote = broker.client("local"), mosquitto.client()
    for client in (local, remote):
        client.subscribe(("t/#", 1))
    # An echo would arrive before the next message in its direction.
    for number in range(8):
        for sender in (broker.client(f"near{number}"), mosquitto.client()):
            sender.publish("t/1", payload := b"%d %d" % (number, id(sender)), 1)
            assert (local.message().payload, remote.message().payload) == (payload, payload)
    await_metrics(broker, SOURCE, {"received": 8})


def test_one_exact_client_id_has_a_will_and_a_session_for_both_directions(broker, mosquitto):
    remote = mosquitto.client()
    remote.subscribe(("state", 1))
    will = {"topic": "state", "payload": "offline", "online_payload": "online", "qos": 1}
    settings = {"server": f"{HOST}:{mosquitto.port}", "will": will} | LOGIN
    ok(broker, "POST", "/connectors_probe", {"type": "mqtt", "name": "c"} | settings)
    bridge(broker, settings | {"clientid": "plant-7", "clean_start": False})
    assert remote.message().payload == b"online"
    cross(broker, mosquitto.client())
    session = {"clean": False, "props": {"session_expiry": 600}}
    broker.client("device", **session).subscribe(("local/down/2", 1))
    broker.kill()
    assert remote.message().payload == b"offline"
    payloads = [b"%d" % number for number in range(50)]
    mosquitto.client().publish_many(("down/2", payload) for payload in payloads)
    broker.start()
    assert broker.client("device", **session).payloads(50) == payloads
    assert remote.message().payload == b"online"

    # Taking over this ID ends the bridge's connection.
    with RawClient((HOST, mosquitto.port)) as other:
        other.connect("plant-7", user="skein", password=SECRET)
        assert remote.message().payload == b"offline"
