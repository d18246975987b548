"""Streams, as MQTT clients see them."""

import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

import wire
from bridges import ok, republish, rule
from broker import until
from streams import await_stats, declare, fill, numbers, shard_count, stored, subscriber, user  # noqa: F401
from test_access import NOT_AUTHORIZED, Files
from test_persistence import again
from test_session import kept
from test_tenant_isolation import isolated, of, received  # noqa: F401

pytestmark = [pytest.mark.skein, pytest.mark.storage]
TOPIC_FILTER_INVALID = 0x8F
QUOTA_EXCEEDED = 0x97
SERVER_BUSY = 0x89


@pytest.mark.core
def test_every_version_reads_from_every_start(broker):
    declare(broker)
    fill(broker, 4)
    history = subscriber(broker, "$stream/s@earliest")
    properties = [user(history.message()) for _ in range(4)]
    assert [it["offset"] for it in properties] == ["0", "1", "2", "3"]
    between = int(properties[-1]["ts"]) + 1000
    assert abs(between / 1e6 - time.time()) < 60
    until(lambda: time.time() > between / 1e6 + 0.05, "the clock advances")
    fill(broker, 4, 6)
    starts = {
        "": (6, 8),
        "@latest": (6, 8),
        "@earliest": (8,),
        "@3": (3, 8),
        "@-1h": (8,),
        f"@{between}": (4, 8),
        "@0/t/1": (1, 8, 2),
    }
    readers = [
        (subscriber(broker, f"$stream/s{start}", f"{version}{start}", version, qos), numbers(*bounds))
        for qos, version in enumerate((wire.V31, wire.V311, wire.V5))
        for start, bounds in starts.items()
    ]
    by_property = broker.client()
    by_property.subscribe(("$stream/s/t/#", 1), props={"user": [("stream-offset", "2")]})
    fill(broker, 1, prefix="other")
    fill(broker, 6, 8)
    for reader, expected in [*readers, (by_property, numbers(2, 8))]:
        assert reader.payloads(len(expected)) == expected
        reader.quiet()


def test_a_subscription_creates_nothing(broker):
    declare(broker)
    for topic_filter in ("$stream/unknown/t/#", "$stream/s@yesterday"):
        assert broker.client().subscribe((topic_filter, 1)).code == TOPIC_FILTER_INVALID
    assert [row["name"] for row in ok(broker, "GET", "/streams")["data"]] == ["s"]
    assert ok(broker, "GET", "/clients")["meta"]["count"] == 2


def test_messages_of_every_origin_are_stored_once(broker):
    publisher = broker.client(will=wire.Will("t/will", b"will", 1))
    # The route is cached before the stream exists.
    publisher.publish("t/a", "early", 1)
    declare(broker)
    rule(broker, 'SELECT * FROM "in"', republish("t/rule", payload="rule"))
    for qos in range(3):
        publisher.publish("t/a", str(qos), qos, retain=qos == 2, props={"content_type": "text"})
    publisher.publish("in", "", 1)
    publisher.publish("$delayed/1/t/a", "delayed", 1)
    ok(broker, "POST", "/publish", {"topic": "t/a", "payload": "api", "qos": 1})
    publisher.reset()
    await_stats(broker, messages=7)
    assert sorted(stored(broker)) == [*numbers(3), b"api", b"delayed", b"rule", b"will"]
    first = subscriber(broker, "$stream/s@earliest").message()
    assert (first.topic, first.payload, first.get("content_type")) == ("t/a", b"0", "text")


def test_history_turns_into_live_messages_while_another_reader_is_stalled(broker):
    declare(broker)
    fill(broker, 2000)
    stalled = subscriber(broker, "$stream/s@earliest", props={"receive_maximum": 100})
    with ThreadPoolExecutor() as pool:
        publishing = pool.submit(fill, broker, 2000, 5000)
        assert subscriber(broker, "$stream/s@earliest").payloads(5000) == numbers(5000)
        publishing.result()
    await_stats(broker, readers=2, lag=4900)
    assert stalled.payloads(5000) == numbers(5000)
    await_stats(broker, lag=0)


