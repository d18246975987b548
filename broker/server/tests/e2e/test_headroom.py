"""Usage against limits in `status`, `top` and the API, and what counts as queued or dropped."""

import json
import re
import subprocess

import pytest

from bridges import action, connector, ok, rule
from broker import HOST, free_port, until
from links import loadgen
from replicated import form, lose

pytestmark = [pytest.mark.skein, pytest.mark.management]

MIB = 1 << 20
LIMITS = {"node.max_memory": "2GB", "store.max_bytes": "512MB", "store.max_waiting_bytes": "64MB"}


def cli(broker, *words):
    ran = broker.cli(*words, "--config", str(broker.config_file()))
    assert ran.returncode == 0, ran.stderr
    return ran.stdout


def top(broker):
    return cli(broker, "top", "--once", "--no-packets")


def usage(node):
    return {it["resource"]: (it["used"], it["limit"], it["subject"]) for it in node["usage"]}


def bridge_to_nowhere(broker):
    connector(broker, "http", {"url": f"http://{HOST}:{free_port()}"})
    action(broker, "http", {}, options={"max_buffer_bytes": "1MB"})
    rule(broker, 'SELECT * FROM "readings/#"', "http:a")


def await_queued(broker, total, for_bridges):
    def queued():
        now = ok(broker, "GET", "/monitor_current")
        return now["queued_messages"], now["queued_for_bridges"]

    until(lambda: queued() == (total, for_bridges), "the messages are queued", 30, 0.1)


