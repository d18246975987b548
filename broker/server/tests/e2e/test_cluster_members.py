"""Nodes that leave the cluster, or never come back to it."""

import pytest

import wire
from broker import until
from replicated import client_led_by, collect, lose, store_session, wait_until_replicated
from test_api import run
from test_cluster import NODES, connected, drain, form, reach, status

pytestmark = [pytest.mark.skein, pytest.mark.cluster]


@pytest.fixture
def nodes(start, tmp_path, idle):
    return form(start, tmp_path, idle)


def refused(broker, *arguments):
    """Why a command has done nothing."""
    ran = broker.cli("cluster", *arguments, "--config", str(broker.config_file()))
    assert ran.returncode == 1, ran
    return ran.stderr


def test_a_node_that_is_removed_is_forgotten_at_once(nodes):
    """By all others, which keep its sessions. It comes back as a new one."""
    one, other, victim = nodes
    publisher = other.client("p")
    far = store_session(victim, client_led_by(nodes, victim), ("gone/#", 1))
    assert "is up" in refused(one, "remove", "n2")
    assert "can't remove itself" in refused(one, "remove", "n0")
    assert "no cluster member" in refused(one, "remove", "n7")
    victim.kill()
    for broker in (one, other):
        until(lambda: "down" in [node["state"] for node in status(broker)["nodes"]], "the death is noticed", 30)
    publisher.publish("gone/x", "missed", 1)
    run(one, "cluster", "remove", "n2")
    for broker in (one, other):
        until(lambda: all(node["name"] != "n2" for node in status(broker)["nodes"]), "it is forgotten")
    wait_until_replicated([one, other])
    assert "no cluster member" in refused(other, "remove", "n2")
    assert collect(one, far, 1) == ["missed"]
    victim.start()
    until(lambda: connected(one) == NODES - 1 and connected(other) == NODES - 1, "it joins", 30)
    back, got = victim.client("back"), []
    back.subscribe(("gone/#", 1))

    def is_reached():
        publisher.publish("gone/x", "after", 1)
        got.extend(drain(back, 0.1))
        return "after" in got

    until(is_reached, "it gets what is published from now on")
    assert "missed" not in got


@pytest.mark.variant
def test_a_removal_without_a_majority_fails_and_names_the_remedy(nodes):
    survivor, *victims = nodes
    for victim in victims:
        lose(victim)
    until(lambda: [node["state"] for node in status(survivor)["nodes"]].count("down") == 2, "the deaths are noticed", 30)
    assert "skein cluster recover" in refused(survivor, "remove", "n2")
    survivor.expect_log("config_recovered")
    run(survivor, "cluster", "recover")
    until(survivor.ready, "it has a majority", 30)
    run(survivor, "cluster", "remove", "n2")


@pytest.mark.variant
def test_a_node_that_leaves_goes_on_alone_until_it_is_started_again(nodes, at_most):
    one, other, leaving = nodes
    near, far = one.client("near"), leaving.client("far")
    publishers = {broker: broker.client(f"p{number}") for number, broker in enumerate(nodes)}
    for subscriber in (near, far):
        subscriber.subscribe(("leave/#", 1))
    for broker, remote, local in ((leaving, near, far), (one, far, near)):
        reach(publishers[broker], remote, "leave/x")
        while local.message().payload != b"last probe":
            pass
    run(leaving, "cluster", "leave")
    assert status(leaving)["has_left"] and connected(leaving) == 0
    assert "has left" in refused(leaving, "leave")
    for broker in (one, other):
        until(lambda: connected(broker) == NODES - 2, "the others know at once", at_most(3))
    run(leaving, "bans", "add", "clients", "alone")
    # A publish that arrives before the node has a partition map of its own is void, and the client repeats it.
    publishers[leaving].send(wire.publish("leave/x", b"alone", 1, 1000))
    answer = publishers[leaving].recv()
    assert (answer.kind, answer.code) in ((wire.PUBACK, 0), (wire.DISCONNECT, 0x9C))
    if answer.kind == wire.DISCONNECT:
        assert leaving.client("again").publish("leave/x", "alone", 1).code == 0
    assert far.message().payload == b"alone"
    publishers[one].publish("leave/x", "together", 1)
    assert near.message().payload == b"together"
    far.quiet()
    assert run(one, "bans", "list").count("alone") == 0
    assert connected(one) == NODES - 2, "it does not come back by itself"
    assert leaving.terminate() == 0
    leaving.start()
    until(lambda: connected(one) == NODES - 1 and connected(leaving) == NODES - 1, "it is back", 30)
    until(lambda: "alone" in run(other, "bans", "list"), "its ban reaches the others")
    reach(leaving.client("q"), near, "leave/back")