@pytest.mark.core_case("1-5")
@pytest.mark.parametrize("version", [wire.V311, wire.V5])
def test_a_persistent_reader_resumes_after_kill_9_with_other_shards(broker, version):
    declare(broker)
    fill(broker, 10)
    reader = subscriber(broker, "$stream/s@earliest", "r", version, **kept(version))
    assert reader.payloads(10) == numbers(10)
    fill(broker, 10, 11)
    assert reader.expect(wire.PUBLISH).payload == b"10"
    reader.disconnect()
    fill(broker, 11, 600)
    again(broker, True, {"node.shards": 3})
    reader = broker.client("r", version, **kept(version))
    assert reader.payloads(590) == numbers(10, 600)
    reader.subscribe(("$stream/s@earliest", 1))
    fill(broker, 600, 601)
    assert reader.payloads(1) == [b"600"]
    reader.unsubscribe("$stream/s@earliest")
    await_stats(broker, readers=0, messages=601)


def test_retention_applies_each_limit_and_tells_an_overtaken_reader(broker):
    declare(broker, limits={"max_shard_message_count": 10})
    declare(broker, name="size", limits={"max_shard_message_bytes": "1KB"})
    declare(broker, name="age", data_retention_period="1s")
    subscriber(broker, "$stream/s", "r", wire.V311, clean=False).disconnect()
    fill(broker, 500)
    await_stats(broker, messages=10, dropped=490)
    until(lambda: 900 < await_stats(broker, "/stream/size")["bytes"] <= 1024, "the size limit holds")
    await_stats(broker, "/stream/age", messages=0, next_offset=500, oldest_age_ms=None)
    reader = broker.client("r", wire.V311, clean=False)
    gap = reader.message()
    assert (gap.topic, json.loads(gap.payload)) == ("$stream/s/gap", {"skipped": 490})
    assert reader.payloads(10) == numbers(490, 500)


def test_only_the_last_value_of_each_key_is_kept_across_kill_9(broker):
    keys = {
        "message.from": [b"2", b"3"],
        "message.topic": [b"1", b"2", b"3"],
        "nth(2, tokens(message.topic, '/'))": [b"1", b"3"],
        "message.headers.properties.User-Property.k": [b"0", b"3"],
    }
    for index, key in enumerate(keys):
        assert declare(broker, name=f"s{index}", is_lastvalue=True, key_expression=key)["key_expression"] == key
    for number, (client_id, topic, value) in enumerate(
        [("p", "t/a", "x"), ("p", "t/b", "y"), ("p", "t/a/c", "y"), ("q", "t/a", "y")]
    ):
        if number == 2:
            again(broker, True)
        broker.client(client_id).publish(topic, str(number), 1, props={"user": [("k", value)]})
    for index, expected in enumerate(keys.values()):
        await_stats(broker, f"/stream/s{index}", messages=len(expected))
        assert subscriber(broker, f"$stream/s{index}@earliest").payloads(len(expected)) == expected


@pytest.mark.parametrize("kind, source", [("stream", "$stream/s@earliest"), ("queue", "$queue/s")])
def test_the_acl_applies_to_the_underlying_topics(start, tmp_path, kind, source):
    rules = "allow user alice subscribe $stream/#\nallow user alice subscribe s/#\n"
    files = Files(start, tmp_path, rules + "allow user alice subscribe t/own\n")
    declare(files.broker, kind)
    publisher, alice = files.client("op"), files.client("alice")
    publisher.publish_many([("t/secret", "no"), ("t/own", "yes")])
    assert alice.publish("t/own", "denied", 1).code == NOT_AUTHORIZED
    for suffix in ("", "/#", "/t/+", "/t/secret"):
        assert alice.subscribe((source + suffix, 1)).code == NOT_AUTHORIZED
    assert alice.subscribe((f"{source}/t/own", 1)).code == 1
    assert received(alice) == ("t/own", "yes")
    await_stats(files.broker, f"/{kind}/s", readers=1, next_offset=2)
    files.rules.write_text(rules)
    files.reload()
    await_stats(files.broker, f"/{kind}/s", readers=0)


