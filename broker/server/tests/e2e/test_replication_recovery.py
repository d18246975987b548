"""Continuing without a majority or without the in-sync replicas, and what happens when two partition maps meet."""

import shutil
import signal

import pytest

import wire
from bridges import ok
from broker import HOST, free_port, until
from replicated import PEER_WARNINGS, connect, form, lose, start_all, status, suspend, try_connect, wait_until_settled

pytestmark = [pytest.mark.skein, pytest.mark.cluster]

RECOVERED = "recovered without a majority"
DEVICES = [f"device-{number}" for number in range(8)]


def subscribe(node, names):
    for name in names:
        client = connect(node, name)
        assert client.subscribe(("data", 2)).codes == [2]
        client.disconnect()


def publish(node, payload):
    client = connect(node, "publisher")
    assert client.publish("data", payload, 2).code == 0
    client.disconnect()


def expect_exactly(node, names, payloads):
    for name in names:
        client = connect(node, name)
        assert client.connack.session_present
        assert client.payloads(len(payloads)) == payloads
        client.quiet()
        client.disconnect()


def wait_for_recovery(node):
    node.expect_log(RECOVERED)
    until(lambda: RECOVERED in node.log(), "the node recovers", 60, 0.1)


def wait_for_imports(nodes):
    # A move disconnects clients, and at the default pace moving half of the partitions takes a minute.
    wait_until_settled(nodes, 150)
    until(lambda: not any(any(node.folder.glob("data/imports/*")) for node in nodes), "all is imported", 40, 0.1)


def test_one_of_two_nodes_continues_and_the_other_returns_without_repeating_anything(start, tmp_path, idle):
    survivor, victim = nodes = form(start, tmp_path, idle, {"cluster.recover_after": "5s"}, shards=(1, 2))
    subscribe(victim, DEVICES)
    publish(victim, b"before")
    survivor.expect_log("no_majority")
    victim.kill()
    wait_for_recovery(survivor)
    publish(survivor, b"alone")
    assert survivor.client().publish("state", b"kept", 1, retain=True).code in (0, 0x10)
    expect_exactly(survivor, DEVICES, [b"before", b"alone"])
    start_all([victim])
    wait_for_imports(nodes)
    publish(victim, b"after")
    expect_exactly(victim, DEVICES, [b"after"])


@pytest.mark.variant
def test_one_of_two_nodes_waits_for_the_operator_if_the_other_is_unreachable(start, tmp_path, idle):
    survivor, victim = form(start, tmp_path, idle, shards=(1, 1))
    subscribe(victim, DEVICES)
    publish(victim, b"before")
    survivor.expect_log(f"no_majority|{RECOVERED}")
    lose(victim)
    until(lambda: "skein cluster recover" in survivor.cli("cluster", "status").stdout, "the status has the remedy", 30)
    until(lambda: "skein cluster recover" in str(ok(survivor, "GET", "/alarms")), "the alarm has it", 30)
    assert not survivor.ready() and not try_connect(survivor, DEVICES[0])
    recovered = survivor.cli("cluster", "recover")
    assert recovered.returncode == 0, recovered.stderr
    expect_exactly(survivor, DEVICES, [b"before"])


@pytest.mark.variant
def test_two_sides_that_both_recovered_keep_what_either_acknowledged(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, {"cluster.recover_after": "1s"}, shards=(1, 2))
    subscribe(nodes[0], DEVICES)
    try:
        for index, node in enumerate(nodes):
            suspend(nodes[1 - index])
            node.process.send_signal(signal.SIGCONT)
            wait_for_recovery(node)
            subscribe(node, [f"only-{index}"])
            publish(node, b"%d" % index)
    finally:
        for node in nodes:
            node.process.send_signal(signal.SIGCONT)
    wait_for_imports(nodes)
    for name in DEVICES:
        assert sorted(connect(nodes[0], name).payloads(2)) == [b"0", b"1"]
    publish(nodes[0], b"after")
    for index, node in enumerate(nodes):
        expect_exactly(node, [f"only-{index}"], [b"%d" % index, b"after"])


