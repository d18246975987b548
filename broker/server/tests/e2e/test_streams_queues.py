"""Declared queues, as their consumers see them."""

import pytest

import wire
from streams import await_stats, declare, fill, numbers, shard_count, stored, subscriber, user  # noqa: F401
from test_persistence import again
from test_session import kept

pytestmark = pytest.mark.skein
QUEUE = "/queue/s"


def refuse(client) -> wire.Packet:
    message = client.expect(wire.PUBLISH)
    client.send(wire.ack(wire.PUBACK, message.packet_id, 0x80))
    return message


def test_messages_wait_for_consumers_and_go_to_one_each(broker):
    declare(broker, "queue")
    fill(broker, 200)
    slow = subscriber(broker, "$queue/s", props={"receive_maximum": 1})
    held = slow.expect(wire.PUBLISH)
    await_stats(broker, QUEUE, messages=200, unsettled=1, lag=199)
    worker = subscriber(broker, "$share/s/t/#", "w", wire.V311)
    assert [held.payload, *worker.payloads(199)] == numbers(200)
    await_stats(broker, QUEUE, messages=1)
    slow.acknowledge(held)
    await_stats(broker, QUEUE, messages=0, redeliveries=0)


def test_an_existing_worker_and_an_undeclared_queue_keep_working(broker):
    worker, other = subscriber(broker, "$share/s/t/#", qos=0), subscriber(broker, "$queue/t/#")
    declare(broker, "queue")
    await_stats(broker, QUEUE, readers=1)
    fill(broker, 100)
    assert worker.payloads(100) == other.payloads(100) == numbers(100)
    await_stats(broker, QUEUE, messages=0, next_offset=100)
    worker.quiet()
    broker.ask("DELETE", f"/api/v5{QUEUE}")
    fill(broker, 100, 101)
    assert worker.payloads(1) == [b"100"]


def test_a_filter_outside_the_queue_remains_an_ordinary_shared_subscription(broker):
    declare(broker, "queue", "t")
    worker = subscriber(broker, "$queue/t/1")
    fill(broker, 4)
    assert worker.payloads(2) == [b"1", b"3"]
    await_stats(broker, "/queue/t", messages=4, readers=0)


def test_a_failed_delivery_goes_to_another_consumer_and_then_to_the_dead_letter_topic(broker):
    declare(broker, "queue", max_deliveries=3, dead_letter_topic="dead")
    declare(broker, name="letters", topic_filter="dead")
    first = subscriber(broker, "$queue/s")
    fill(broker, 1)
    held = first.expect(wire.PUBLISH)
    second = subscriber(broker, "$queue/s", "second", **kept(wire.V5))
    await_stats(broker, QUEUE, readers=2)
    first.send(wire.ack(wire.PUBACK, held.packet_id, 0x80))
    assert user(second.expect(wire.PUBLISH))["delivery"] == "2"
    second.reset()
    assert user(refuse(first))["delivery"] == "3"
    letter = subscriber(broker, "$stream/letters@earliest").message()
    assert (letter.payload, user(letter)["queue"], user(letter)["topic"]) == (b"0", "s", "t/0")
    await_stats(broker, QUEUE, messages=0, dead_letters=1)
    assert broker.metrics()['skein_stream_redeliveries_total{name="s",type="queue"}'] == 2
    broker.client("second", **kept(wire.V5)).quiet()


def test_an_ordered_queue_holds_back_only_the_same_key(broker):
    declare(broker, "queue", is_ordered=True, key_expression="message.topic")
    fill(broker, 10)
    first = subscriber(broker, "$queue/s", props={"receive_maximum": 1})
    assert first.expect(wire.PUBLISH).payload == b"0"
    second = subscriber(broker, "$queue/s")
    assert second.payloads(5) == numbers(1, 10, 2)
    first.reset()
    assert second.payloads(5) == numbers(0, 10, 2)


def test_only_unsettled_messages_come_again_after_kill_9(broker):
    declare(broker, "queue")
    fill(broker, 10)
    worker = subscriber(broker, "$queue/s", "w", **kept(wire.V5))
    for message in [worker.expect(wire.PUBLISH) for _ in range(10)][::2]:
        worker.acknowledge(message)
    await_stats(broker, QUEUE, messages=5)
    # Its acknowledgement shows that the settlements before it are on the disk.
    fill(broker, 11, 12)
    again(broker, True)
    assert stored(broker, QUEUE) == numbers(1, 12, 2)
    worker = broker.client("w", **kept(wire.V5))
    assert worker.payloads(6) == numbers(1, 12, 2)
    await_stats(broker, QUEUE, messages=0)
    worker.quiet()
