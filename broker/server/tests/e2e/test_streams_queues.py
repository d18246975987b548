"""Declared queues, as their consumers see them."""

import pytest

import wire
from bridges import CONFIRMED, call, ok
from broker import until
from streams import await_stats, declare, fill, numbers, shard_count, stored, subscriber, user  # noqa: F401
from test_access import NOT_AUTHORIZED, Files
from test_api import run
from test_persistence import again
from test_session import kept

pytestmark = [pytest.mark.skein, pytest.mark.storage]
QUEUE = "/queue/s"


def refuse(client) -> wire.Packet:
    message = client.expect(wire.PUBLISH)
    client.send(wire.ack(wire.PUBACK, message.packet_id, 0x80))
    return message


@pytest.mark.core_case("2")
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


def test_dead_letters_are_listed_replayed_within_the_limit_and_purged(broker):
    declare(broker, "queue", max_deliveries=1)
    fill(broker, 300)
    worker = subscriber(broker, "$queue/s")
    assert [refuse(worker).payload for _ in range(300)] == numbers(300)
    await_stats(broker, QUEUE, messages=0, stored_dead_letters=300)
    worker.disconnect()
    lines = run(broker, "queues", "dead-letters", "list", "s", "--limit", "999").splitlines()
    assert [line.split()[-1].encode() for line in lines] == numbers(300)
    run(broker, "queues", "set", "s", "--max-messages", "290")
    assert run(broker, "queues", "dead-letters", "replay", "s") == "Replayed: 290. Remaining: 10.\n"
    assert stored(broker, QUEUE) == numbers(290)
    assert broker.metrics()['skein_stream_stored_dead_letters{name="s",type="queue"}'] == 10
    assert run(broker, "queues", "dead-letters", "purge", "s") == "Deleted: 10. Remaining: 0.\n"
    worker = subscriber(broker, "$queue/s")
    assert user(refuse(worker))["delivery"] == "1"
    await_stats(broker, QUEUE, stored_dead_letters=1)
    ok(broker, "DELETE", QUEUE, None, CONFIRMED)
    assert declare(broker, "queue")["stats"]["stored_dead_letters"] == 0


def test_a_full_last_value_queue_drops_its_oldest_message(broker):
    settings = {"is_lastvalue": True, "key_expression": "message.topic", "limits": {"max_shard_message_count": 3}}
    assert declare(broker, "queue", **settings)["overflow"] == "drop_oldest"
    publisher = broker.client()
    assert [publisher.publish(f"t/{number}", "x", 1).code for number in range(5)] == [0] * 5
    await_stats(broker, QUEUE, messages=3, dropped=2)


@pytest.mark.parametrize("origin", ["creation", "change", "file"])
def test_a_full_queue_refuses_publishers_however_its_limit_was_set(broker, origin):
    if origin == "creation":
        declare(broker, "queue", limits={"max_shard_message_count": 3})
    elif origin == "change":
        declare(broker, "queue")
        run(broker, "queues", "set", "s", "--max-messages", "3")
    else:
        broker.text += 'mq.declared.s { topic_filter = "t/#", limits.max_shard_message_count = 3 }\n'
        again(broker, False)
    assert ok(broker, "GET", QUEUE)["overflow"] == "refuse_publisher"
    fill(broker, 3)
    await_stats(broker, QUEUE, messages=3)
    publisher = broker.client()
    assert publisher.publish("t/0", "refused", 1).code == 0x97
    status, body = call(broker, "POST", "/publish", {"topic": "t/0", "payload": "refused", "qos": 1})
    assert status == 503 and "a queue that stores the topic" in str(body)
    assert stored(broker, QUEUE) == numbers(3)
    run(broker, "queues", "set", "s", "--overflow", "drop_oldest")
    until(lambda: publisher.publish("t/0", "3", 1).code == 0, "publishers are accepted")
    await_stats(broker, QUEUE, messages=3, dropped=1)


def test_the_acl_can_name_a_queue_or_a_stream(start, tmp_path):
    topics = "allow user alice subscribe t/#\ndeny all\n"
    files = Files(start, tmp_path, "allow user alice subscribe $queue/s\ndeny all subscribe $queue/#\n" + topics)
    alice = files.client("alice")
    assert alice.subscribe(("$share/other/t/#", 1)).code == 1
    declare(files.broker, "queue")
    declare(files.broker, "queue", "other")
    until(lambda: files.broker.counter("client.revoked") == 1, "the group's member is revoked")
    for denied in ("$queue/other", "$queue/other/t/0", "$share/other/t/#"):
        assert alice.subscribe((denied, 1)).code == NOT_AUTHORIZED
    for allowed in ("$queue/s", "$stream/s", "$queue/t/#"):
        assert alice.subscribe((allowed, 1)).code == 1
    absent = files.client("alice", "absent", **kept(wire.V5))
    assert absent.subscribe(("$queue/s", 1)).code == 1
    absent.disconnect()
    await_stats(files.broker, QUEUE, readers=2)
    files.rules.write_text("deny all subscribe $queue/s,$stream/+\n" + topics)
    files.reload()
    absent = files.client("alice", "absent", **kept(wire.V5))
    await_stats(files.broker, QUEUE, readers=0)
    assert len(ok(files.broker, "GET", "/clients/absent/subscriptions")) == 1, "it stays, and reads nothing"
    assert files.client("op").subscribe(("$queue/s", 1)).code == 1
