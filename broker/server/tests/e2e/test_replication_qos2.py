"""Exactly-once QoS 2 and wills of replicated sessions, on three real processes."""

import shutil

import pytest

import wire
from bridges import republish, rule
from replicated import client_led_by, connect, form
from test_replication import crash

pytestmark = [pytest.mark.skein, pytest.mark.cluster]

FAILOVER_DEADLINE = 40


def test_qos2_and_a_will_arrive_once_after_the_loss_of_a_node_with_its_data(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, {"cluster.will_grace": "0s"})
    survivor, victim, _ = nodes
    subscribers = [client_led_by(nodes, node, "subscriber") for node in (survivor, victim)]
    for name in subscribers:
        client = connect(survivor, name)
        assert client.subscribe(("once/#", 2)).codes == [2]
        client.disconnect()
    publisher_id = client_led_by(nodes, victim, "publisher")
    publisher = connect(victim, publisher_id, will=wire.Will("once/will", b"will", 2))
    payloads = {packet_id: b"%d" % packet_id for packet_id in range(1, 9)}

    def send(client, ids, dup=False):
        client.send(b"".join(wire.publish("once/data", payloads[it], 2, it, dup=dup) for it in ids))

    def expect(client, kind, ids):
        for packet_id in ids:
            packet = client.expect(kind, FAILOVER_DEADLINE)
            assert (packet.packet_id, packet.code) == (packet_id, 0), packet

    send(publisher, range(1, 5))
    expect(publisher, wire.PUBREC, range(1, 5))
    send(publisher, range(5, 9))
    crash(victim)
    shutil.rmtree(victim.folder / "data")

    # The publisher acts as if the PUBRECs of 3 and 4 were lost. 1 and 2 can only come from a replica.
    publisher = connect(survivor, publisher_id)
    assert publisher.resumed
    send(publisher, range(3, 9), dup=True)
    expect(publisher, wire.PUBREC, range(3, 9))
    publisher.send(b"".join(wire.ack(wire.PUBREL, it) for it in payloads))
    expect(publisher, wire.PUBCOMP, payloads)
    assert publisher.publish("once/data", "last", 2).code == 0

    for name in subscribers:
        client = connect(survivor, name)
        assert client.resumed
        received = client.payloads(len(payloads) + 2, FAILOVER_DEADLINE)
        assert received.count(b"will") == 1, received
        assert [it for it in received if it != b"will"] == [*payloads.values(), b"last"]
        client.quiet()


@pytest.mark.variant
def test_the_outbox_reports_dropped_messages_and_publishes_a_retained_will(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, {"cluster.will_grace": "0s"})
    survivor, victim, _ = nodes
    watcher = connect(survivor, client_led_by(nodes, survivor, "watcher"))
    assert watcher.subscribe(("status", 1)).codes == [1]
    device = connect(victim, client_led_by(nodes, victim), will=wire.Will("status", b"offline", 1, retain=True))
    device.publish("status", "online", 1, retain=True)
    assert watcher.message().payload == b"online"

    rule(victim, 'SELECT topic FROM "$events/message_dropped"', republish("status", payload="${topic}"))
    device.publish("unwanted", "", 2)
    assert watcher.message().payload == b"unwanted"

    crash(victim)
    assert watcher.payloads(1, FAILOVER_DEADLINE) == [b"offline"]
