"""Inspecting queues, topics and drops through the API, also while a node is down."""

import base64
import json
from urllib.parse import quote

import pytest

from bridges import call, ok
from broker import until
from replicated import client_led_by, form
from test_api import api
from test_cluster_management import stream

pytestmark = [pytest.mark.skein, pytest.mark.management]

PERSISTENT = {"session_expiry": 600}


def payloads(broker, kind, limit):
    """The payloads on all pages of a message list of the client `c`."""
    found, cursor = [], ""
    for _ in range(50):
        page = ok(broker, "GET", f"/clients/c/{kind}_messages?payload=base64&limit={limit}{cursor}")
        assert len(page["data"]) <= limit
        found += [int(base64.b64decode(row["payload"])) for row in page["data"]]
        if not page["meta"]["hasnext"]:
            return found
        cursor = "&cursor=" + page["meta"]["cursor"]
    raise AssertionError("the list does not end")


def fill_queue(broker, name, count):
    """Publishes `count` messages for an offline session."""
    client = broker.client(name, props=PERSISTENT)
    client.subscribe((name, 1))
    client.disconnect()
    broker.client().publish_many([(name, "x")] * count)


def test_a_queue_is_listed_in_memory_on_disk_and_after_a_restart(broker):
    def check():
        until(lambda: ok(broker, "GET", "/clients/c")["mqueue_len"] == 595, "the queue is counted")
        assert payloads(broker, "inflight", 2) == list(range(5))
        assert payloads(broker, "mqueue", 100) == list(range(5, 600))

    props = PERSISTENT | {"receive_maximum": 5}
    client = broker.client("c", user="ann", props=props)
    client.subscribe(("a", 1))
    broker.client("p").publish_many(("a", str(number)) for number in range(600))
    check()
    assert ok(broker, "GET", "/clients/c")["inflight_limit"] == 5
    fact = ok(broker, "GET", "/clients/c/why")["state"][1]
    assert (fact["code"], fact["args"]) == ("queued_behind_inflight", {"queued": "595", "inflight": "5", "limit": "5"})
    client.close()
    until(lambda: not ok(broker, "GET", "/clients/c")["connected"], "the client is offline")
    check()
    assert ok(broker, "GET", "/clients/c")["username"] == "ann"
    assert broker.terminate() == 0
    broker.start()
    assert ok(broker, "GET", "/clients/c")["mqueue_len"] == 595
    check()
    broker.client("c", user="ann", clean=False, props=props)
    check()
    assert "payload" not in ok(broker, "GET", "/clients/c/mqueue_messages")["data"][0]
    for query in ("cursor=x", "cursor=256-1", "limit=0"):
        assert call(broker, "GET", f"/clients/c/mqueue_messages?{query}")[0] == 400


@pytest.mark.config({"node.shards": 2})
def test_the_retained_tree_has_true_counts_and_a_text_search(broker):
    def levels(query):
        tree = ok(broker, "GET", f"/mqtt/retainer/tree?{query}")
        assert not tree["partial"]
        return [(row["name"], row["count"], row["retained"]) for row in tree["data"]], tree.get("cursor")

    topics = [f"devices/{number}" for number in range(1500)] + ["devices", "/x", "site/北京/温度"]
    broker.client("p").publish_many(((topic, "x") for topic in topics), retain=True)
    until(lambda: ok(broker, "GET", "/mqtt/retainer/tree")["count"] == 1503, "all are retained")
    assert levels("limit=2") == ([("", 1, False), ("devices", 1501, True)], "devices")
    assert levels("cursor=devices") == levels("search=" + quote("北京")) == ([("site", 1, False)], None)
    assert levels("prefix=devices/&search=S/1499") == ([("1499", 1, True)], None)
    for prefix in ("devices", "%2B/", "%23/"):
        assert call(broker, "GET", f"/mqtt/retainer/tree?prefix={prefix}")[0] == 400


