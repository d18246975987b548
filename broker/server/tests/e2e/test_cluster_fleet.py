"""A fleet survives the loss and the replacement of one of three nodes.

Each device has a user, two ACL rules, a stored session and a retained status.
"""

import hashlib
import json
import os
import random
import re
import subprocess
import time
from contextlib import contextmanager, suppress

import pytest

import wire
from bridges import ok
from broker import HOST, until
from links import loadgen
from raw import Closed, RawClient
from replicated import PEER_WARNINGS, SERVER_UNAVAILABLE, form, lose, wait_until_settled

pytestmark = [pytest.mark.skein, pytest.mark.cluster]
ACCESS = """
authentication = [{backend = built_in_database, password_hash_algorithm.name = sha256}]
authorization.sources = [{type = built_in_database}]
"""
USERS = "/authentication/password_based:built_in_database"
RULES = "/authorization/sources/built_in_database/rules/users"
BAD_PASSWORD, NOT_AUTHORIZED, SERVER_BUSY, QUOTA_EXCEEDED = 0x86, 0x87, 0x89, 0x97
TRANSIENT = {SERVER_UNAVAILABLE, SERVER_BUSY, QUOTA_EXCEEDED}
EXPIRY_S = 86_400
WARNINGS = f"{PEER_WARNINGS}|shard_overloaded|log_throttled"
SCENARIO = """
name = "fill"

[[stage]]
name = "subscribe"
do = [{ verb = "connect", groups = ["devices"], window = 100 }]
until = "sent"
at_most = "15s"

[[stage]]
name = "report"
do = [{ verb = "publish", groups = ["devices"] }]
until = "sent"
at_most = "15s"

[[stage]]
name = "leave"
do = [{ verb = "disconnect", groups = ["devices"], forget = false }]
until = "sent"
at_most = "15s"

[[group]]
name = "devices"
clients = %(count)d
client_id = "%(name)s"
username = "%(name)s"
password = "secret-%(name)s"
clean_start = false
session_expiry_s = %(expiry)d
subscribe = [{ filter = "fleet/%(name)s/commands/#", qos = 1 }]

[group.publish]
topic = "fleet/%(name)s/status"
payload = '{"device": "%(name)s"}'
qos = 1
retain = true
unacknowledged = 1
limit = 1
"""


class Unavailable(Exception):
    """The cluster has asked the client to try again."""


def retry(what, action, *arguments):
    """Repeats an action through failovers and overload, as a device does. A wrong answer fails at once."""

    def attempt():
        with suppress(Unavailable, Closed, ConnectionError):
            action(*arguments)
            return True

    until(attempt, what, 180, 0.2)


def receive(client, kind):
    packet = client.recv(60)
    if packet.kind == wire.DISCONNECT:
        raise Unavailable
    assert packet.kind == kind, packet
    return packet


@contextmanager
def login(node, name, code=0, **arguments):
    with RawClient(node.address) as client:
        defaults = {"client_id": name, "user": name, "password": f"secret-{name}".encode()}
        client.send(wire.connect(**defaults | arguments))
        client.connack = receive(client, wire.CONNACK)
        if client.connack.code in (SERVER_UNAVAILABLE, SERVER_BUSY):
            raise Unavailable
        assert client.connack.code == code, name
        yield client


def user(name):
    return {"user_id": name, "salt": "salt", "password_hash": hashlib.sha256(f"saltsecret-{name}".encode()).hexdigest()}


def rules(name):
    topics = {"publish": f"fleet/{name}/status", "subscribe": f"fleet/{name}/commands/#"}
    return {"username": name, "rules": [{"permission": "allow", "action": a, "topic": t} for a, t in topics.items()]}


def enrol(node, names):
    ok(node, "POST", f"{USERS}/import_users", [user(name) for name in names])
    ok(node, "POST", RULES, [rules(name) for name in names])


def provision(node, batch, count, folder):
    """The devices of a batch subscribe, report their status and leave."""
    scenario = folder / "fill.toml"
    scenario.write_text(SCENARIO % {"name": f"dev-{batch}-${{i}}", "count": count, "expiry": EXPIRY_S})
    command = [loadgen(), "run", str(scenario), "-h", HOST, "-p", str(node.port)]
    command += ["--allow", "disconnects,refusals", "--json", "-"]
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    assert result.returncode == 0, result.stderr + result.stdout
    report = json.loads(result.stdout)
    warnings, checks = report["warnings"], report["checks"]
    # The warnings have the reason code of each refusal and DISCONNECT.
    assert {int(code, 16) for code in re.findall(r"\((0x\w\w)\)", str(warnings))} <= TRANSIENT, warnings
    if warnings or checks["disconnected"] or checks["unready"]:
        print(warnings, checks)
        raise Unavailable


def fill(nodes, batches, size, folder):
    backend = user("backend") | {"is_superuser": True}
    ok(nodes[0], "POST", f"{USERS}/import_users", [backend])
    for batch in range(batches):
        enrol(nodes[batch % len(nodes)], [f"dev-{batch}-{index}" for index in range(size)])
    until(lambda: all(has_access_records(node, batches * size) for node in nodes), "all nodes know the fleet", 600, 0.2)
    print(time.strftime("%X"), "enrolled")
    for batch in range(batches):
        retry(f"batch {batch} has its sessions", provision, nodes[batch % len(nodes)], batch, size, folder)


