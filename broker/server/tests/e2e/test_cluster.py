"""Three brokers as one, each on a loopback address of its own."""

import base64
import json
import signal
import threading
from contextlib import suppress
from urllib.parse import quote

import pytest

from broker import free_port, until
from raw import Closed, Timeout
from replicated import client_led_by, collect, connect, connected, form, store_session, wait_until_replicated
from test_api import api
import wire

pytestmark = [pytest.mark.skein, pytest.mark.cluster]

NODES = 3


def kept(seconds=300):
    return dict(clean=False, props={"session_expiry": seconds})


@pytest.fixture
def nodes(start, tmp_path, idle):
    return form(start, tmp_path, idle)


def status(broker):
    said = broker.cli("cluster", "status", "--json", "--config", str(broker.config_file()))
    assert said.returncode == 0, said.stderr
    return json.loads(said.stdout)


def reach(publisher, subscriber, topic, qos=1):
    """Publishes until the subscriber gets it: what a session wants is known elsewhere a moment after its SUBACK."""

    def reached():
        publisher.publish(topic, "probe", qos)
        try:
            return subscriber.message(0.1)
        except Timeout:
            return None

    until(reached, f"{topic} is routed")
    publisher.publish(topic, "last probe", qos)
    while subscriber.message().payload != b"last probe":
        pass


@pytest.mark.stable_cluster
@pytest.mark.parametrize("qos", [0, pytest.param(1, marks=pytest.mark.variant), 2])
def test_everybody_reaches_everybody(nodes, qos):
    receivers = [broker.client(f"r{number}") for number, broker in enumerate(nodes)]
    publishers = [broker.client(f"p{number}") for number, broker in enumerate(nodes)]
    for number, receiver in enumerate(receivers):
        topics = [f"exact/{number}", f"wild/{number}/x", f"x/all/{number}"]
        receiver.subscribe((topics[0], qos), (f"wild/{number}/+", qos), (f"+/all/{number}", qos))
        for publisher in publishers:
            for topic in topics:
                reach(publisher, receiver, topic, qos)
    for sender, publisher in enumerate(publishers):
        topics = [topic for number in range(NODES) for topic in (f"exact/{number}", f"wild/{number}/y", f"y/all/{number}")]
        publisher.publish_many([(topic, f"{sender} {topic}") for topic in topics], qos)
    for number, receiver in enumerate(receivers):
        topics = [f"exact/{number}", f"wild/{number}/y", f"y/all/{number}"]
        wanted = [f"{sender} {topic}" for sender in range(NODES) for topic in topics]
        got = [payload.decode() for payload in receiver.payloads(len(wanted))]
        assert sorted(got) == sorted(wanted)
        receiver.quiet()


@pytest.mark.variant
@pytest.mark.stable_cluster
@pytest.mark.parametrize("qos", [0, 1])
def test_order_of_one_publisher(nodes, qos):
    subscribers = [broker.client(f"s{number}") for number, broker in enumerate(nodes)]
    publisher = nodes[0].client("p")
    for subscriber in subscribers:
        subscriber.subscribe(("order/#", qos))
    for subscriber in subscribers:
        reach(publisher, subscriber, "order/0", qos)
    publisher.publish_many([("order/0", "begin")] + [(f"order/{number % 40}", str(number)) for number in range(1000)], qos)
    for subscriber in subscribers:
        while subscriber.message().payload != b"begin":
            pass
        assert subscriber.payloads(1000) == [str(number).encode() for number in range(1000)]


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_where_a_topic_is_wanted(nodes):
    for number, filters in enumerate((["all/+"], ["all/+", "one"], ["all/+", "$share/g/some"])):
        nodes[number].client(f"c{number}").subscribe(*((each, 1) for each in filters))

    def where(broker, topic):
        code, rows = api(broker, "GET", f"/topics/{quote(topic, safe='')}")
        return {row["node"] for row in rows} if code == 200 else set()

    for topic, names in {"all/+": {"n0", "n1", "n2"}, "one": {"n1"}, "$share/g/some": {"n2"}, "some": set()}.items():
        for broker in nodes:
            until(lambda: where(broker, topic) == names, f"{topic} is known to be wanted by {names}")


