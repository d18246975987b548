"""Keep alive: silence for one and a half times the agreed time ends a connection; nothing else does."""

import signal
import time

import pytest

import wire


def silence(begin, client, timeout=8):
    """Seconds from `begin`, just before the client's last bytes, until the server ends the connection for silence."""
    client.expect_disconnect(0x8D, timeout)
    return time.monotonic() - begin


def test_silence_ends_the_connection(broker, version, at_most):
    others = [broker.client("none", version, keep_alive=0), broker.client("long", version, keep_alive=60)]
    begin = time.monotonic()
    assert 1.4 <= silence(begin, broker.client("short", version, keep_alive=1)) <= at_most(4)
    for client in others:
        client.quiet()


@pytest.mark.variant
@pytest.mark.parametrize("packet", [wire.PING, wire.publish("a", "x"), wire.ack(wire.PUBACK, 9)], ids=["ping", "publish", "puback"])
def test_any_packet_counts(broker, packet, at_most):
    client = broker.client("c", keep_alive=1)
    begin = time.monotonic()
    while time.monotonic() - begin < 2.5:
        client.send(packet)
        time.sleep(0.2)
    begin = time.monotonic()
    client.send(wire.publish("last", "x", 1, 7))
    while client.recv().kind != wire.PUBACK:
        pass
    assert 1.2 <= silence(begin, client) <= at_most(4)


def test_arriving_bytes_count(broker, at_most):
    """A client cannot ping in the middle of a packet. It is cut off when the bytes stop."""
    client = broker.client("c", keep_alive=1)
    whole = wire.publish("a", "x" * 20, 1, 7)
    for at in range(len(whole)):
        client.send(whole[at : at + 1])
        time.sleep(0.1)
    client.expect(wire.PUBACK)
    begin = time.monotonic()
    client.send(whole[:10])
    assert 1.4 <= silence(begin, client) <= at_most(4)


@pytest.mark.config({"mqtt.idle_timeout": "1s"})
def test_a_stalled_packet_ends_the_connection(broker):
    client = broker.client("c", keep_alive=0)
    client.send(wire.publish("a", "x" * 20)[:10])
    client.expect_disconnect(0x8D)
    assert "(limit: `mqtt.idle_timeout`" in broker.get("/api/v5/clients/c/why")


@pytest.mark.variant
@pytest.mark.skein
def test_sockets_are_read_after_a_pause(broker):
    clients = [broker.client(f"c{number}", keep_alive=3) for number in range(20)]
    broker.process.send_signal(signal.SIGSTOP)
    try:
        time.sleep(5.5)
        for client in clients:
            client.send(wire.PING)
    finally:
        broker.process.send_signal(signal.SIGCONT)
    for client in clients:
        client.expect(wire.PINGRESP)


@pytest.mark.variant
def test_deliveries_do_not_count(broker, at_most):
    """What the client receives does not show that it lives."""
    publisher, client = broker.client("p"), broker.client("c", keep_alive=1)
    begin = time.monotonic()
    client.subscribe("a")
    while time.monotonic() - begin < 8:
        publisher.publish("a", "x")
        packet = client.recv()
        if packet.kind == wire.DISCONNECT:
            assert packet.code == 0x8D
            break
        time.sleep(0.05)
    else:
        pytest.fail("deliveries keep the connection open")
    assert 1.4 <= time.monotonic() - begin <= at_most(4)


@pytest.mark.core
@pytest.mark.config({"mqtt.server_keepalive": "1s"})
def test_server_keep_alive_is_the_one_that_counts(broker, at_most):
    begin = time.monotonic()
    client = broker.client("c", keep_alive=1000)
    assert client.connack.get("server_keep_alive") == 1
    assert 1.4 <= silence(begin, client) <= at_most(4)


@pytest.mark.config({"mqtt.keepalive_multiplier": 3.0})
def test_multiplier(broker, at_most):
    begin = time.monotonic()
    assert 2.8 <= silence(begin, broker.client("c", keep_alive=1)) <= at_most(6)
