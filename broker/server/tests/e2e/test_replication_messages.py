"""Delayed and retained messages, shared subscriptions and publishes of the REST API, on three real processes."""

import json
import signal
import time
from concurrent.futures import ThreadPoolExecutor, wait

import pytest

import wire
from bridges import republish, rule
from broker import until
from replicated import (
    client_led_by,
    collect,
    connect,
    form,
    lose,
    store_session,
    suspend,
    wait_for_partitions,
    wait_until_replicated,
    wait_until_serving,
)

pytestmark = [pytest.mark.skein, pytest.mark.cluster]

DELAYED = "/api/v5/mqtt/delayed/messages"
QUOTA_EXCEEDED = 0x97


def delayed(node):
    return {it["topic"]: it for it in json.loads(node.get(DELAYED))["data"]}


def test_delayed_messages_outlive_their_node(start, tmp_path, idle):
    victim, *survivors = nodes = form(start, tmp_path, idle, {"delayed.max_delayed_messages": 4}, shards=(1, 1, 1))
    store_session(survivors[0], "subscriber", ("later/#", 2))
    stored = connect(victim, client_led_by(nodes, victim, "stored"))
    clean = survivors[0].client(client_led_by(nodes, victim, "clean"))
    for topic in ("kept", "cancelled"):
        assert clean.publish(f"$delayed/3600/later/{topic}", topic, 1).code == 0
    # These must still wait when the limit is checked, and when their node is lost.
    assert stored.publish("$delayed/10/later/stored", "stored", 2).code == 0
    assert clean.publish("$delayed/10/later/clean", "clean", 2).code == 0
    # The limit is the leader's, also for a client of another node.
    assert clean.publish("$delayed/10/later/refused", "refused", 1).code == QUOTA_EXCEEDED
    row = delayed(survivors[1])["later/cancelled"]
    survivors[1].ask("DELETE", f"{DELAYED}/{row['node']}/{row['msgid']}")
    lose(victim)

    wait_until_serving(survivors)
    subscriber = connect(survivors[0], "subscriber")
    assert sorted(subscriber.payloads(2, 20)) == [b"clean", b"stored"]
    subscriber.quiet()
    until(lambda: list(delayed(survivors[1])) == ["later/kept"], "one message still waits")


@pytest.mark.variant
def test_a_group_gets_qos2_once_although_a_member_and_its_node_are_lost(start, tmp_path, idle):
    survivor, victim, other = nodes = form(start, tmp_path, idle)
    members = [store_session(survivor, client_led_by(nodes, it, "member"), ("$share/g/jobs", 2)) for it in nodes]
    stored, clean = connect(victim, client_led_by(nodes, victim, "stored")), other.client("clean")
    sent = [b"%03d" % number for number in range(60)]
    stored.publish_many([("jobs", it) for it in sent[:40]], qos=2)
    clean.send(b"".join(wire.publish("jobs", it, 2, number + 1) for number, it in enumerate(sent[40:])))
    lose(victim)
    assert [clean.expect(wire.PUBREC, 40).code for _ in sent[40:]] == [0] * 20

    # One member gets what waits for the others too, on whichever node.
    member = connect(survivor, members[0])
    assert sorted(member.payloads(len(sent), 30)) == sent
    member.quiet()
    for name in members[1:]:
        connect(survivor, name).quiet()


@pytest.mark.variant
def test_the_api_answers_a_publish_once_it_is_replicated(start, tmp_path, idle):
    victim, *survivors = nodes = form(start, tmp_path, idle)
    subscriber = store_session(victim, client_led_by(nodes, victim), ("commands", 1))
    body = [{"topic": "commands", "payload": str(qos), "qos": qos} for qos in (1, 2)]
    with ThreadPoolExecutor() as pool:
        try:
            for node in survivors:
                suspend(node)
            request = pool.submit(victim.ask, "POST", "/api/v5/publish/bulk", body)
            assert not wait([request], 1.2).done, "answered without a second copy"
        finally:
            for node in survivors:
                node.process.send_signal(signal.SIGCONT)
        request.result()
    lose(victim)
    assert collect(survivors[0], subscriber, 2) == ["1", "2"]


