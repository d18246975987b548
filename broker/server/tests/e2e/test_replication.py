"""Replicated sessions on three real processes: failover, restarts and minorities."""

import itertools
import shutil
import signal
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress

import pytest

import wire
from bridges import ok
from broker import until
from raw import Closed, Timeout
from replicated import (
    PERSISTENT,
    SERVER_UNAVAILABLE,
    client_led_by,
    connect,
    form,
    leader,
    start_all,
    try_connect,
    wait_until_replicated,
)
from test_cluster_management import group, settle
from test_queues import wait_for_alarm

pytestmark = [pytest.mark.skein, pytest.mark.cluster]

SESSION_TAKEN_OVER = 0x8E
QUOTA_EXCEEDED = 0x97
WINDOW = 4


@pytest.fixture
def nodes(start, tmp_path, idle):
    return form(start, tmp_path, idle)


def crash(*nodes):
    """Kills the processes at the same time, and leaves their clients to notice."""
    for node in nodes:
        node.process.kill()
    for node in nodes:
        node.process.wait(20)
        node.process = None
        node.check_log()


class Load:
    """QoS 1 traffic. Each node leads a publisher, two online subscribers and an offline one, and has a clean publisher.

    Clients reconnect to the nodes in `targets`. A payload is its publisher's ID and a sequence number.
    """

    def __init__(self, nodes, pause=0.1):
        self.pause = pause
        self.targets, self.is_publishing, self.is_receiving = nodes, True, True
        self.acknowledged, self.received, self.offline, self.jobs = {}, {}, [], []
        for index, node in enumerate(nodes):
            roles = ("local", "proxied", "offline", "publisher")
            local, proxied, offline, publisher = (client_led_by(nodes, node, role) for role in roles)
            for name in (local, proxied, offline):
                client = connect(node, name)
                assert client.subscribe(("load/#", 1)).codes == [1]
                client.disconnect()
                self.received[name] = {}
            self.offline.append(offline)
            self.acknowledged |= {publisher: [], f"clean-{index}": []}
            self.jobs += [
                (self.receive, local, index),
                (self.receive, proxied, index + 1),
                (self.publish, publisher, index + 1, {}),
                (self.publish, f"clean-{index}", index, {"clean": True, "props": None}),
            ]

    def __enter__(self):
        self.pool = ThreadPoolExecutor(len(self.jobs) + len(self.offline))
        self.futures = [self.pool.submit(*job) for job in self.jobs]
        return self

    def __exit__(self, *_):
        self.is_publishing = self.is_receiving = False
        self.pool.shutdown()
        self.check_clients()

    def check_clients(self):
        for future in self.futures:
            if future.done():
                future.result()

    def reconnect(self, name, index, arguments):
        def attempt():
            targets = self.targets
            node = targets[index % len(targets)]
            with suppress(OSError, Timeout):
                client = try_connect(node, name, **arguments)
                return client and (node, client)

        return until(attempt, f"{name} reconnects", 40, 0.1)

    def next_packet(self, node, client):
        while self.is_receiving and node in self.targets:
            with suppress(Timeout):
                packet = client.recv(0.2)
                if packet.kind == wire.DISCONNECT:
                    break
                return packet
        raise Closed

    def publish(self, name, index, arguments):
        payloads = (f"{name} {number}".encode() for number in itertools.count())
        while self.is_publishing:
            node, client = self.reconnect(name, index, arguments)
            with client, suppress(Closed, OSError):
                while self.is_publishing:
                    window = {client.next_id(): next(payloads) for _ in range(WINDOW)}
                    client.send(b"".join(wire.publish(f"load/{name}", it, 1, key) for key, it in window.items()))
                    for packet_id, payload in window.items():
                        packet = self.next_packet(node, client)
                        assert (packet.kind, packet.packet_id) == (wire.PUBACK, packet_id), packet
                        if packet.code < 0x80:
                            self.acknowledged[name].append(payload)
                    # Limits the rate to what the subscribers' threads can read.
                    with suppress(Timeout):
                        client.expect(wire.DISCONNECT, self.pause)

    def receive(self, name, index):
        while self.is_receiving:
            node, client = self.reconnect(name, index, {})
            assert client.resumed, f"{name} has lost its session"
            with client, suppress(Closed, OSError):
                while True:
                    packet = self.next_packet(node, client)
                    assert packet.kind == wire.PUBLISH, packet
                    self.received[name].setdefault(packet.payload)
                    client.acknowledge(packet)

    def advance(self):
        """Waits until every publisher has had several more windows acknowledged."""
        goals = {name: len(payloads) + 4 * WINDOW for name, payloads in self.acknowledged.items()}

        def has_advanced():
            self.check_clients()
            return all(len(self.acknowledged[name]) >= goal for name, goal in goals.items())

        until(has_advanced, "all publishers get acknowledgements", 40)

    def audit(self):
        """Every subscriber gets every acknowledged message, and the first copies in their publisher's order."""
        self.is_publishing = False
        for job, future in zip(self.jobs, self.futures, strict=True):
            if job[0] == self.publish:
                future.result(20)
        self.futures += [self.pool.submit(self.receive, name, index) for index, name in enumerate(self.offline)]
        expected = set().union(*self.acknowledged.values())

        def missing():
            gaps = {name: sorted(expected - set(received))[:5] for name, received in self.received.items()}
            return {name: gap for name, gap in gaps.items() if gap}

        with suppress(AssertionError):
            until(lambda: not missing(), "the assertion below names what is missing", 20, 0.1)
        self.check_clients()
        assert not missing()
        for (name, received), payloads in itertools.product(self.received.items(), self.acknowledged.values()):
            own = set(payloads)
            assert [payload for payload in list(received) if payload in own] == payloads, name

    def audit_group(self, members):
        """After `audit`: the offline members of a shared subscription together get every acknowledged message."""
        received, expected = {}, set().union(*self.acknowledged.values())
        self.received |= dict.fromkeys(members, received)
        self.futures += [self.pool.submit(self.receive, name, index) for index, name in enumerate(members)]
        until(lambda: expected <= set(received), "the group has every acknowledged message", 20, 0.1)


