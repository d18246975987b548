"""The MQTT-SN gateway, with the client `mqtt-sn-12`."""

import socket

import pytest
from mqttsn12.client.MqttSnClient import MqttSnClient, MqttSnListener
from mqttsn12.client.MqttSnClientException import MqttSnClientException

from bridges import ok
from broker import DEADLINE, HOST, until
from datagrams import acl, gateway, on_first_node
from test_cluster import form, reach

pytestmark = [pytest.mark.skein, pytest.mark.transports]
PREDEFINED = {"predefined": [{"id": 1, "topic": "fixed/1"}, {"id": 2, "topic": "secret"}]}


class Device(MqttSnClient, MqttSnListener):
    """Collects what arrives."""

    def __init__(self, port, client_id):
        super().__init__()
        self.arrived = []
        self.client_id = client_id
        self.open(HOST, port)

    def message_arrived(self, msg):
        self.arrived.append((msg.topic_name, bytes(msg.payload)))

    def message(self):
        until(lambda: self.polling() or self.arrived, "a message arrives")
        return self.arrived.pop(0)


@pytest.fixture
def device():
    made = []

    def one(port, client_id="sensor"):
        made.append(Device(port, client_id))
        return made[-1]

    yield one
    for each in made:
        each.close()


@pytest.mark.core_case("2")
@pytest.mark.parametrize("shards", [1, 2])
def test_to_and_from_an_mqtt_client(start, device, shards):
    settings, port = gateway("mqttsn", PREDEFINED)
    peer = start(settings | {"node.shards": shards}).client("peer")
    peer.subscribe(("up/#", 2), ("fixed/1", 2), ("ab", 2))
    for name in ("a", "b", "c", "d"):
        sensor = device(port, name)
        sensor.send_search_gateway(0)
        sensor.send_connect()
        sensor.send_subscribe(f"down/{name}/#", 1, sensor)
        peer.publish(f"down/{name}/long", b"y" * 2000, 0)
        assert sensor.message() == (f"down/{name}/long", b"y" * 2000)
        peer.publish(f"down/{name}/short", b"z", 1)
        assert sensor.message() == (f"down/{name}/short", b"z")
        for qos in (0, 1, 2):
            sensor.send_publish("up/x", b"x" * 300, qos)
            message = peer.message()
            assert (message.topic, message.qos, message.payload) == ("up/x", qos, b"x" * 300)
        sensor.send_publish("ab", b"short", 1)
        sensor.send_publish_predefined(1, b"predefined", 1)
        assert peer.payloads(2) == [b"short", b"predefined"]
        sensor.send_disconnect()


def test_an_unproven_address_is_probed_before_a_large_delivery(start, device):
    settings, port = gateway("mqttsn")
    peer = start(settings).client("peer")
    peer.publish("big", b"x" * 1000, 1, retain=True)
    sensor = device(port)
    sensor.send_connect()
    sensor.send_subscribe("big", 0, sensor)
    assert sensor.message() == ("big", b"x" * 1000)
    assert "$" in sensor.topic_map.values()


def test_access_control_applies_to_qos_minus_one(start, device, tmp_path):
    settings, port = gateway("mqttsn", PREDEFINED)
    peer = start(settings | acl(tmp_path, "deny all publish secret\nallow all\n")).client("peer")
    peer.subscribe(("secret", 0), ("fixed/1", 0))
    sensor = device(port)
    sensor.send_publish_predefined(2, b"denied", -1)
    sensor.send_publish_predefined(1, b"allowed", -1)
    assert peer.payloads(1) == [b"allowed"]
    sensor.send_connect()
    with pytest.raises(MqttSnClientException, match="not supported"):
        sensor.send_publish_predefined(2, b"denied", 1)
    peer.quiet()


