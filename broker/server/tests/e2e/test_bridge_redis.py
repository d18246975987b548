"""Redis streams as a source, and actions behind Sentinel and in a cluster."""

import contextlib
import re

import pytest

import targets
from broker import HOST, free_port, until
from databases import SECRET
from targets import Bridge, example
from test_redis_topologies import Node

pytestmark = [pytest.mark.skein, pytest.mark.integration]
USER = f'user skein on ">{SECRET}" ~* &* +@all'


@pytest.fixture
def servers():
    """Starts servers. Requested before `start`, so that they outlive the brokers."""
    with contextlib.ExitStack() as stack:

        def keep(server):
            stack.callback(server.remove)
            return server

        yield keep


def test_a_stream_reaches_a_device_and_nothing_unacknowledged_is_lost(servers, start):
    redis = servers(targets.Redis())
    connector = {"parameters.server": f"{HOST}:{redis.port}", "parameters.password": SECRET}
    bridge = Bridge(start, example("Redis streams"), "redis", connector).connected()
    session = {"clean": False, "props": {"session_expiry": 600}}
    device = bridge.broker.client("lamp", **session)
    device.subscribe(("devices/lamp/commands", 1))

    def receive(device, last: bytes) -> set[bytes]:
        found = set()
        while last not in found:
            found.add(device.message(30).payload)
        until(lambda: redis.tell("XPENDING", "commands", "skein-commands")[0] == 0, "all is acknowledged")
        return found

    redis.tell("XADD", "commands", "*", "device", "lamp", "payload", "on")
    assert receive(device, b"on") == {b"on"}

    # As if the killed broker had read this entry, and had not stored it.
    bridge.broker.kill()
    redis.tell("XADD", "commands", "*", "device", "lamp", "payload", "read")
    redis.tell("XREADGROUP", "GROUP", "skein-commands", "skein", "STREAMS", "commands", ">")
    redis.tell("XADD", "commands", "*", "device", "lamp", "payload", "new")
    bridge.restart(connector)
    device = bridge.broker.client("lamp", **session)
    assert receive(device, b"new") - {b"on"} == {b"read", b"new"}

    redis.stop()
    bridge.disconnected()
    redis.start()
    redis.tell("XADD", "commands", "*", "device", "lamp", "payload", "off")
    assert receive(device, b"off") == {b"off"}


def test_an_action_follows_the_master_that_sentinel_names(servers, start):
    first, second = servers(Node(USER)), servers(Node(USER))
    sentinel = servers(Node(f"sentinel monitor main {HOST} {first.port} 1", sentinel=True))
    # Nothing listens at the first address.
    sentinels = f"{HOST}:{free_port()},{HOST}:{sentinel.port}"
    parameters = {"redis_type": "sentinel", "servers": sentinels, "sentinel": "main", "password": SECRET}
    bridge = Bridge(start, example("Redis"), "redis", {"parameters": parameters})
    bridge.publish([1])
    bridge.finishes(1)

    # The old master now refuses writes, as after a failover.
    assert first.tell("REPLICAOF", HOST, free_port()) == "OK"
    bridge.publish([2, 3])
    bridge.reports("READONLY")
    assert sentinel.tell("SENTINEL", "REMOVE", "main") == "OK"
    assert sentinel.tell("SENTINEL", "MONITOR", "main", HOST, second.port, 1) == "OK"
    bridge.finishes(3)
    assert (first.tell("XLEN", "readings"), second.tell("XLEN", "readings")) == ("1", "2")


def cluster(servers) -> list[Node]:
    nodes = [servers(Node(USER, "cluster-enabled yes", "cluster-require-full-coverage no")) for _ in range(2)]
    for number, node in enumerate(nodes):
        assert node.tell("CLUSTER", "ADDSLOTSRANGE", number * 8192, number * 8192 + 8191) == "OK"
    nodes[0].tell("CLUSTER", "MEET", HOST, nodes[1].port, nodes[1].bus_port)
    until(lambda: all("cluster_state:ok" in it.tell("CLUSTER", "INFO") for it in nodes), "it is a cluster", 30, 0.1)
    return nodes


def test_an_action_writes_to_all_nodes_of_a_cluster(servers, start):
    nodes = cluster(servers)
    parameters = {"redis_type": "cluster", "servers": f"{HOST}:{nodes[0].port}", "password": SECRET}
    action = {"parameters.command_template": ["INCRBY", "key:${temp}", "${temp}"]}
    bridge = Bridge(start, example("Redis"), "redis", {"parameters": parameters}, action)
    bridge.publish(["hot", *range(20)])
    bridge.finishes(20, failed=1)
    sizes = [int(node.tell("DBSIZE")) for node in nodes]
    assert sum(sizes) == 20 and all(sizes)


