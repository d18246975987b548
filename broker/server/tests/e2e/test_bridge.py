"""A real Mosquitto bridges to the broker with its default settings."""

import subprocess

import pytest

import unpacked
import wire
from broker import HOST, free_port, until
from raw import RawClient

pytestmark = [pytest.mark.skein, pytest.mark.integration]


@pytest.fixture(params=["default", "mqttv31", "mqttv50"])
def edge(request, broker, tmp_path):
    """A client of a Mosquitto whose bridge carries `site/#` both ways."""
    program = unpacked.program("mosquitto")
    port = free_port()
    lines = [f"listener {port} {HOST}", "allow_anonymous true"]
    lines += ["connection up", f"address {HOST}:{broker.port}", "topic site/# both 1"]
    if request.param != "default":
        lines.append(f"bridge_protocol_version {request.param}")
    config = tmp_path / "edge.conf"
    config.write_text("\n".join(lines) + "\n")
    process = subprocess.Popen([program, "-c", config], stderr=subprocess.DEVNULL)
    try:
        until(lambda: broker.counter("subscriptions.count") == 1, "the bridge subscribes")
        with RawClient((HOST, port)) as client:
            client.connect("edge-client")
            yield client
    finally:
        process.kill()
        process.wait()


def test_messages_cross_once_in_each_direction(broker, edge):
    near = broker.client("near")
    for client in (near, edge):
        client.subscribe("site/#")
    for sender, payload in ((edge, b"up"), (near, b"down"), (edge, b"end")):
        sender.send(wire.publish("site/door", payload))
        # An echo would arrive before the next message.
        assert [client.message().payload for client in (near, edge)] == [payload] * 2


def test_retain_crosses_the_bridge(broker, edge):
    edge.subscribe("site/state")
    broker.client("near").publish("site/state", "on", 1, retain=True)
    edge.message()
    edge.subscribe("site/+")
    message = edge.message()
    assert (message.payload, message.retain) == (b"on", True)