def has_access_records(node, devices):
    counts = [ok(node, "GET", f"{path}?limit=1")["meta"]["count"] for path in (f"{USERS}/users", RULES)]
    return counts == [devices + 1, devices]


def send_command(node, names, command):
    with login(node, "backend") as client:
        for name in names:
            client.send(wire.publish(f"fleet/{name}/commands/set", command, 1, client.next_id()))
            code = receive(client, wire.PUBACK).code
            if code in TRANSIENT:
                raise Unavailable
            assert code == 0, name


def check_access(node, name):
    """A clean session is authenticated and authorized by the node that it connects to."""
    with login(node, name, BAD_PASSWORD, client_id="probe", password=b"secret-backend"):
        pass
    with login(node, name, client_id="probe") as client:
        client.send(wire.subscribe(1, f"fleet/{name}/commands/#", "fleet/other/commands/#"))
        assert list(receive(client, wire.SUBACK).codes) == [0, NOT_AUTHORIZED], name
        for owner in (name, "other"):
            client.send(wire.publish(f"fleet/{owner}/status", b"", 1, client.next_id()))
            assert (receive(client, wire.PUBACK).code == NOT_AUTHORIZED) == (owner == "other"), name


def check_status(node, name):
    with login(node, "backend") as client:
        client.send(wire.subscribe(1, f"fleet/{name}/status"))
        receive(client, wire.SUBACK)
        # The empty message of `check_access` may still be on its way.
        while not (message := receive(client, wire.PUBLISH)).retain:
            pass
        assert json.loads(message.payload)["device"] == name


def check_queue(node, name, commands):
    """Acknowledges nothing, so that it can be repeated. A command whose sending was repeated arrives twice."""
    with login(node, name, clean=False, props={"session_expiry": EXPIRY_S}) as client:
        assert client.resumed, f"{name} has lost its session"
        received = []
        while commands[-1] not in received:
            message = receive(client, wire.PUBLISH)
            assert message.topic == f"fleet/{name}/commands/set"
            received.append(message.payload)
        assert list(dict.fromkeys(received)) == commands, name


def check(nodes, names, commands):
    for index, name in enumerate(names):
        node = nodes[index % len(nodes)]
        retry(f"{name} logs in", check_access, node, name)
        retry(f"{name} has its status", check_status, node, name)
        retry(f"{name} has its commands", check_queue, node, name, commands)


def wait_for_fleet(nodes, devices, timeout, stage):
    """Waits until the cluster has every session once, and each node has every status."""

    def is_complete():
        sessions = sum(node.counter("sessions.count") for node in nodes)
        return sessions == devices and all(node.counter("retained.count") == devices for node in nodes)

    until(is_complete, f"the fleet is complete when {stage}", timeout, 0.2)
    print(time.strftime("%X"), stage)
    for node in nodes:
        metrics = node.metrics()
        cpu, memory = metrics["process_cpu_seconds_total"], metrics["process_resident_memory_bytes"]
        print(f"  {node.settings['node.name']}: {cpu:.0f} CPU-seconds, {memory / 2**20:.0f} MiB")


def kill_and_replace(start, nodes, batches, size, samples, folder):
    devices = batches * size
    timeout = 120 + devices // 1000
    for node in nodes:
        node.expect_log(WARNINGS)
    fill(nodes, batches, size, folder)
    names = [f"dev-{number // size}-{number % size}" for number in random.sample(range(devices), 2 * samples)]
    early, late = names[:samples], names[samples:]
    wait_until_settled(nodes, timeout)
    wait_for_fleet(nodes, devices, timeout, "filled")

    victim, *nodes = nodes
    retry("the first command is queued", send_command, victim, names, b"1")
    lose(victim)
    wait_for_fleet(nodes, devices, timeout, "a node is lost")
    retry("the second command is queued", send_command, nodes[0], names, b"2")
    check(nodes, early, [b"1", b"2"])

    shared = {key: value for key, value in victim.settings.items() if key.startswith(("cluster.", "overload"))}
    new = start(shared | {"node.name": "new"}, text=ACCESS, ready=False)
    new.expect_log(WARNINGS)
    until(new.ready, "the new node is ready", timeout, 0.2)
    assert has_access_records(new, devices)
    nodes.append(new)
    wait_until_settled(nodes, timeout)
    wait_for_fleet(nodes, devices, timeout, "it is replaced")
    assert new.counter("sessions.count") > devices / 5
    retry("the third command is queued", send_command, new, late, b"3")
    check([new], late, [b"1", b"2", b"3"])


@pytest.mark.variant
@pytest.mark.timeout(900)
def test_a_small_fleet(start, tmp_path, idle):
    # The balancer would take half a minute to give the new node its share of 256 partitions.
    nodes = form(start, tmp_path, idle, {"cluster.partitions": 24}, ACCESS, shards=(1, 1, 1))
    kill_and_replace(start, nodes, batches=3, size=500, samples=15, folder=tmp_path)


@pytest.mark.slow
@pytest.mark.serial
@pytest.mark.timeout(7200)
def test_a_million_devices(start, tmp_path, idle, monkeypatch):
    monkeypatch.setattr("replicated.SHARED_CPUS", {})
    nodes = form(start, tmp_path, idle, text=ACCESS, shards=(1, 1, 1))
    devices = int(os.environ.get("E2E_DEVICES", "1000000"))
    kill_and_replace(start, nodes, batches=devices // 2000, size=2000, samples=200, folder=tmp_path)