@pytest.mark.parametrize("updated", [False, True])
def test_the_will_of_a_silent_client(start, device, updated):
    settings, port = gateway("mqttsn")
    peer = start(settings).client("peer")
    peer.subscribe(("will", 1))
    sensor = device(port)
    sensor.keep_alive, sensor.will_topic, sensor.will_message, sensor.will_qos = 2, "will", "first", 1
    sensor.send_connect()
    if updated:
        sensor.send_will_message_update("second")
    message = peer.message()
    assert (message.qos, message.payload) == (1, b"second" if updated else b"first")
    peer.quiet()


def test_a_sleeping_client_wakes_at_another_port(start, device):
    settings, port = gateway("mqttsn")
    broker = start(settings | {"node.shards": 2})
    peer = broker.client("peer")
    sensor = device(port)
    sensor.send_connect()
    sensor.send_subscribe("down", 1, sensor)
    sensor.send_disconnect(600)
    peer.publish_many([("down", str(number)) for number in range(40)])

    def waiting():
        client = ok(broker, "GET", "/clients/sensor")
        return client["inflight_cnt"] + client["mqueue_len"]

    until(lambda: waiting() == 40, "the sensor's shard has all messages")
    with socket.socket(type=socket.SOCK_DGRAM) as awake:
        awake.settimeout(DEADLINE)
        awake.connect((HOST, port))
        awake.send(b"\x08\x16sensor")
        payloads = []
        while (packet := awake.recv(100)) != b"\x02\x17":
            assert packet[1] == 0x0C
            payloads.append(packet[7:])
            awake.send(b"\x07\x0d" + packet[3:7] + b"\x00")
    assert payloads == [str(number).encode() for number in range(40)]


def test_a_session_that_is_not_clean_keeps_its_messages(start, device):
    settings, port = gateway("mqttsn")
    peer = start(settings).client("peer")
    first, second = device(port), device(port)
    first.clean_session = second.clean_session = False
    first.send_connect()
    first.send_subscribe("down", 1, first)
    first.send_disconnect()
    peer.publish("down", "kept", 1)
    second.add_mqtt_sn_callback("down", second)
    second.send_connect()
    assert second.message() == ("down", b"kept")


def test_a_raised_expiry_extends_an_offline_session_up_to_the_limit(start, device):
    key = "gateway.mqttsn.session_expiry_interval"
    settings, port = gateway("mqttsn")
    broker, sensor = start(settings | {key: "2h"}), device(port)
    sensor.clean_session = False
    sensor.send_connect()
    sensor.send_disconnect()
    assert broker.terminate() == 0
    del broker.settings[key]
    assert ok(broker.start(), "GET", "/clients/sensor")["expiry_interval"] == 14 * 86400
    for change, hours in [({key: "1h"}, 2), ({key: "30h"}, 30), ({"mqtt.max_session_expiry_interval": "20h"}, 20)]:
        ok(broker, "PUT", "/configs", change)
        assert ok(broker, "GET", "/clients/sensor")["expiry_interval"] == hours * 3600


def test_a_datagram_right_behind_a_change_of_port_arrives(start, device):
    settings, port = gateway("mqttsn")
    peer = start(settings | {"node.shards": 2}).client("peer")
    peer.subscribe("up")
    device(port).send_connect()
    # About half of the ports belong to the other shard.
    for number in range(32):
        with socket.socket(type=socket.SOCK_DGRAM) as moved:
            moved.connect((HOST, port))
            moved.send(b"\x08\x16sensor")
            moved.send(b"\x08\x0c\x02up\0\0" + bytes([number]))
            assert peer.message().payload == bytes([number])


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_across_a_cluster(start, device, tmp_path, idle):
    settings, port = gateway("mqttsn")
    nodes = form(on_first_node(start, settings), tmp_path, idle)
    peer = nodes[1].client("peer")
    peer.subscribe(("up/x", 1))
    reach(nodes[0].client("probe"), peer, "up/x")
    sensor = device(port)
    sensor.send_connect()
    sensor.send_publish("up/x", b"up", 1)
    assert peer.payloads(1) == [b"up"]
    sensor.send_subscribe("down", 1, sensor)
    peer.publish("down", "down", 1, retain=True)
    assert sensor.message() == ("down", b"down")
