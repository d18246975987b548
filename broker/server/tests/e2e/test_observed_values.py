"""Traces, watches and rule tests show a value as it is, or say that it is cut."""

import base64
import json
from datetime import datetime, timedelta

import pytest

from bridges import call, ok
from broker import until

pytestmark = pytest.mark.skein


def trace(broker, client, **more):
    ok(broker, "POST", "/trace", {"name": "t", "type": "clientid", "clientid": client, "formatter": "json"} | more)
    return lambda: [json.loads(line) for line in ok(broker, "GET", "/trace/t/log?bytes=65536")["items"].splitlines()]


def test_a_trace_shows_a_client_that_is_refused(broker):
    packets = trace(broker, "c")
    ok(broker, "POST", "/banned", {"as": "clientid", "who": "c"})
    broker.client("other")
    until(lambda: broker.client("c", code=0x8A) and len(packets()) >= 2, "the refusal is traced")
    seen = [(it["clientid"], it["packet"], it.get("reason_codes")) for it in packets()[:2]]
    assert seen == [("c", "CONNECT", None), ("c", "CONNACK", [0x8A])]


def test_a_trace_marks_a_cut_or_binary_payload(broker):
    packets = trace(broker, "c", payload_encode="text", payload_limit=4)
    until(lambda: broker.client("c") and packets(), "the trace has begun")
    client = broker.client("c")
    for payload in ["abcd", "abc\u00e9", b"\xff\x00"]:
        client.publish("t", payload, qos=1)

    def published():
        return [
            (it["payload"], it.get("payload_base64"), it.get("payload_size")) for it in packets() if "payload" in it
        ]

    until(lambda: len(published()) == 3, "all are traced")
    assert published() == [("abcd", None, None), ("abc", None, 5), ("\ufffd\0", "/wA=", None)]


def test_a_session_is_created_when_its_client_connects(broker):
    broker.client("c")
    client = ok(broker, "GET", "/clients/c")
    created, connected = (datetime.fromisoformat(client[name]) for name in ["created_at", "connected_at"])
    assert abs(created - connected) < timedelta(minutes=1)


def test_a_rule_is_tested_on_a_binary_payload(broker):
    context = {"event_type": "message_publish", "topic": "t", "payload_base64": base64.b64encode(b"\xff\x00").decode()}
    test = {"sql": 'SELECT bin2hexstr(payload) AS h FROM "t"', "context": context}
    assert ok(broker, "POST", "/rule_test", test) == {"h": "FF00"}
    status, error = call(broker, "POST", "/rule_test", test | {"context": context | {"payload_base64": "?"}})
    assert status == 400 and "payload_base64" in error["message"]


@pytest.mark.parametrize(
    ("source", "own", "foreign"),
    [("mqtt:a", "qos", "offset"), ("kafka_consumer:a", "offset", "qos"), ("redis:a", "entry_id", "topic")],
)
def test_the_sample_of_a_source_has_its_columns(broker, source, own, foreign):
    event = f"$bridges/{source}"
    sample = ok(broker, "POST", "/rule_test", {"sql": f'SELECT * FROM "{event}"', "context": {"event_type": event}})
    assert sample["event"] == event and own in sample and foreign not in sample


@pytest.mark.config({"sys_topics.sys_msg_interval": "infinity"})
def test_a_retained_message_without_a_subscriber_is_not_dropped(broker):
    client = broker.client("c")
    client.publish("kept", "x", 1, retain=True)
    client.publish("lost", "x", 1)
    [row] = [it for it in ok(broker, "GET", "/drops")["data"] if it["reason"] == "no_subscribers"]
    assert (row["count"], [it["topic"] for it in row["examples"]]) == (1, ["lost"])