@pytest.mark.config(LIMITS | {"node.shards": 2})
def test_status_top_and_the_api_show_usage_and_limits(broker):
    broker.expect_log("bridge_down|http:[ac]")
    bridge_to_nowhere(broker)
    away = broker.client("away", props={"session_expiry": 600})
    away.subscribe(("commands", 1))
    away.disconnect()
    until(lambda: not ok(broker, "GET", "/clients/away")["connected"], "the client is offline")
    sensor = broker.client("sensor")
    sensor.publish_many([("readings/1", "x" * 1000)] * 30 + [("commands", "x" * 1000)] * 5)
    await_queued(broker, 35, 30)

    (node,) = ok(broker, "GET", "/nodes")
    found = usage(node)
    assert found["connections"] == (1, node["max_fds"] - min(1024, node["max_fds"] // 3), None)
    assert MIB < found["memory"][0] < found["memory"][1] == 2048 * MIB
    assert found["disk"][1] == 512 * MIB
    assert 5000 <= found["queues"][0] < found["queues"][1] == 64 * MIB
    assert found["buffer"][0] >= 30_000 and found["buffer"][1:] == (MIB, "http:a")
    assert broker.metrics()['skein_usage_percent{resource="buffer"}'] == found["buffer"][0] * 100 // MIB
    assert broker.metrics()["mqtt_queued_messages"] == 5

    ok(broker, "PUT", "/configs", {"listeners.tcp.default.max_connections": 4})
    status = cli(broker, "status")
    assert "queued       35, of which 30 for bridges\n" in status
    assert "usage        connections  1 of 4 (25%), tcp:default\n" in status
    assert re.search(r"usage +disk +.* of 512.0 MiB \(0%\)", status), status
    assert usage(json.loads(cli(broker, "status", "--json")))["connections"] == (1, 4, "tcp:default")
    screen = top(broker)
    assert "35 waiting (30 for bridges)" in screen
    # Memory is what the budget counts. The size of the process has another name.
    assert re.search(r"usage +memory +.* of 2.0 GiB", status), status
    assert re.search(r"\nmemory +.* 2.0 GiB ", screen) and "iB resident" in screen, screen
    assert re.search(r"\nconnections +1 +4 +25 % .*tcp:default\n", screen), screen


@pytest.mark.parametrize("budget", [{}, {"store.max_bytes": "128MB"}])
def test_the_default_limit_of_the_queues_is_within_the_disk_budget(start, budget):
    broker = start(budget)
    until(lambda: "queues" in usage(ok(broker, "GET", "/nodes")[0]), "the store has measured its budget")
    found = usage(ok(broker, "GET", "/nodes")[0])
    assert 0 < found["queues"][1] < found["disk"][1]


@pytest.mark.variant
@pytest.mark.cluster
def test_a_cluster_shows_its_fullest_node_and_names_a_dead_one(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, LIMITS)
    for node in nodes:
        node.expect_log("bridge_down|http:[ac]|partitions_under_replicated")
    bridge_to_nowhere(nodes[0])
    ok(nodes[0], "PUT", "/configs", {"listeners.tcp.default.max_connections": 10})
    for number in range(6):
        nodes[1].client(f"sensor-{number}").publish_many([("readings/1", "x")] * 5)
    await_queued(nodes[0], 30, 30)
    # Two thirds of the limit are for the copies of the other nodes' sessions.
    limits = [usage(it)["queues"][1] for it in ok(nodes[0], "GET", "/nodes")]
    assert len(limits) == 3 and all(0 < it < 64 * MIB for it in limits), limits
    lose(nodes[2])
    screen = top(nodes[0])
    assert re.search(r"\nconnections +6 +10 +60 % +n1, tcp:default\n", screen), screen
    assert re.search(r"\nunknown .* n2\n", screen), screen


@pytest.mark.config({"node.shards": 2})
def test_examples_of_drops_name_their_client_and_omit_what_a_rule_took(broker):
    def examples(reason):
        (row,) = [it for it in ok(broker, "GET", "/drops")["data"] if it["reason"] == reason]
        return [(it.get("clientid"), it.get("topic")) for it in row["examples"]]

    broker.expect_log("bridge_down|http:[ac]")
    bridge_to_nowhere(broker)
    sensor = broker.client("sensor")
    ok(broker, "POST", "/publish", {"topic": "readings/api", "payload": "x", "qos": 1})
    sensor.publish_many([("readings/1", "x"), ("debug", "x"), ("readings/2", "x")])
    assert examples("no_subscribers") == [("sensor", "debug")]

    gone = broker.client("gone", props={"session_expiry": 600})
    gone.subscribe(("commands", 1))
    gone.disconnect()
    sensor.publish("commands", "x", 1)
    ok(broker, "DELETE", "/clients/gone")
    assert examples("session_ended") == [("gone", None)]


@pytest.mark.config({"overload_protection.enable": False})
def test_a_capacity_search_that_the_acl_denies_is_no_broker_failure(broker):
    def search():
        load = "search shared --publishers 2 --subscribers 1 --groups 1 --qos 1 --rate 20 --max-rate 20 -u meter-${n}"
        steps = f"--warm-up 0s -d 1s --max-latency 60s -h {HOST}:{broker.port} --json {report}"
        command = [loadgen(), *load.split(), *steps.split()]
        return subprocess.run(command, capture_output=True, text=True, timeout=120, check=False)

    report = broker.folder / "search.json"
    broker.expect_log("denied")
    cli(broker, "config", "set", "authorization.sources", "[{ type = built_in_database }]")
    for allowed, refused in [
        ("publish,subscribe devices/${username}/#", "refused the subscriptions"),
        ("subscribe shared/#", "refused all"),
    ]:
        cli(broker, "acl", "add", f"allow all {allowed}")
        ran = search()
        assert ran.returncode == 1 and "BROKER FAILURE" not in ran.stdout, ran.stdout
        assert refused in ran.stderr and "ACL" in ran.stderr and "shared/${r}" in ran.stderr, ran.stderr
        assert refused in json.loads(report.read_text())["reason"]
    cli(broker, "acl", "add", "allow all publish shared/#")
    ran = search()
    assert "step 1: " in ran.stderr and "refused" not in ran.stderr, ran.stderr
