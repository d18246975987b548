"""A message is the same wherever it comes from or goes: its QoS, its topic, its ID and its publisher."""

import json

import pytest

import wire
from bridges import call, ok, republish, rule
from broker import until
from replicated import PERSISTENT, SMALL, connect, form, store_session
from streams import await_stats, declare, subscriber
from wire import Will

pytestmark = pytest.mark.skein

# It is not idempotent, so a second application would show.
REWRITE = [
    {"source_topic": "v/#", "re": "^v/(.+)$", "dest_topic": "v/new/$1"},
    {"source_topic": "own", "re": "^own$", "dest_topic": "v/${clientid}"},
    {"source_topic": "system", "re": "^system$", "dest_topic": "$SYS/forged"},
]
COUNT = 100


def command(broker, *arguments):
    ran = broker.cli(*arguments, "--config", str(broker.config_file()))
    assert ran.returncode == 0, ran


def restart(broker):
    broker.kill()
    broker.clients = []
    broker.start()


def log_ids(broker):
    """Republishes the `id` of each publish and of each acknowledgement below `t/`."""
    rule(broker, 'SELECT id FROM "t/#"', republish("log/sent", payload="${id}"), name="sent")
    acked = """SELECT id FROM "$events/message/acked" WHERE topic =~ 't/#'"""
    rule(broker, acked, republish("log/acked", payload="${id}"), name="acked")


def replayed(broker, count):
    """The ID, client ID and username of the first `count` messages of the stream `s`, by payload."""
    rule(broker, 'SELECT id, clientid, username, payload FROM "t/#"', republish("out", payload=""), name="replay")
    client = subscriber(broker, "out")
    ok(broker, "POST", "/rules/replay/replay", {"stream": "s"})
    rows = map(json.loads, client.payloads(count))
    return {row["payload"]: (row["id"], row["clientid"], row.get("username")) for row in rows}


@pytest.mark.parametrize("qos", [0, 1, 2])
def test_a_republish_keeps_the_qos_of_its_input_unless_one_is_named(broker, qos):
    sql = 'SELECT payload FROM "in"'
    rule(broker, sql, {"function": "republish", "args": {"topic": "out/api"}})
    command(broker, "rule-engine", "add", "cli", sql, "--republish", "out/cli")
    command(broker, "rule-engine", "add", "named", sql, "--republish", "out/named", "--qos", "1")
    client = subscriber(broker, "out/#", qos=2)
    broker.client().publish("in", "x", qos)
    messages = [client.message() for _ in range(3)]
    assert {it.topic: it.qos for it in messages} == {"out/api": qos, "out/cli": qos, "out/named": 1}


@pytest.mark.config({"rewrite": REWRITE})
@pytest.mark.parametrize("prefix", ["", "$delayed/1/"])
def test_the_topic_of_every_origin_is_rewritten_once(broker, prefix):
    topic = f"{prefix}v/lamp"
    lamp = subscriber(broker, "v/lamp")
    direct = republish(topic, payload="direct", direct_dispatch=True)
    rule(broker, 'SELECT * FROM "button"', republish(topic, payload="rule"), direct)
    client = broker.client()
    client.publish(topic, "client", 1)
    client.publish("button", "", 1)
    ok(broker, "POST", "/publish", {"topic": topic, "payload": "api", "qos": 1})
    broker.client("clean", will=Will(topic, b"will", 1)).reset()
    broker.client("stored", will=Will(topic, b"stored will", 1), **PERSISTENT).reset()
    origins = {b"client", b"rule", b"direct", b"api", b"will", b"stored will"}
    messages = [lamp.message() for _ in origins]
    assert {(it.topic, it.payload) for it in messages} == {("v/new/lamp", origin) for origin in origins}
    lamp.quiet()
    assert broker.metrics()["mqtt_messages_delayed_total"] == (len(origins) if prefix else 0)


@pytest.mark.config({"rewrite": REWRITE})
def test_the_dead_letter_topic_of_a_queue_is_rewritten(broker):
    declare(broker, "queue", "q", "jobs", max_deliveries=1, dead_letter_topic="v/dead")
    dead, worker = subscriber(broker, "v/dead"), subscriber(broker, "$queue/q")
    broker.client().publish("jobs", "job", 1)
    worker.send(wire.ack(wire.PUBACK, worker.expect(wire.PUBLISH).packet_id, 0x80))
    assert dead.message().topic == "v/new/dead"


@pytest.mark.config({"rewrite": REWRITE})
def test_a_rewrite_names_the_api_and_cannot_reach_a_reserved_topic(broker):
    client = subscriber(broker, "#")
    ok(broker, "POST", "/publish", {"topic": "own", "payload": "x", "qos": 1})
    assert client.message().topic == "v/http_api"
    for topic, code in [("system", 0x87), ("$delayed/1/$delayed/1/a", 0x90)]:
        status, problem = call(broker, "POST", "/publish", {"topic": topic, "payload": "x", "qos": 1})
        assert (status, "reserved or invalid" in problem["message"]) == (400, True)
        assert client.publish(topic, "x", 1).code == code


@pytest.mark.config({"rewrite": [{"source_topic": "dead", "re": "^dead$", "dest_topic": "jobs"}]})
def test_a_dead_letter_is_not_rewritten_into_its_own_queue(broker):
    declare(broker, "queue", "q", "jobs", max_deliveries=1, dead_letter_topic="dead")
    watcher, worker = subscriber(broker, "+"), subscriber(broker, "$queue/q")
    broker.client().publish("jobs", "job", 1)
    worker.send(wire.ack(wire.PUBACK, worker.expect(wire.PUBLISH).packet_id, 0x80))
    assert [watcher.message().topic for _ in range(2)] == ["jobs", "dead"]