@pytest.mark.stable_cluster
def test_a_group_spans_nodes(nodes):
    """Each message of a shared subscription goes to one member in the whole cluster."""
    members = [broker.client(f"m{number}") for number, broker in enumerate(nodes)]
    for member in members:
        member.subscribe(("$share/g/work/+", 1))

    def rest(member):
        payloads = []
        while True:
            try:
                payloads.append(member.message(0.5).payload)
            except Timeout:
                return payloads

    publisher, shares = nodes[1].client("p"), [[] for _ in members]

    def everybody_works():
        publisher.publish_many([("work/x", "probe")] * 9, 1)
        return all([rest(member) for member in members])

    until(everybody_works, "every node knows all members", 30)
    publisher.publish_many([(f"work/{number}", str(number)) for number in range(60)], 1)

    def all_arrived():
        for share, member in zip(shares, members):
            share.extend(int(payload) for payload in rest(member) if payload != b"probe")
        return sum(map(len, shares)) >= 60

    until(all_arrived, "all messages arrive")
    assert all(shares), "every node has a share"
    assert sorted(sum(shares, [])) == list(range(60))


@pytest.mark.core
def test_a_node_that_dies_and_comes_back(nodes):
    """Publishes are acknowledged during and after the failover, and the restarted node serves them."""
    one, other, victim = nodes
    publisher, near = other.client("p"), one.client("near")
    near.subscribe(("kept/#", 1))
    reach(publisher, near, "kept/x")
    far = store_session(victim, client_led_by(nodes, victim), ("kept/#", 1))
    victim.kill()
    early, late = [[f"{when} {number}" for number in range(200)] for when in ("early", "late")]
    publisher.publish_many([("kept/x", payload) for payload in early], 1)
    until(lambda: connected(one) == NODES - 2, "the death is noticed", 30)
    publisher.publish_many([("kept/x", payload) for payload in late], 1)
    until(lambda: one.counter("session.moved_in") + other.counter("session.moved_in") > 0, "the failover is counted")
    victim.start()
    assert collect(victim, far, 400) == early + late
    assert [payload.decode() for payload in near.payloads(400)] == early + late
    reach(victim.client("q"), near, "kept/back")


def publish_until_the_end(client, topic):
    """Publishes at QoS 2 until the node says goodbye; the payloads by packet id that have no PUBREC, and the ids that have no PUBCOMP."""
    number, unknown, known = 0, {}, set()
    try:
        while True:
            while len(unknown) + len(known) < 8:
                number += 1
                packet_id = client.next_id()
                unknown[packet_id] = str(number)
                client.send(wire.publish(topic, str(number), 2, packet_id))
            packet = client.recv()
            if packet.kind == wire.PUBREC:
                del unknown[packet.packet_id]
                known.add(packet.packet_id)
                client.send(wire.ack(wire.PUBREL, packet.packet_id))
            elif packet.kind == wire.PUBCOMP:
                known.remove(packet.packet_id)
            else:
                assert packet.kind == wire.DISCONNECT and packet.code in (0x8B, 0x9C), packet
    except (Closed, ConnectionError):
        return number, unknown, known