def test_a_resumed_session_suspends_a_denied_reader_and_keeps_an_automatic_one(start, tmp_path):
    automatic = {"auto_subscribe.topics": [{"topic": "$stream/s/t/1", "qos": 1}]}
    files = Files(start, tmp_path, "allow user alice subscribe t/0\n", **automatic)
    publisher = files.client("op")
    declare(files.broker)
    alice = files.client("alice", "a", **kept(wire.V5))
    assert alice.subscribe(("$stream/s/t/0", 1)).code == 1
    alice.disconnect()
    files.rules.write_text("allow user alice subscribe other\n")
    files.reload()
    publisher.publish_many([("t/0", "denied"), ("t/1", "automatic")])
    alice = files.client("alice", "a", **kept(wire.V5))
    assert received(alice) == ("t/1", "automatic")
    # The suspended reader keeps its position, which the lag shows.
    await_stats(files.broker, readers=1, lag=2)
    alice.quiet()
    files.rules.write_text("allow user alice subscribe t/0\n")
    files.reload()
    assert received(alice) == ("t/0", "denied")
    await_stats(files.broker, readers=2, lag=0)


@pytest.mark.parametrize("kind, source", [("stream", "$stream/s@earliest"), ("queue", "$queue/s")])
def test_tenants_read_only_below_their_mount_points(isolated, kind, source):  # noqa: F811
    broker = isolated({"listeners.tcp.default.mountpoint": "site/"})
    declare(broker, kind, topic_filter="tenants/+/site/t/#")
    clients = {tenant: broker.client("c", **of(tenant)) for tenant in ("acme", "globex")}
    for payload in ("1", "2"):
        for tenant, client in clients.items():
            client.publish("t/a", tenant + payload, 1)
    for suffix, (tenant, client) in zip(("/#", ""), clients.items(), strict=True):
        assert client.subscribe((source + suffix, 1)).code == 1
        assert [received(client) for _ in range(2)] == [("t/a", f"{tenant}1"), ("t/a", f"{tenant}2")]
        client.quiet()


def test_keys_and_gap_notices_are_per_tenant(isolated):  # noqa: F811
    broker = isolated({})
    key = "nth(4, tokens(message.topic, '/'))"
    declare(broker, topic_filter="tenants/+/t/#", is_lastvalue=True, key_expression=key)
    declare(broker, name="own", topic_filter="tenants/acme/t/#")
    acme, globex = (broker.client("c", **of(tenant)) for tenant in ("acme", "globex"))
    for number, client in enumerate((acme, acme, globex)):
        client.publish("t/pump", str(number), 1)
    until(lambda: stored(broker) == numbers(1, 3), "each tenant has its last value")
    for name, skipped in (("s", None), ("own", 2)):
        ok(broker, "DELETE", f"/stream/{name}/messages")
        acme.subscribe((f"$stream/{name}@0", 1))
        assert json.loads(acme.message().payload) == {"skipped": skipped}


def test_a_session_has_at_most_64_readers(broker):
    declare(broker)
    client = broker.client()
    assert [client.subscribe((f"$stream/s/t/{n}", 1)).code for n in range(65)] == [1] * 64 + [QUOTA_EXCEEDED]
    client.unsubscribe("$stream/s/t/0")
    assert client.subscribe(("$stream/s/t/64", 1)).code == 1


def test_a_full_disk_refuses_publishers_and_new_readers(small_disk, start):
    broker = start({"node.data_dir": small_disk, "store.reserve_bytes": 0})
    declare(broker)
    fill(broker, 3)
    again(broker, False, {"store.wait_max": "200ms", "store.reserve_bytes": "1024GB"})
    broker.expect_log("writes to the store are paused")
    until(lambda: broker.metrics()['skein_store_state{state="full"}'] == 1, "the store is full")
    assert broker.client().publish("t/0", "refused", 1).code == QUOTA_EXCEEDED
    reader = broker.client()
    reader.send(wire.subscribe(1, ("$stream/s@earliest", 1)))
    assert reader.expect(wire.DISCONNECT).code == SERVER_BUSY
    again(broker, True, {"store.reserve_bytes": 0})
    assert stored(broker) == numbers(3)
