"""Action buffers and dead letters of a cluster outlive any one node."""

import pytest

import http_target
from bridges import CONFIRMED, action, await_metrics, call, connector, ok, rule
from broker import HOST, free_port, until
from http_target import ACTION, SELECT, bridge, reject_bad
from replicated import client_led_by, connect, form, lose
from test_api import run
from test_bridge_dead_letters import LETTERS, payloads

pytestmark = [pytest.mark.skein, pytest.mark.cluster]
target = http_target.target

QUOTA_EXCEEDED = 0x97


@pytest.fixture
def nodes(start, tmp_path, idle):
    formed = form(start, tmp_path, idle)
    for node in formed:
        node.expect_log("action_failed|bridge_down|http:[ac]|partitions_under_replicated")
    return formed


def publish(nodes, numbers, prefix=""):
    """Publishes as 24 clients, spread over `nodes`: clean and persistent, with QoS 1 and 2. Returns the payloads."""
    sent = []
    for index in range(24):
        node, name = nodes[index % len(nodes)], f"c{index}"
        own = [f"{prefix}{name} {number:03}" for number in numbers]
        with connect(node, name) if index < 12 else node.client(name) as client:
            client.publish_many((("t/1", payload) for payload in own), qos=1 + index % 2)
        sent += own
    return sent


def assert_delivered(target, sent):
    """Each payload arrives once, in its publisher's order."""
    received = [body.decode() for body in target.bodies(len(sent))]
    assert sorted(received, key=lambda it: it.split()[0]) == sorted(sent)


def share(node, metric):
    return node.metrics()[f'skein_action_{metric}{{id="http:a"}}']


def await_total(nodes, metric, total):
    until(lambda: sum(share(node, metric) for node in nodes) == total, f"{metric} is {total}", 40, 0.1)


@pytest.mark.parametrize(
    "remove", [lose, pytest.param(lambda node: node.terminate(), marks=pytest.mark.variant)], ids=["lost", "stopped"]
)
def test_a_backlog_outlives_its_node(nodes, target, remove):
    bridge(nodes[0], target)
    sent = publish(nodes, range(5))
    await_metrics(nodes[0], ACTION, {"matched": len(sent), "queuing": len(sent)})
    victim = max(nodes, key=lambda node: share(node, "queuing"))
    sent += publish(nodes[::-1], range(5, 10))
    remove(victim)
    nodes.remove(victim)
    await_total(nodes, "queuing", len(sent))
    sent += publish(nodes, range(10, 15))
    target.start()
    await_total(nodes, "queuing_bytes", 0)
    assert_delivered(target, sent)


@pytest.mark.variant
def test_a_stopping_node_hands_over_the_disconnect_events_of_its_clients(nodes, target):
    connector(nodes[0], "http", {"url": target.url})
    action(nodes[0], "http", {"body": "${clientid}"})
    rule(nodes[0], 'SELECT clientid FROM "$events/client_disconnected"', "http:a")
    names = [f"c{index}" for index in range(30)]
    for name in names:
        nodes[2].client(name)
    assert nodes[2].terminate() == 0
    target.start()
    assert_delivered(target, names)


@pytest.mark.variant
def test_an_evacuated_node_stops_sending_what_it_has_read(nodes, target):
    target.status = lambda _: 503
    target.start()
    bridge(nodes[0], target)
    sent = publish(nodes, range(5))
    leaving = max(nodes, key=lambda node: share(node, "queuing_bytes"))
    until(lambda: share(leaving, "retried_total"), "the node has read its entries", 40, 0.1)
    run(leaving, "cluster", "evacuate", "--wait", "0", "--rate", "1000")
    await_total([leaving], "queuing_bytes", 0)
    target.status = lambda _: 200
    await_metrics(nodes[0], ACTION, {"success": len(sent), "queuing": 0, "inflight": 0})
    assert share(leaving, "success_total") == 0
    # Probes of a failing target overtake older messages.
    assert sorted(body.decode() for body in target.bodies(len(sent))) == sorted(sent)