@pytest.mark.variant
def test_a_node_that_stops_leaves_no_message_half_done(start, tmp_path, idle):
    """Its client completes each QoS 2 publish on another node, and each arrives once."""
    near, _, leaving = nodes = form(start, tmp_path, idle)
    subscriber = near.client("s")
    subscriber.subscribe(("once/#", 2))
    # Its session runs on the stopping node, and then on each of the others.
    for name in [client_led_by(nodes, node) for node in reversed(nodes)]:
        for node in nodes:
            reach(node.client(), subscriber, "once/x")
        publisher = connect(leaving, name)
        stop = threading.Timer(0.3, leaving.process.send_signal, [signal.SIGTERM])
        stop.start()
        published, unknown, known = publish_until_the_end(publisher, "once/x")
        assert leaving.process.wait(20) == 0
        publisher = connect(near, name)
        assert publisher.connack.session_present
        for packet_id in known:
            publisher.send(wire.ack(wire.PUBREL, packet_id))
            publisher.expect(wire.PUBCOMP)
        for packet_id, payload in unknown.items():
            publisher.send(wire.publish("once/x", payload, 2, packet_id, dup=True))
            publisher.expect(wire.PUBREC)
            publisher.send(wire.ack(wire.PUBREL, packet_id))
            publisher.expect(wire.PUBCOMP)
        publisher.disconnect()
        assert subscriber.payloads(published) == [b"%d" % (number + 1) for number in range(published)]
        assert drain(subscriber) == []
        leaving.start()
        wait_until_replicated(nodes)


@pytest.mark.variant
def test_a_node_that_stood_still(nodes):
    """Taken for dead and back as the same process: both sides learn what they missed."""
    one, _, still = nodes
    near, far = one.client("near"), still.client("far")
    still.process.send_signal(signal.SIGSTOP)
    until(lambda: connected(one) == NODES - 2, "it is taken for dead", 40)
    near.subscribe(("new/+", 1))
    still.process.send_signal(signal.SIGCONT)
    until(lambda: connected(one) == NODES - 1 and connected(still) == NODES - 1, "it is back", 40)
    # Until it has rejoined, a publish would end its connection.
    until(still.ready, "it is ready", 40)
    wait_until_replicated(nodes)
    reach(far, near, "new/x")
    far.subscribe(("newer/+", 1))
    reach(one.client("p"), far, "newer/x")


def drain(client, quiet=0.5):
    """All payloads that come, until none comes for a while."""
    payloads = []
    while True:
        try:
            payloads.append(client.message(quiet).payload.decode())
        except Timeout:
            return payloads


def sessions(broker):
    return broker.counter("sessions.count")


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_one_connection_for_a_client(nodes):
    """Who connects elsewhere ends the connection before, on whatever nodes."""
    for first in nodes:
        for second in nodes:
            if first is not second:
                old = first.client("twin")
                new = second.client("twin")
                assert not new.connack.session_present
                old.expect_disconnect(0x8E)
                new.close()
    until(lambda: sum(sessions(broker) for broker in nodes) == 0, "no session is left")


@pytest.mark.stable_cluster
def test_a_session_resumes_through_every_node(nodes):
    """With its subscriptions, and its queue in order."""
    publisher = nodes[0].client("p")
    client = nodes[0].client("s", **kept())
    client.subscribe(("follow/+", 1), ("$share/g/group/+", 1))
    reach(publisher, client, "follow/x")
    for round in range(6):
        client.disconnect()
        waiting = [f"{round} {number}" for number in range(300)]
        publisher.publish_many([("follow/x", payload) for payload in waiting], 1)
        client = nodes[(round + 1) % NODES].client("s", **kept())
        assert client.connack.session_present
        got = [client.message().payload.decode() for _ in waiting]
        assert got == waiting
        publisher.publish("group/x", f"group {round}", 1)
        assert client.message().payload == f"group {round}".encode()
    assert sum(sessions(broker) for broker in nodes) == 2, "the publisher's and one more"


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_a_clean_start_elsewhere(nodes):
    client = nodes[0].client("s", **kept())
    client.subscribe(("t", 1))
    client.close()
    client = nodes[1].client("s", clean=True, props={"session_expiry": 300})
    assert not client.connack.session_present
    client.close()
    assert sum(map(sessions, nodes)) == 1
    assert nodes[2].client("s", **kept()).connack.session_present


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_a_client_that_wanders_under_load(nodes):
    """What is acknowledged while a client changes nodes arrives."""
    publishers = [broker.client(f"p{number}") for number, broker in enumerate(nodes)]
    client, got = nodes[0].client("s", **kept()), []
    client.subscribe(("load/#", 1))
    for publisher in publishers:
        reach(publisher, client, "load/x")
    sent = []
    for round in range(12):
        client = nodes[round % NODES].client("s", **kept())
        assert client.connack.session_present
        for number, publisher in enumerate(publishers):
            payloads = [f"{round} {number} {count}" for count in range(50)]
            publisher.publish_many([("load/x", payload) for payload in payloads], 1)
            sent += payloads
        got += drain(client, 0.05)
    missing = set(sent) - set(got)
    with suppress(Timeout):
        while missing:
            missing.discard(client.message().payload.decode())
    assert not missing, sorted(missing)[:10]