@pytest.mark.variant
def test_a_cluster_node_that_is_down_delays_only_its_clients(servers, start):
    nodes = cluster(servers)
    # Without a majority of the masters, the other node would stop too.
    assert nodes[0].tell("CONFIG", "SET", "cluster-node-timeout", 600_000) == "OK"
    parameters = {"redis_type": "cluster", "servers": f"{HOST}:{nodes[0].port}", "password": SECRET}
    action = {"parameters.command_template": ["RPUSH", "${clientid}", "${temp}"]}
    action |= {"resource_opts.reject_after": "100ms", "resource_opts.inflight_window": 1}
    bridge = Bridge(start, example("Redis"), "redis", {"parameters": parameters}, action).connected()
    # The key `a` is on the second node, and `b` on the first.
    nodes[1].stop()
    bridge.publish([1, 2, 3], client_id="a")
    until(lambda: bridge.state(more="/metrics")["metrics"]["retried"], "a command has failed", 30, 0.05)
    for count in range(1, 11):
        bridge.publish([count], client_id="b")
        bridge.finishes(count)
    nodes[1].start()
    bridge.finishes(13)
    assert nodes[1].tell("LRANGE", "a", 0, -1).split() == ["1", "2", "3"]


def test_a_timeout_repeats_no_command_of_another_action(servers, start):
    redis = servers(Node(USER))
    stuck = """
    actions.redis.stuck { connector = main, parameters.command_template = [BLPOP, empty, "0"] }
    actions.redis.stuck.resource_opts.request_timeout = 100ms
    rule_engine.rules.stuck { sql = "SELECT * FROM \\"sensors/#\\"", actions = ["redis:stuck"] }
    """
    connector = {"parameters.server": f"{HOST}:{redis.port}", "parameters.password": SECRET}
    action = {"parameters.command_template": ["BLMOVE", "from", "to", "LEFT", "RIGHT", "0"]}
    bridge = Bridge(start, example("Redis") + stuck, "redis", connector, action)
    bridge.publish([1])

    def calls(command: str) -> int:
        found = re.search(rf"cmdstat_{command}:calls=(\d+)", redis.tell("INFO", "commandstats"))
        return int(found[1]) if found else 0

    until(lambda: calls("blpop") >= 3 and "cmd=blmove" in redis.tell("CLIENT", "LIST"), "both wait", 30, 0.05)
    redis.tell("RPUSH", "from", 1)
    bridge.finishes(1)
    assert bridge.state(more="/metrics")["metrics"]["retried"] == 0


@pytest.mark.variant
def test_an_action_leaves_a_writable_master_before_the_next_health_check(servers, start):
    first, second = servers(Node(USER)), servers(Node(USER))
    sentinel = servers(Node(f"sentinel monitor main {HOST} {first.port} 1", sentinel=True))
    parameters = {"redis_type": "sentinel", "servers": f"{HOST}:{sentinel.port}", "sentinel": "main"}
    connector = {"parameters": parameters | {"password": SECRET}, "resource_opts.health_check_interval": "1h"}
    bridge = Bridge(start, example("Redis"), "redis", connector).connected()
    assert sentinel.tell("SENTINEL", "REMOVE", "main") == "OK"
    assert sentinel.tell("SENTINEL", "MONITOR", "main", HOST, second.port, 1) == "OK"
    until(lambda: bridge.publish([1]) or second.tell("XLEN", "readings") != "0", "the new master is used", 30, 0.1)


@pytest.mark.variant
def test_min_replicas_holds_messages_until_there_is_a_replica(servers, start):
    master = servers(Node(USER))
    connector = {"parameters.server": f"{HOST}:{master.port}", "parameters.password": SECRET}
    bridge = Bridge(start, example("Redis"), "redis", connector, {"parameters.min_replicas": 1})
    bridge.publish([1])
    bridge.reports("only 0 of 1 replicas")
    assert master.tell("XLEN", "readings") == "0"
    replica = servers(Node(USER, f"replicaof {HOST} {master.port}"))
    bridge.finishes(1)
    assert replica.tell("XLEN", "readings") != "0"


@pytest.mark.variant
def test_readonly_leads_to_a_new_connection(servers, start):
    redis = servers(Node(USER))
    connector = {"parameters.server": f"{HOST}:{redis.port}", "parameters.password": SECRET}
    bridge = Bridge(start, example("Redis"), "redis", connector).connected()
    assert redis.tell("REPLICAOF", HOST, free_port()) == "OK"

    def connections() -> set[str]:
        return {line.split()[0] for line in redis.tell("CLIENT", "LIST").splitlines() if "user=skein" in line}

    before = connections()
    bridge.publish([1])
    until(lambda: connections() - before, "it reconnects", 30, 0.05)
    assert redis.tell("REPLICAOF", "NO", "ONE") == "OK"
    bridge.finishes(1)