@pytest.mark.variant
def test_dead_letters_outlive_their_node_and_requests_cover_all_nodes(nodes, target):
    reject_bad(nodes[0], target, {"hold_after_rejections": 0})
    sent = publish(nodes, range(3), "bad")
    await_metrics(nodes[0], ACTION, {"failed": len(sent), "dead_letters": len(sent)})
    rows = ok(nodes[1], "GET", LETTERS)["data"]
    assert len(rows) == len(sent)
    spared, purged, victim = sorted(nodes, key=lambda node: share(node, "dead_letters"))
    name = purged.settings["node.name"]
    count = sum(row["node"] == name for row in rows)
    assert ok(spared, "DELETE", f"{LETTERS}?node={name}") == {"count": count, "remaining": 0}
    kept = payloads(spared)
    assert count > 0 and len(set(kept)) == len(sent) - count
    # These commits follow the removals of the rejected messages from the buffer.
    good = publish(nodes, range(1))
    await_metrics(spared, ACTION, {"success": len(good)})

    lose(victim)
    await_total([spared, purged], "dead_letters", len(kept))
    await_total([spared, purged], "queuing_bytes", 0)
    assert sorted(payloads(spared)) == sorted(kept)
    target.accepted.clear()
    target.status = lambda _: 200
    replayed = ok(spared, "POST", f"{LETTERS}/replay")
    # A failover can be over before gossip declares the node down.
    assert all(it["node"] == victim.settings["node.name"] for it in replayed.pop("failed_nodes", []))
    assert replayed == {"count": len(kept), "remaining": 0}
    assert_delivered(target, kept)


@pytest.mark.variant
def test_a_full_share_refuses_on_other_nodes_and_a_deleted_action_leaves_nothing(nodes, target):
    connector(nodes[0], "http", {"url": target.url})
    action(nodes[0], "http", {"body": "${payload}"}, options={"max_buffer_bytes": "8KB"})
    rule(nodes[0], SELECT, "http:a")
    client = nodes[0].client(client_led_by(nodes, nodes[2]))
    until(lambda: client.publish("t/1", "x" * 1000, 1).code == QUOTA_EXCEEDED, "the buffer is full", 20, 0.02)
    assert share(nodes[0], "queuing") == 0 and share(nodes[2], "queuing_bytes") >= 8000

    ok(nodes[0], "DELETE", "/rules/r")
    # Only another node has the messages.
    status, refusal = call(nodes[0], "DELETE", ACTION)
    assert status == 409 and "action http:a is deleted with" in refusal["message"]
    ok(nodes[0], "DELETE", ACTION, None, CONFIRMED)
    assert [it["reason"] for it in ok(nodes[0], "GET", "/drops")["discarded"]] == ["deleted"]
    action(nodes[0], "http", {"body": "${payload}"}, options={"max_buffer_bytes": "8KB"})
    rule(nodes[0], SELECT, "http:a")
    until(lambda: client.publish("t/1", "new", 1).code < 0x80, "the buffer has room", 20, 0.1)
    lose(nodes[2])
    await_total(nodes[:2], "queuing", 1)
    target.start()
    assert target.bodies(1) == [b"new"]


@pytest.mark.variant
def test_the_records_of_a_standalone_broker_are_delivered_once_it_is_a_cluster_node(broker, tmp_path, target):
    reject_bad(broker, target, {"hold_after_rejections": 0})
    rejected = publish([broker], range(1), "bad")
    await_metrics(broker, ACTION, {"failed": len(rejected)})
    ok(broker, "PUT", "/connectors/http:c/enable/false")
    sent = publish([broker], range(3))
    assert broker.terminate() == 0
    key = tmp_path / "cluster.key"
    assert broker.cli("cluster", "keygen", str(key)).returncode == 0
    broker.settings |= {"cluster.key_file": str(key), "cluster.bind": f"{HOST}:{free_port()}"}
    broker.start()
    sent += publish([broker], range(3, 6))
    assert sorted(payloads(broker)) == sorted(rejected)
    ok(broker, "PUT", "/connectors/http:c/enable/true")
    assert_delivered(target, sent)
