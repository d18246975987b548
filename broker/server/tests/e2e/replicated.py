"""Forms clusters, waits for their state, and connects persistent clients to them."""

import itertools
import json
import shutil
import signal
import urllib.error
from contextlib import suppress
from pathlib import Path
from urllib.parse import quote

import wire
from broker import HOST, Broker, free_port, until
from raw import Closed, RawClient

SHARDS = (1, 2, 3)
SMALL = {"cluster.partitions": 12}
PERSISTENT = {"clean": False, "props": {"session_expiry": 3600}}
SERVER_UNAVAILABLE = 0x88
# What a node warns of when another one stops, as at the end of every test.
PEER_WARNINGS = "A node is down"
# Longer than a busy machine stalls a node.
LONG_FAILOVER_TIMEOUT = "30s"
# Event-loop lag is wall time, so with the default of 50 ms other tests' load makes a node refuse clients.
SHARED_CPUS = {"overload_protection.max_delay": "1s"}
# Further settings for the nodes of the running test, set by conftest.py.
defaults: dict[str, str] = {}


def form(start, tmp_path, idle, more=None, text="", shards=SHARDS):
    """Starts the nodes `n0`, `n1` and so on, one for each count in `shards`, and waits until the cluster is settled.

    `more` holds further settings, and `text` further configuration. Either may be a function of the node's
    index, so that each node's listeners get their own ports.
    """
    key = tmp_path / "cluster.key"
    made = idle.cli("cluster", "keygen", str(key))
    assert made.returncode == 0, made.stderr
    addresses = [f"127.0.0.{index + 1}:{free_port()}" for index in range(len(shards))]
    nodes = []
    for index, count in enumerate(shards):
        settings = {
            **SHARED_CPUS,
            "node.name": f"n{index}",
            "node.shards": count,
            "cluster.key_file": str(key),
            "cluster.bind": addresses[index],
            "cluster.seeds": addresses,
            # The first node has no cluster to wait for.
            "cluster.join_wait": "0s" if index == 0 else "10s",
        } | (more(index) if callable(more) else more or {})
        nodes.append(start(defaults | settings, text=text(index) if callable(text) else text, ready=False))
        nodes[-1].expect_log(PEER_WARNINGS)
    wait_until_settled(nodes)
    # If the first node loses its data, it must not found a second cluster.
    nodes[0].settings["cluster.join_wait"] = nodes[-1].settings["cluster.join_wait"]
    return nodes


def join(start, seed, name, more=None):
    """Starts a further node, and waits until it is ready."""
    shared = SHARED_CPUS | {key: seed.settings[key] for key in ("cluster.key_file", "cluster.seeds")}
    node = start(shared | {"node.name": name, "cluster.bind": f"{HOST}:{free_port()}"} | (more or {}))
    node.expect_log(PEER_WARNINGS)
    return node


def start_all(nodes):
    """Starts stopped nodes that need each other for a majority, and waits until they are ready."""
    for node in nodes:
        node.spawn()
    until(lambda: all(node.ready() for node in nodes), "the nodes are ready", 40, 0.2)


def lose(node):
    """Kills a node for good, and deletes its data."""
    node.kill()
    node.check_log()
    node.process = None
    shutil.rmtree(node.folder / "data")


def suspend(node: Broker) -> None:
    """Sends SIGSTOP, and waits for its effect: all threads run on until one of them is scheduled to take the signal."""
    node.process.send_signal(signal.SIGSTOP)
    until(lambda: "State:\tT" in Path(f"/proc/{node.process.pid}/status").read_text(), "the node is suspended")


def status(node):
    return json.loads(node.get("/cluster?format=json"))


def connected(node):
    """The number of other nodes to which every shard has a link."""
    return sum(other["state"] == "up" and other["links_open"] == other["links"] for other in status(node)["nodes"])


def wait_for_partitions(nodes, condition, what, timeout):
    """Waits until `nodes` are the live nodes, ready and linked, and `condition` holds for the status of each."""

    def holds(node):
        partitions = node.ready() and status(node)["partitions"]
        if not partitions or sum(each["live"] for each in partitions["nodes"]) != len(nodes):
            return False
        return condition(partitions) and connected(node) == len(nodes) - 1

    try:
        until(lambda: all(map(holds, nodes)), what, timeout, 0.2)
    except AssertionError as error:
        error.add_note(str([(node.ready(), status(node)) for node in nodes]))
        raise


def wait_until_replicated(nodes, timeout=60):
    """Waits until all replicas are in sync, so that any of `nodes` may fail. Partitions may still move."""
    wait_for_partitions(nodes, lambda it: not it["under_replicated"], "all replicas are in sync", timeout)


def wait_until_settled(nodes, timeout=90):
    """Waits until all replicas are in sync and no partition will move, which would disconnect its clients."""
    wait_for_partitions(nodes, lambda it: it["balanced"], "the cluster is settled", timeout)


def try_connect(node, client_id, **arguments):
    """A persistent MQTT 5 client over TCP, or None if its partition is unavailable."""
    client = RawClient(node.address)
    node.clients.append(client)
    client.send(wire.connect(wire.V5, client_id, **(PERSISTENT | arguments)))
    try:
        client.connack = client.expect(wire.CONNACK)
        if client.connack.code == 0:
            return client
        assert client.connack.code == SERVER_UNAVAILABLE, client.connack
    except Closed:
        pass
    client.close()
    return None


def connect(node, client_id, **arguments):
    """Like `try_connect`, but retries as a device does."""
    return until(lambda: try_connect(node, client_id, **arguments), f"{client_id} is accepted", 40, 0.1)


def collect(node, client_id, count, **arguments):
    """The first `count` different payloads of an existing session. Reconnects if its partition moves."""
    payloads = {}
    while len(payloads) < count:
        with connect(node, client_id, **arguments) as client, suppress(Closed, ConnectionError):
            assert client.resumed, f"{client_id} has lost its session"
            while len(payloads) < count and (packet := client.recv(30)).kind == wire.PUBLISH:
                payloads.setdefault(packet.payload.decode())
                client.acknowledge(packet)
    return list(payloads)


def store_session(node, client_id, *filters, **arguments):
    """Leaves an offline session with these subscriptions, and returns its client ID."""
    client = connect(node, client_id, **arguments)
    assert max(client.subscribe(*filters).codes) < 0x80
    client.disconnect()
    return client_id


def discard(client):
    """Ends a client's connection and its session."""
    client.disconnect(0, {"session_expiry": 0})


def wait_until_serving(nodes, **arguments):
    """Waits until each of `nodes` has accepted a sample of persistent clients."""
    for index, node in enumerate(nodes):
        for number in range(12):
            discard(connect(node, f"probe-{index}-{number}", **arguments))


def leader(nodes, client_id):
    """The node that runs the existing session of `client_id`, according to the first of `nodes`."""

    def lookup():
        try:
            return json.loads(nodes[0].get(f"/api/v5/clients/{quote(client_id, safe='')}"))["node"]
        except urllib.error.HTTPError as error:
            assert error.code in (404, 503), error
            return None

    name = until(lookup, f"{client_id} has a session")
    return next(node for node in nodes if node.settings["node.name"] == name)


def client_led_by(nodes, node, prefix="client"):
    """A client ID without a session, whose partition `node` leads. Every other node proxies it."""
    for number in itertools.count():
        assert number < 100, "the node leads no partition"
        client_id = f"{prefix}-{nodes.index(node)}-{number}"
        client = connect(nodes[0], client_id)
        found = leader(nodes, client_id)
        discard(client)
        if found is node:
            return client_id
