"""Mosquitto runs a random configuration, then Skein runs its translation, and clients must see the same.

A known difference is left out only where the configuration has its cause, and the summary or the guide names it.
"""

import re
import socket
import subprocess
from collections import Counter
from contextlib import ExitStack, contextmanager
from random import Random

import pytest

import links
import mosquitto_configurations as drawn
import unpacked
import wire
from bridges import await_status, ok
from broker import HOST, Broker, binary, free_port, until
from databases import Server
from raw import RawClient
from seeds import SEED

pytestmark = [pytest.mark.skein, pytest.mark.management]

FIRST_SEEDS, FURTHER_SEEDS = range(SEED, SEED + 4), range(SEED + 4, SEED + 100)
LOGINS = {
    "anonymous": {},
    "ada": {"user": "ada", "password": "one"},
    "bob": {"user": "bob", "password": "two"},
    "other bob": {"user": "bob", "password": "three"},
    "no password": {"user": "ada"},
    "unknown": {"user": "eve", "password": "one"},
}
TOPICS = ["a", "a/1", "a/2", "a/1/x", "b/1", "b/1/x", "m/a/1", "u/ada/1", "u/bob"]
BRIDGED = [prefix + it for prefix in ("", "l/", "r/") for it in ("a/1", "a/2", "a/1/x", "b", "c/1", "d")]
# Messages on these lines follow the others across the bridge.
FENCE_LINES = ['topic "" out 1 fence/site fence/arrived', 'topic "" in 1 fence/arrived fence/hub']
# Subscription options: QoS 2, and the retain flag as published.
AS_PUBLISHED = 2 | 8


class Mosquitto(Server):
    kind = "mosquitto"

    def __init__(self, files):
        self.files = files
        super().__init__()

    def prepare(self):
        (self.folder / "conf.d").mkdir()
        for name, text in self.files.items():
            self.write(name, text)
        for name, users in drawn.PASSWORD_FILES.items():
            if name in "".join(self.files.values()):
                self.write(name, "".join(f"{user}:{password}\n" for user, password in users.items()))
                self.run("mosquitto_passwd", "-U", name)

    def command(self):
        return ["mosquitto", "-c", "mosquitto.conf"]

    def log(self):
        return (self.folder / "log").read_text()

    def is_ready(self):
        assert self.process.poll() is None, self.log()
        return " running\n" in self.log()


@contextmanager
def mosquitto(files):
    server = Mosquitto(files)
    try:
        yield server
    finally:
        server.remove()


@contextmanager
def translation(original, folder):
    """Stops `original`, and yields a broker that runs its translation, and the summary."""
    original.stop()
    command = [binary(), "config", "migrate", "--from", "mosquitto", "mosquitto.conf"]
    done = subprocess.run(command, capture_output=True, text=True, timeout=60, cwd=original.folder, check=False)
    assert done.returncode == 0, done.stderr
    folder.mkdir()
    # With one shard, a PINGRESP follows all that was published before the PINGREQ.
    broker = Broker(folder, {"node.shards": 1}, text=done.stdout)
    try:
        yield broker.start(), done.stderr
    finally:
        broker.kill()


@contextmanager
def described(seed, files):
    try:
        yield
    except Exception as error:
        error.add_note("\n".join([f"Replay: E2E_SEED={seed}", *(f"--- {name}\n{it}" for name, it in files.items())]))
        raise


class Observer(RawClient):
    """Keeps the messages that arrive while it waits for a response."""

    def __init__(self, address, kind="tcp"):
        super().__init__(address, kind=kind)
        self.messages = []

    def expect(self, kind, *timeout):
        while (packet := self.recv(*timeout)).kind == wire.PUBLISH:
            self.acknowledge(packet)
            self.messages.append(packet)
            if kind == wire.PUBLISH:
                break
        assert packet.kind == kind, packet
        return packet

    def await_payload(self, payload):
        while not any(it.payload == payload for it in self.messages):
            self.expect(wire.PUBLISH)


def is_bound(address):
    with socket.socket() as probe:
        return probe.connect_ex(address) == 0


def observe_access(case):
    """The bound addresses, and each client's login, subscription, accepted topics and messages."""
    seen = {("bound", port): [it for it in (HOST, drawn.REMOTE) if is_bound((it, port))] for port in drawn.PORTS}
    with ExitStack() as stack:
        clients = {}
        for listener in case.listeners:
            security = listener.security
            for name, login in LOGINS.items():
                key = f"{listener.port}-{name}"
                if listener.is_open_by_default and not (login and security.password_file):
                    continue
                client = stack.enter_context(Observer((seen["bound", listener.port][-1], listener.port), listener.kind))
                client.send(wire.connect(wire.V5, key, **login))
                seen["admitted", key] = client.expect(wire.CONNACK).code == 0
                has_unverified_name = login and security.acl_file and not security.password_file
                if seen["admitted", key] and not has_unverified_name:
                    clients[key] = client
                    seen["subscribed", key] = client.subscribe("#").code
        mounted = tuple(str(it.port) for it in case.listeners if it.is_mounted)
        for key, client in clients.items():
            # Skein refuses `$SYS/` below a mount point too.
            topics = [*TOPICS, *(f"c/{it}" for it in clients), *([] if key.startswith(mounted) else ["$SYS/x"])]
            seen["accepted", key] = [it for it in topics if client.publish(it, f"{key} {it}", qos=1).code < 0x80]
        for key, client in clients.items():
            client.send(wire.PING)
            client.expect(wire.PINGRESP)
            # Mosquitto 2.0.11 fails to remove the mount point from what it delivers.
            seen["received", key] = [(it.payload, key.startswith(mounted) or it.topic) for it in client.messages]
    return seen