@pytest.mark.variant
def test_the_last_of_three_nodes_serves_its_copies_after_recover(start, tmp_path, idle):
    survivor, *victims = form(start, tmp_path, idle)
    subscribe(survivor, DEVICES)
    publish(survivor, b"before")
    for victim in victims:
        lose(victim)
    survivor.expect_log(RECOVERED)
    recovered = survivor.cli("cluster", "recover")
    assert recovered.returncode == 0, recovered.stderr
    publish(survivor, b"after")
    for name in DEVICES:
        client, payloads = connect(survivor, name), []
        while b"after" not in payloads:
            payloads += client.payloads(1)
        # A recovery that may have lost entries forwards the outboxes as new producers.
        assert payloads in ([b"before", b"after"], [b"before", b"before", b"after"])


@pytest.mark.variant
def test_why_names_a_lost_majority_and_not_the_disk(start, tmp_path, idle):
    survivor, victim = form(start, tmp_path, idle, shards=(1, 1))
    subscribe(survivor, DEVICES)
    publisher = survivor.client("clean")
    survivor.expect_log("no_majority")
    lose(victim)
    publisher.send(wire.publish("data", b"x", 1, 1))
    assert publisher.recv(60).code == 0x97
    why = survivor.cli("why", "clean", "--config", str(survivor.config_file())).stdout
    assert "no majority" in why and "too slow or full" not in why, why


@pytest.mark.variant
def test_a_running_node_that_joins_another_brings_its_sessions(start, tmp_path, idle):
    (first,) = form(start, tmp_path, idle, shards=(1,))
    settings = {"node.name": "other", "cluster.bind": f"{HOST}:{free_port()}"}
    second = start(settings | {"cluster.key_file": first.settings["cluster.key_file"]})
    second.expect_log(PEER_WARNINGS)
    subscribe(second, DEVICES)
    clean = second.client("clean")
    clean.subscribe(("data", 2))
    publish(second, b"before")
    # The outbox forwards a message only after its acknowledgement.
    assert clean.payloads(1) == [b"before"]
    joined = second.cli("cluster", "join", first.settings["cluster.bind"])
    assert joined.returncode == 0, joined.stderr
    wait_for_imports([first, second])
    publish(first, b"after")
    expect_exactly(first, DEVICES, [b"before", b"after"])
    assert clean.payloads(1) == [b"after"]


@pytest.mark.variant
def test_an_empty_node_that_reaches_no_seed_serves_no_empty_sessions(start, tmp_path, idle):
    other, node = form(start, tmp_path, idle, {"cluster.session_wait": "3s"}, shards=(1, 1))
    lose(other)
    node.kill()
    shutil.rmtree(node.folder / "data")
    node.settings["cluster.join_wait"] = "100ms"
    node.start(ready=False)
    until(lambda: node.log().count("cluster_awaited") >= 2, "the node waits again")
    assert try_connect(node, "device") is None
    assert status(node)["partitions"] is None
    assert not node.ready()


@pytest.mark.variant
def test_a_node_with_another_partition_count_says_so_and_gets_no_replicas(start, tmp_path, idle):
    (first,) = form(start, tmp_path, idle, shards=(1,))
    settings = {key: first.settings[key] for key in ("cluster.key_file", "cluster.seeds")}
    settings |= {"node.name": "other", "cluster.bind": f"{HOST}:{free_port()}", "cluster.partitions": 64}
    other = start(settings, ready=False)
    refusal = "`cluster.partitions` is 64, but the cluster has 256"
    other.expect_log(f"{refusal}|{PEER_WARNINGS}")
    until(lambda: refusal in other.log(), "the node refuses the map")
    assert not other.ready()
    assert len(status(first)["partitions"]["nodes"]) == 1
