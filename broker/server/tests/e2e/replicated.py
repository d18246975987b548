"""A cluster of three nodes that replicates its sessions."""

import itertools
import json
import urllib.error
from urllib.parse import quote

import wire
from broker import HOST, free_port, until
from raw import Closed, RawClient

ENVIRONMENT = {"SKEIN_TEST_REPLICATION": "1"}
SHARDS = (1, 2, 3)
PERSISTENT = {"clean": False, "props": {"session_expiry": 3600}}
SERVER_UNAVAILABLE = 0x88


def form(start, tmp_path, idle, more=None, text=""):
    """Starts the nodes `n0` to `n2`, and waits until they serve persistent sessions.

    `more` holds further settings, and `text` further configuration. Either may be a function of the node's
    index, so that each node's listeners get their own ports.
    """
    key = tmp_path / "cluster.key"
    made = idle.cli("cluster", "keygen", str(key))
    assert made.returncode == 0, made.stderr
    addresses = [f"{HOST}:{free_port()}" for _ in SHARDS]
    nodes = []
    for index, shards in enumerate(SHARDS):
        settings = {
            "node.name": f"n{index}",
            "node.shards": shards,
            "cluster.key_file": str(key),
            "cluster.bind": addresses[index],
            "cluster.seeds": addresses,
            "cluster.join_wait": "0s" if index == 0 else "10s",
        } | (more(index) if callable(more) else more or {})
        nodes.append(start(settings, ENVIRONMENT, text(index) if callable(text) else text))
        nodes[-1].expect_log("A node is down")
    wait_until_serving(nodes)
    return nodes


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


def discard(client):
    """Ends a client's connection and its session."""
    client.disconnect(0, {"session_expiry": 0})


def wait_until_serving(nodes):
    """Waits until each of `nodes` has accepted a sample of persistent clients."""
    for index, node in enumerate(nodes):
        for number in range(12):
            discard(connect(node, f"probe-{index}-{number}"))


def leader(nodes, client_id):
    """The node that runs the existing session of `client_id`, according to the first of `nodes`."""

    def lookup():
        try:
            return json.loads(nodes[0].get(f"/api/v5/clients/{quote(client_id, safe='')}"))["node"]
        except urllib.error.HTTPError as error:
            assert error.code == 404, error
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