def compare_access(seed, folder, is_old):
    case = drawn.Access(Random(seed), is_old)
    with described(seed, case.files), mosquitto(case.files) as original:
        expected = observe_access(case)
        with translation(original, folder) as (_, summary):
            found = observe_access(case)
        if case.listeners[0].is_kept_local:
            assert expected["bound", drawn.PORTS[0]] == [HOST, drawn.REMOTE] and "differs: max_connections:" in summary
            expected["bound", drawn.PORTS[0]] = [HOST]
        differences = {key: (it, found.get(key)) for key, it in expected.items() if found.get(key) != it}
        assert not differences
        for listener in case.listeners:
            security = listener.security
            if listener.is_open_by_default:
                assert "differs: allow_anonymous:" in summary
            elif security.acl_file and not security.password_file and expected["admitted", f"{listener.port}-ada"]:
                acl = case.files[security.acl_file]
                assert "%u" not in acl or "`%u` matches only authenticated" in summary
                assert "topic" not in acl or "counts only after authentication" in summary
    return expected


def run_access(seeds, tmp_path):
    usage = subprocess.run([unpacked.program("mosquitto"), "-h"], capture_output=True, text=True, check=False).stdout
    is_old = tuple(map(int, re.search(r"version (\d+)\.(\d+)\.(\d+)", usage).groups())) <= (2, 0, 11)
    outcomes = Counter()
    with links.private_network():
        subprocess.run(["ip", "address", "add", drawn.REMOTE, "dev", "lo"], check=True)
        for seed in seeds:
            for (kind, _), value in compare_access(seed, tmp_path / str(seed), is_old).items():
                outcomes[kind, bool(value)] += 1
    print(dict(outcomes))
    assert outcomes["admitted", False] and outcomes["accepted", True] and outcomes["received", True]


def observe_bridge(hub, ports, qos_max):
    """How the bridge has connected, and how often each message has arrived on each side."""
    with Observer((HOST, ports["site"])) as site, Observer((HOST, ports["hub"])) as remote:
        sides = {"site": site, "hub": remote}
        for client in sides.values():
            client.connect("observer")
            client.subscribe(("#", AS_PUBLISHED))
        until(lambda: " fence/hub\n" in hub.log(), "the bridge subscribes")

        def cross(rounds, name):
            for number in range(rounds):
                for origin, receiver in (("site", remote), ("hub", site)):
                    payload = f"fence {name} {number} {origin}".encode()
                    sides[origin].publish(f"fence/{origin}", payload, qos=1)
                    receiver.await_payload(payload)

        cross(1, "before")
        for origin, client in sides.items():
            for number, topic in enumerate(BRIDGED):
                client.publish(topic, f"{origin} {topic}", qos=1 + number % 2, retain=number % 3 == 0)
        # A QoS 2 message and its echo each take more than one round trip.
        cross(4, "after")
        messages = Counter(
            (side, it.payload, it.topic, min(it.qos, qos_max), it.flags & 1)
            for side, client in sides.items()
            for it in client.messages
            if it.payload.startswith((b"site", b"hub"))
        )
    return set(re.findall(r"New \w+ connected from \S+ as (?!observer)(.*)", hub.log())), messages


def await_bridge(broker):
    for role in ("sources", "actions"):
        for part in ok(broker, "GET", f"/{role}"):
            await_status(broker, f"/{role}/mqtt:{part['name']}")


def run_bridges(seeds, tmp_path):
    ports, crossed = {"site": free_port(), "hub": free_port()}, 0
    plain = {side: f"listener {port} {HOST}\nallow_anonymous true\n" for side, port in ports.items()}
    logged = "".join(f"log_type {it}\n" for it in ("error", "information", "notice", "subscribe"))
    hub_files = {"mosquitto.conf": plain["hub"] + logged}
    for seed in seeds:
        options = drawn.bridge(Random(seed))
        lines = ["connection up.link", f"address {HOST}:{ports['hub']}", *FENCE_LINES, *options, ""]
        files = {"mosquitto.conf": plain["site"] + "\n".join(lines)}
        is_lowered = "cleansession true" not in options and any(re.search("(out|both) 2", it) for it in options)
        qos_max = 1 if is_lowered else 2
        with described(seed, files), ExitStack() as stack:
            with mosquitto(hub_files) as hub:
                original = stack.enter_context(mosquitto(files))
                connections, expected = observe_bridge(hub, ports, qos_max)
                original.stop()
            hub = stack.enter_context(mosquitto(hub_files))
            broker, summary = stack.enter_context(translation(original, tmp_path / str(seed)))
            await_bridge(broker)
            found = observe_bridge(hub, ports, qos_max)
            assert found[0] == connections
            # Mosquitto may send a copy for each matching line, and Skein sends one.
            assert (found[1].keys() ^ expected.keys(), found[1] - expected) == (set(), Counter())
            assert not is_lowered or "sent out as QoS 1" in summary
        crossed += sum(not payload.startswith(side.encode()) for side, payload, *_ in expected)
    print(f"{crossed} messages have crossed")
    assert crossed


def test_listeners_logins_and_acls_of_the_first_seeds(tmp_path):
    run_access(FIRST_SEEDS, tmp_path)


def test_bridges_of_the_first_seeds(tmp_path):
    run_bridges(FIRST_SEEDS, tmp_path)


@pytest.mark.slow
@pytest.mark.timeout(1200)
def test_listeners_logins_and_acls_of_further_seeds(tmp_path):
    run_access(FURTHER_SEEDS, tmp_path)


@pytest.mark.slow
@pytest.mark.timeout(1200)
def test_bridges_of_further_seeds(tmp_path):
    run_bridges(FURTHER_SEEDS, tmp_path)