def test_live_topics_are_bounded_and_account_for_every_publish(broker):
    broker.client("s").subscribe(("t/#", 0))
    with stream(broker, "/watch/topics?topic=t/%23&duration=20") as lines:
        assert json.loads(lines.readline())["topics"] == []
        broker.client("p").publish_many((f"t/{number}", "x") for number in range(1200))
        total = 0
        while total < 1200:
            sample = json.loads(lines.readline())
            assert len(sample["topics"]) <= 1000
            assert all((row["clientid"], row["count"]) == ("p", 1) for row in sample["topics"])
            total += len(sample["topics"]) + sample["missed"]
        assert total == 1200
    assert call(broker, "GET", "/watch/topics?topic=a%23")[0] == 400
    assert api(broker, "GET", "/watch/topics?topic=a", key="")[0] == 401


def test_dot_names_can_be_escaped_in_a_path(broker):
    name = quote("\uffff..")
    broker.client("..").publish("..", "x", 1, retain=True)
    assert ok(broker, "GET", f"/clients/{name}")["clientid"] == ".."
    until(lambda: call(broker, "GET", f"/mqtt/retainer/message/{name}")[0] == 200, "it is retained")
    ok(broker, "POST", "/banned", {"as": "username", "who": ".."})
    ok(broker, "DELETE", f"/banned/username/{name}")


def test_an_unfinished_history_interval_says_how_much_it_covers(broker):
    ok(broker, "GET", "/monitor_current")
    until(lambda: ok(broker, "GET", "/monitor"), "there is a sample", 20, pause=0.2)
    step = ok(broker, "GET", "/monitor")[-1]
    assert 0 < step["covered"] < step["interval"]


@pytest.mark.variant
@pytest.mark.cluster
def test_inspection_spans_the_cluster_and_admits_a_dead_node(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, {"mqtt.max_mqueue_len": 5})
    first = nodes[0]
    for node in nodes:
        node.expect_log("alarm_begun")
    _, c1, c2 = names = [client_led_by(nodes, node) for node in nodes]
    for name, count in zip(names, (1, 8, 3), strict=True):
        fill_queue(first, name, count)

    def longest():
        rows = ok(first, "GET", "/clients?sort=mqueue_len&limit=2")["data"]
        return [(row["clientid"], row["mqueue_len"]) for row in rows]

    until(lambda: longest() == [(c1, 5), (c2, 3)], "the longest queues come first")
    assert call(first, "GET", "/clients?sort=mqueue_len&page=2")[0] == 400
    assert len(ok(first, "GET", f"/clients/{c2}/mqueue_messages")["data"]) == 3

    def drops():
        return next(row for row in ok(first, "GET", "/drops")["data"] if row["reason"] == "queue_full")

    until(lambda: drops()["count"] == 3, "the drops are counted")
    assert {(row["node"], row["clientid"]) for row in drops()["examples"]} == {("n1", c1)}
    (row,) = ok(first, "GET", "/drops")["discarded"]
    assert (row["reason"], row["count"], row["holders"]) == ("queue_full", 3, [c1])

    with stream(first, "/watch/topics?topic=%23&duration=20") as lines:
        assert any(sample["node"] == "n2" for sample in map(json.loads, lines)), "its trace has started"
        nodes[2].client("p").publish("live", b"\xff" * 5000, 1)
        sample = next(sample for sample in map(json.loads, lines) if sample["topics"])
    row = sample["topics"][0]
    assert (sample["node"], row["payload_size"], base64.b64decode(row["payload"])) == ("n2", 5000, b"\xff" * 4096)

    def state(client):
        return ok(first, "GET", f"/clients/{client}/why")["state"][0]["code"]

    assert (state(c2), state("nobody")) == ("offline", "no_session")
    nodes[2].kill()
    nodes[2].process = None
    assert (state("nobody"), state(c1)) == ("session_unknown", "offline")
    until(lambda: state(c2) == "offline", "the session has a new leader", 30, 0.2)

    def alarms():
        return [(row["code"], row["args"]) for row in ok(first, "GET", "/alarms?node=n0")["data"]]

    # Polling the current rates makes the node check its alarms every second.
    ok(first, "GET", "/monitor_current?node=n0")
    until(lambda: ("node_down", {"subject": "n2"}) in alarms(), "the alarm is active", 30, pause=0.2)