@pytest.mark.config({"node.shards": 1, "delayed.max_delayed_messages": 1})
def test_a_will_that_cannot_be_delayed_is_refused_or_published_at_once(broker):
    broker.dial().connect("invalid", 0x90, will=Will("$delayed/soon/gone"))
    watcher = subscriber(broker, "gone")
    assert watcher.publish("$delayed/3600/other", "x", 1).code == 0
    broker.client("device", will=Will("$delayed/3600/gone", b"will", 1)).reset()
    assert watcher.payloads(1) == [b"will"]


def test_a_delayed_will_survives_a_crash(broker):
    store_session(broker, "watcher", ("gone", 1))
    broker.client("device", will=Will("$delayed/3/gone", b"will", 1), **PERSISTENT).reset()
    until(lambda: broker.metrics()["mqtt_messages_delayed_total"] == 1, "the will is scheduled")
    # Its acknowledgement follows the writes before it.
    assert broker.client().publish("$delayed/3/gone", "client", 1).code == 0
    restart(broker)
    assert set(connect(broker, "watcher").payloads(2)) == {b"will", b"client"}


@pytest.mark.config({"node.shards": 2})
def test_identical_messages_keep_their_own_ids_across_a_restart(broker):
    log_ids(broker)
    devices = [store_session(broker, f"device-{number}", ("t/#", 1)) for number in range(3)]
    log = subscriber(broker, "log/sent")
    broker.client("service").publish_many([("t/a", "same")] * COUNT)
    answers = ok(broker, "POST", "/publish/bulk", [{"topic": "t/a", "payload": "same", "qos": 1}] * 2)
    sent = log.payloads(COUNT + 2)
    assert len(set(sent)) == COUNT + 2
    assert [answer["id"].encode() for answer in answers] == sent[COUNT:]
    restart(broker)
    log = subscriber(broker, "log/acked")
    for device in devices:
        connect(broker, device).payloads(len(sent))
        assert log.payloads(len(sent)) == sent


def test_messages_that_are_older_than_the_rule_have_different_ids(broker):
    store_session(broker, "device", ("t/#", 1))
    broker.client("service").publish_many(("t/a", str(number)) for number in range(COUNT))
    log_ids(broker)
    log = subscriber(broker, "log/acked")
    connect(broker, "device").payloads(COUNT)
    assert len(set(log.payloads(COUNT))) == COUNT


@pytest.mark.config({"node.shards": 2})
def test_a_replay_knows_the_publisher_of_every_origin_after_a_restart(broker):
    dying = broker.client("dying", user="carol", will=Will("t/will", b"will", 1))
    declare(broker)
    meter = broker.client("meter", user="alice")
    meter.publish_many(("t/a", str(number)) for number in range(COUNT))
    meter.publish("$delayed/1/t/a", "delayed", 1)
    broker.client("anonymous").publish("t/a", "anonymous", 1)
    api = ok(broker, "POST", "/publish", {"topic": "t/a", "payload": "api", "qos": 1})
    dying.reset()
    await_stats(broker, messages=COUNT + 4)
    rule(broker, 'SELECT * FROM "button"', republish("t/a", payload="rule"), name="switch")
    meter.publish("button", "", 1)
    restart(broker)
    rows = replayed(broker, COUNT + 5)
    expected = dict.fromkeys([*map(str, range(COUNT)), "delayed"], ("meter", "alice"))
    expected |= {"anonymous": ("anonymous", None), "will": ("dying", "carol")}
    expected |= {"api": ("http_api", None), "rule": ("switch", None)}
    assert {payload: row[1:] for payload, row in rows.items()} == expected
    assert len({row[0] for row in rows.values()}) == COUNT + 5
    assert rows["api"][0] == api["id"]


@pytest.mark.stable_cluster
def test_in_a_cluster_a_message_keeps_its_id_and_its_publisher(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, SMALL)
    declare(nodes[0])
    log_ids(nodes[0])
    devices = [store_session(nodes[0], f"device-{number}", ("t/#", 1)) for number in range(6)]
    log, sent, expected = subscriber(nodes[0], "log/sent"), [], {}
    for index, node in enumerate(nodes):
        name = f"meter-{index}"
        meter = connect(node, name, user="alice")
        # The large one is pooled, and QoS 2 passes through the outbox.
        for payload, qos in [(f"small {index}", 1), (f"large {index}" * 500, 1), (f"once {index}", 2)]:
            meter.publish("t/a", payload, qos)
            sent += log.payloads(1)
            expected[payload] = (sent[-1].decode(), name, "alice")
    assert len(set(sent)) == len(sent)
    acked = subscriber(nodes[0], "log/acked")
    for device in devices:
        client = connect(nodes[1], device)
        client.payloads(len(sent))
        assert sorted(acked.payloads(len(sent))) == sorted(sent)
        client.disconnect(0, {"session_expiry": 0})
    await_stats(nodes[2], messages=len(sent))
    assert replayed(nodes[2], len(sent)) == expected

    nodes[0].client().publish("t/retained", "retained", 1, retain=True)
    retained = log.payloads(1)
    for node in nodes:
        until(lambda node=node: call(node, "GET", "/mqtt/retainer/message/t%2Fretained")[0] == 200, "it is copied")
        subscriber(node, "t/retained").payloads(1)
        assert acked.payloads(1) == retained

    watcher = subscriber(nodes[0], "gone")
    for index, node in enumerate(nodes):
        connect(node, f"dying-{index}", will=Will("$delayed/1/gone", b"%d" % index, 1)).reset()
    assert sorted(watcher.payloads(3)) == [b"0", b"1", b"2"]