@pytest.mark.parametrize("role", ["leader", pytest.param("proxy", marks=pytest.mark.variant)])
def test_a_node_dies_while_a_client_connects(nodes, role):
    """The session resumes with its whole queue, without that node."""
    leader, proxy, other = nodes
    name = store_session(leader, client_led_by(nodes, leader), ("way/#", 1))
    waiting = [str(number) for number in range(900)]
    other.client("p").publish_many([("way/x", payload) for payload in waiting], 1)
    proxy.dial().send(wire.connect(wire.V5, name, **kept()))
    victim = leader if role == "leader" else proxy
    victim.kill()
    victim.process = None
    assert collect(other, name, len(waiting)) == waiting


def all_have(nodes, count):
    """Every node comes to retain so many messages."""
    until(lambda: [broker.counter("retained.count") for broker in nodes] == [count] * len(nodes), "all retain the same", 40)


def retained(broker, name):
    """What a new subscriber gets, by topic."""
    client = broker.client(name)
    client.subscribe(("state/#", 1))
    messages = [client.message() for _ in range(int(broker.counter("retained.count")))]
    client.close()
    return {message.topic: message.payload for message in messages}


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_retained_messages_are_on_every_node(nodes):
    """Published, replaced and removed anywhere."""
    publishers = [broker.client(f"p{number}") for number, broker in enumerate(nodes)]
    for number, publisher in enumerate(publishers):
        publisher.publish(f"state/{number}", f"from {number}", 1, retain=True)
    all_have(nodes, NODES)
    for number, publisher in enumerate(publishers):
        publisher.publish(f"state/{(number + 1) % NODES}", f"later from {number}", 1, retain=True)
    wanted = {f"state/{(number + 1) % NODES}": f"later from {number}".encode() for number in range(NODES)}
    for number, broker in enumerate(nodes):
        until(lambda: retained(broker, f"s{number}") == wanted, "the last writer wins")
    publishers[2].publish("state/0", b"", 1, retain=True)
    all_have(nodes, NODES - 1)


def test_a_node_that_was_away_gets_what_is_retained(nodes):
    """What it has missed, and nothing comes back that was removed meanwhile."""
    one, other, victim = nodes
    publisher = other.client("p")
    publisher.publish_many([(f"state/{number}", "before") for number in range(10)], retain=True)
    all_have(nodes, 10)
    victim.kill()
    publisher.publish_many([(f"state/{number}", b"") for number in range(5)], retain=True)
    publisher.publish_many([(f"state/{number}", "after") for number in range(9, 1000)], retain=True)
    victim.start()

    def has_changes(broker):
        *removed, replaced = (api(broker, "GET", f"/mqtt/retainer/message/state%2F{number}") for number in (*range(5), 9))
        return all(code == 404 for code, _ in removed) and base64.b64decode(replaced[1].get("payload", "")) == b"after"

    # The count alone can be right while a node is still catching up.
    until(lambda: all(map(has_changes, nodes)), "all have the removals and the replacement", 40, 0.1)
    all_have(nodes, 995)
    assert retained(victim, "s") == retained(one, "s")


@pytest.mark.variant
def test_a_node_that_is_catching_up_misses_no_retained_message(nodes):
    """Its subscribers get what it has not been given yet."""
    one, other, victim = nodes
    victim.kill()
    other.client("p").publish_many([(f"state/{number % 100}/{number}", "x") for number in range(20_000)], retain=True)
    all_have([one, other], 20_000)
    victim.start()
    until(lambda: connected(victim) == NODES - 1, "it has met the others")
    client = victim.client("s")
    client.subscribe(("state/7/+", 0))
    assert {client.message().topic for _ in range(200)} == {f"state/7/{number}" for number in range(7, 20_000, 100)}