@pytest.mark.variant
def test_a_new_leader_runs_the_rules_for_a_repeated_qos2_publish(start, tmp_path, idle):
    survivor, victim, _ = nodes = form(start, tmp_path, idle)
    store_session(survivor, "subscriber", ("data/#", 2))
    name = client_led_by(nodes, victim)
    publisher = connect(victim, name)
    publisher.send(wire.publish("data/in", "input", 2, 1))
    publisher.expect(wire.PUBREC)
    # The rule comes later, so its output is missing as if it were lost with the leader.
    rule(survivor, 'SELECT * FROM "data/in"', republish("$delayed/0/data/out", payload="output", qos=1))
    lose(victim)
    publisher = connect(survivor, name)
    publisher.send(wire.publish("data/in", "input", 2, 1, dup=True))
    assert publisher.expect(wire.PUBREC).code == 0
    subscriber = connect(survivor, "subscriber")
    assert sorted(subscriber.payloads(2)) == [b"input", b"output"]
    subscriber.quiet()


@pytest.mark.variant
def test_a_resumed_node_does_not_bring_back_old_retained_values(start, tmp_path, idle):
    survivor, victim, _ = nodes = form(start, tmp_path, idle)
    direct, proxied = (client_led_by(nodes, victim, it) for it in ("direct", "proxied"))
    old = {direct: connect(victim, direct), proxied: connect(survivor, proxied), "clean": victim.client("clean")}
    patient = victim.client("patient")
    # A pause in the middle of a turn counts as a long turn.
    victim.expect_log("shard_overloaded")
    suspend(victim)
    try:
        for name, client in old.items():
            client.send(wire.publish(f"state/{name}", "old", 1, 1, retain=True))
        patient.send(wire.publish("state/patient", "new", 1, 1, retain=True))
        for name in old:
            client = survivor.client(name) if name == "clean" else connect(survivor, name)
            assert client.publish(f"state/{name}", "new", 1, retain=True).code < 0x80
    finally:
        victim.process.send_signal(signal.SIGCONT)
    # The node cannot tell this client from those that have left.
    patient.expect_disconnect(0x9C, 40)
    wait_until_replicated(nodes)
    reader = survivor.client("reader")
    reader.subscribe(*((f"state/{name}", 0) for name in old))
    assert reader.payloads(3) == [b"new"] * 3


def test_a_resumed_node_does_not_deliver_what_its_clients_have_repeated_elsewhere(start, tmp_path, idle):
    survivor, victim, _ = nodes = form(start, tmp_path, idle)
    valve_id = client_led_by(nodes, survivor, "valve")
    valve = connect(survivor, valve_id)
    valve.subscribe(("valve/#", 1))
    stored = client_led_by(nodes, victim, "stored")
    old = {stored: connect(victim, stored), "clean": victim.client("clean")}
    victim.expect_log("shard_overloaded")
    suspend(victim)
    try:
        for name, client in old.items():
            client.send(wire.publish(f"valve/{name}", "open", 1, 1))
        for name in old:
            with survivor.client(name) if name == "clean" else connect(survivor, name) as client:
                for payload in ("open", "close"):
                    assert client.publish(f"valve/{name}", payload, 1).code == 0
        assert valve.payloads(4) == [b"open", b"close"] * 2
        valve.disconnect()
    finally:
        victim.process.send_signal(signal.SIGCONT)
    assert b"\x40\x02" not in old["clean"].rest(40)
    wait_until_replicated(nodes)
    assert victim.client("last").publish("valve/last", "last", 1).code == 0
    assert collect(survivor, valve_id, 1) == ["last"]


def test_a_resumed_node_merges_the_backlogs_of_its_clean_subscribers(start, tmp_path, idle):
    *others, victim = nodes = form(start, tmp_path, idle)
    valve = victim.client("valve")
    valve.subscribe(("valve", 1))
    victim.expect_log("shard_overloaded")
    suspend(victim)
    try:
        wait_for_partitions(others, lambda it: not it["unavailable"], "the others have taken over", 60)
        for number in range(20):
            with others[number % 2].client("controller") as client:
                assert client.publish("valve", str(number), 1).code == 0
            # The backlogs are merged by a clock that counts milliseconds.
            time.sleep(0.002)
    finally:
        victim.process.send_signal(signal.SIGCONT)
    wait_until_replicated(nodes)
    assert valve.payloads(20) == [b"%d" % number for number in range(20)]
