"""Alarms on failure rates, their severity, and publishers in the access preview."""

from concurrent.futures import ThreadPoolExecutor, wait

import pytest

import http_target
import wire
from bridges import ok
from http_target import publish, reject_bad
from test_access_preview import SOURCES, allow, preview
from test_api import run
from test_bridge_dead_letters import REASON
from test_queues import wait_for_alarm

pytestmark = [pytest.mark.skein, pytest.mark.management]
target = http_target.target


def alarm(broker, name):
    """The severity, top reason and example of an alarm."""
    wait_for_alarm(broker, name)
    (found,) = [it for it in ok(broker, "GET", "/alarms")["data"] if it["name"] == name]
    assert found["code"] == name.split(":")[0]
    return found["severity"], found["args"].get("cause"), found["args"].get("reason")


@pytest.mark.config({"node.shards": 2, "mqtt.max_clientid_len": 23})
def test_failures_of_clients_raise_alarms_with_an_example(broker):
    ok(broker, "POST", SOURCES, {"type": "built_in_database"})
    ok(broker, "POST", f"{SOURCES}/built_in_database/rules/all", allow("open"))
    broker.client("small", props={"maximum_packet_size": 100}).subscribe("open")
    sensor = broker.client("sensor")
    for _ in range(10):
        sensor.publish("closed", "x", 1)
        sensor.publish("open", bytes(200), 1)
        refused = broker.dial()
        refused.send(wire.connect(wire.V5, "x" * 24))
        assert refused.expect(wire.CONNACK).code == 0x85
    assert alarm(broker, "publishes_denied") == ("warning", "not_authorized", "client sensor, topic closed")
    assert alarm(broker, "deliveries_failing") == ("critical", "too_large", "client small, topic open")
    _, cause, example = alarm(broker, "connects_failing")
    assert cause == "client_id" and example.startswith(f"client {'x' * 24}, address 127.0.0.1")
    critical = ok(broker, "GET", "/nodes")[0]["critical_alarms"]
    assert "connects_failing" in critical and "publishes_failing" not in critical
    assert "critical     connects_failing" in run(broker, "status")
    assert "critical connects_failing" in broker.cli("alarms", "--config", str(broker.config_file())).stdout
    assert broker.metrics()["skein_critical_alarms"] == len(critical) >= 2


def test_a_failing_rule_and_an_action_that_rejects_a_tenth_raise_alarms(broker, target):
    reject_bad(broker, target)
    ok(broker, "POST", "/rules", {"id": "sum", "sql": 'SELECT 1 div 0 AS n FROM "t/#"', "actions": []})
    publish(broker, *(["bad"] + ["good"] * 9) * 10)
    assert alarm(broker, "action_failing:http:a") == ("critical", "rejected", REASON)
    assert alarm(broker, "dead_letters:http:a")[0] == "warning"
    error = ok(broker, "GET", "/rules/sum/errors")[0]["error"]
    assert alarm(broker, "rule_failing:sum") == ("critical", "sql_error", error)


@pytest.mark.config({"node.shards": 2, "listeners.tcp.default.mountpoint": "site/"})
def test_a_preview_judges_publishes_as_the_acl_would(broker):
    rewrite = {"action": "publish", "source_topic": "old/#", "re": "^old/(.+)$", "dest_topic": "kept/$1"}
    ok(broker, "PUT", "/configs", {"rewrite": [rewrite]})
    topics = {"kept": "kept/1", "rewritten": "old/1", "delayed": "$delayed/600/kept/1", "lost": "lost/1"}
    clients = {broker.client(name): topic for name, topic in topics.items()}

    def publish_all():
        for client, topic in clients.items():
            client.publish(topic, "x", 1)
        with broker.client("brief") as brief:
            brief.publish("lost/2", "x", 1)

    publish_all()
    with ThreadPoolExecutor() as pool:
        source = {"settings": {"type": "built_in_database"}}
        asked = pool.submit(preview, broker, source=source, rules=[allow("kept/#")])
        while not wait([asked], 0.05).done:
            publish_all()
    impact = asked.result()
    assert (impact["publishers"], impact["denied_publishers"], impact["affected_clients"]) == (5, 2, 2)
    assert {it["clientid"]: it["topic"] for it in impact["denied_publishes"]} == {"lost": "lost/1", "brief": "lost/2"}