@pytest.mark.stable_cluster
def test_suback_that_all_nodes_stand_by(start, tmp_path, idle):
    """Nothing is missed that is published elsewhere after SUBACK, or retained before."""
    nodes = form(start, tmp_path, idle)
    clients = [broker.client(f"c{number}") for number, broker in enumerate(nodes)]
    for round in range(60):
        subscriber, publisher = clients[round % NODES], clients[(round + 1) % NODES]
        publisher.publish(f"kept/{round}", "before", 1, retain=True)
        subscriber.subscribe((f"live/{round}/+", 0), (f"kept/{round}", 0))
        publisher.publish(f"live/{round}/x", "after")
        assert sorted(subscriber.payloads(2)) == [b"after", b"before"]


def test_a_node_gives_its_clients_away(nodes):
    """Clients are told where to go, sessions follow, and the node can go without a loss."""
    leaving, staying = nodes[0], nodes[1]
    config = str(leaving.config_file())
    publisher = staying.client("p")
    for number in range(20):
        absent = leaving.client(f"absent{number}", **kept())
        absent.subscribe((f"absent/{number}", 1))
        reach(publisher, absent, f"absent/{number}")
        absent.close()
        publisher.publish(f"absent/{number}", "waits", 1)
    present = leaving.client(client_led_by(nodes, leaving), **kept())
    old = leaving.client("old", wire.V311)
    said = leaving.cli("cluster", "evacuate", "--wait", "0", "--rate", "1000", "--to", "elsewhere:1883", "--config", config)
    assert said.returncode == 0, said.stderr
    gone = present.expect_disconnect(0x9C)
    assert gone.get("server_reference") == "elsewhere:1883"
    old.expect_disconnect(None)
    until(lambda: (status(leaving)["evacuation"] or {}).get("state") == "done", "everybody has left", 40)
    assert leaving.metrics()["skein_ready"] == 0
    leaving.dial().connect("late", code=0x9C)
    leaving.terminate()
    for number in range(20):
        back = connect(staying, f"absent{number}")
        while back.message().payload != b"waits":
            pass


@pytest.mark.variant
def test_a_node_that_reaches_no_seed_admits_no_client(start, tmp_path, idle):
    key = tmp_path / "cluster.key"
    assert idle.cli("cluster", "keygen", str(key)).returncode == 0
    assert idle.cli("cluster", "keygen", str(key)).returncode == 2, "a key is never overwritten"
    port = free_port()
    settings = {"cluster.key_file": str(key), "cluster.bind": f"127.0.0.1:{port}", "cluster.seeds": f"127.0.0.9:{port}"}
    broker = start(settings | {"cluster.join_wait": "1ms"}, ready=False)
    until(lambda: "cluster_awaited" in broker.log(), "it waits for the cluster")
    broker.expect_log("denied|refused")
    assert not broker.ready()
    for _ in range(20):
        broker.dial().connect("clean", code=0x88)
        assert "broker_ready" not in broker.log()
    assert status(broker)["nodes"] == []


def test_a_store_from_another_cluster_is_refused(start, tmp_path, idle):
    node = form(start, tmp_path, idle)[-1]
    assert node.terminate() == 0
    assert node.cli("cluster", "keygen", "other.key").returncode == 0
    key, node.settings["cluster.key_file"] = node.settings["cluster.key_file"], "other.key"
    node.spawn()
    assert node.process.wait(20) == 1
    assert "`node.data_dir`: the store belongs to another cluster" in node.log()
    node.settings["cluster.key_file"] = key
    node.start()


def test_a_broker_alone_has_no_cluster(broker):
    said = broker.cli("cluster", "status", "--config", str(broker.config_file()))
    assert said.returncode == 2 and "cluster.key_file" in said.stderr