@pytest.mark.variant
def test_sessions_survive_the_loss_of_a_node_with_its_data(nodes):
    controller = group(nodes[0])["leader"]
    victim = next(node for node in nodes if node.settings["node.name"] == controller)
    survivors = [node for node in nodes if node is not victim]
    members = [client_led_by(nodes, node, "member") for node in (victim, survivors[0])]
    for name in members:
        client = connect(victim, name)
        assert client.subscribe(("$share/group/load/#", 1)).codes == [1]
        client.disconnect()
    with Load(nodes) as load:
        load.advance()
        assert victim.client("retainer").publish("state", "last", 1, retain=True).code < 0x80
        crash(victim)
        shutil.rmtree(victim.folder / "data")
        load.targets = survivors
        load.advance()

        # The emptied node gets all clients from its first moment.
        load.targets = [victim]
        victim.start()
        load.advance()

        wait_until_replicated(nodes)
        settle(*nodes)
        crash(survivors[0])
        load.advance()
        load.audit()
        load.audit_group(members)
    for index, node in enumerate((survivors[1], victim)):
        client = node.client(f"reader-{index}")
        client.subscribe(("state", 1))
        assert client.message().payload == b"last"


def test_sessions_survive_a_pause_of_one_node_and_a_crash_of_all(nodes):
    with Load(nodes) as load:
        load.advance()
        nodes[1].process.send_signal(signal.SIGSTOP)
        try:
            load.targets = [nodes[0], nodes[2]]
            load.advance()
        finally:
            nodes[1].process.send_signal(signal.SIGCONT)
        load.targets = [nodes[1]]
        load.advance()
        wait_until_replicated(nodes)

        crash(*nodes)
        load.targets = nodes
        for node, shards in zip(nodes, (2, 3, 1), strict=True):
            node.settings["node.shards"] = shards
        start_all(nodes)
        load.advance()
        load.audit()


@pytest.mark.variant
def test_a_lost_node_causes_wills_only_for_the_devices_that_stay_away(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, {"cluster.will_grace": "8s"}, shards=(1, 1, 1))
    kept, _, lost = nodes
    watcher = connect(kept, client_led_by(nodes, kept, "watcher"))
    watcher.subscribe(("state", 1))
    lost.client("clean", will=wire.Will("state", b"clean", 1))
    gone, back = (client_led_by(nodes, lost, name) for name in ("gone", "back"))
    connect(lost, gone, will=wire.Will("state", b"gone", 1))
    connect(kept, back, will=wire.Will("state", b"back", 1))
    # On a busy machine, waiting for the exit first would use up the grace period.
    lost.process.kill()
    returned = connect(kept, back)
    crash(lost)

    assert {watcher.recv(60).payload for _ in range(2)} == {b"clean", b"gone"}
    returned.publish("state", "last", 1)
    assert watcher.message().payload == b"last"
    assert "cluster_change" in kept.get(f"/api/v5/clients/{back}/why")


def test_a_minority_refuses_until_a_majority_is_back(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, {"cluster.session_wait": "3s", "store.wait_max": "1s"})
    alone, returning, lost = nodes
    names = [client_led_by(nodes, node) for node in nodes]
    for name in names:
        client = connect(alone, name)
        client.subscribe(("stored", 1))
        client.disconnect()
    publisher = alone.client("publisher")
    assert publisher.publish("stored", "before", 1).code == 0
    crash(returning, lost)

    publisher.send(wire.publish("stored", "during", 1, publisher.next_id()))
    clients = [alone.dial() for _ in names]
    for name, client in zip(names, clients, strict=True):
        client.send(wire.connect(wire.V5, name, **PERSISTENT))
    assert [client.expect(wire.CONNACK).code for client in clients] == [SERVER_UNAVAILABLE] * 3
    # The message is in the log, and can still be committed.
    assert publisher.expect(wire.DISCONNECT).code == QUOTA_EXCEEDED
    for name in names:
        assert "unavailable" in alone.get(f"/api/v5/clients/{name}/why")
    wait_for_alarm(alone, "node_not_ready/no_majority")
    assert "No majority" in alone.cli("status", "--config", str(alone.config_file())).stdout

    returning.start()
    for name in names:
        client = connect(alone, name)
        assert client.resumed and client.message().payload == b"before"


@pytest.mark.stable_cluster
def test_a_client_id_has_one_connection_in_the_cluster(nodes):
    name = client_led_by(nodes, nodes[0])
    previous = nodes[1].client(name)
    for node in (nodes[2], nodes[0], nodes[1]):
        client = node.client(name)
        previous.expect_disconnect(SESSION_TAKEN_OVER)
        previous = client
    stored = connect(nodes[2], name)
    previous.expect_disconnect(SESSION_TAKEN_OVER)
    clean = nodes[1].client(name)
    stored.expect_disconnect(SESSION_TAKEN_OVER)
    clean.disconnect()
    stored = connect(nodes[2], name)
    assert not stored.resumed

    assert leader(nodes[::-1], name) is nodes[0]
    ok(nodes[1], "DELETE", f"/clients/{name}")
    stored.expect(wire.DISCONNECT)
