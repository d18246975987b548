"""Redis Sentinel, Redis Cluster and replicas, with real servers."""

import shutil
import signal
import socket
import subprocess
from collections.abc import Callable, Iterator

import pytest

import transports
from broker import HOST, free_port, until
from databases import PASSWORDS, SECRET, Server, hashed
from test_databases import BAD_USER_NAME_OR_PASSWORD, NOT_AUTHORIZED, SERVER_UNAVAILABLE, code

pytestmark = [pytest.mark.skein, pytest.mark.access]
TLS = pytest.mark.parametrize("tls", [False, True], ids=["plain", "tls"])
# The permissions that the guide lists.
READER = f'user skein on ">{SECRET}" ~mqtt_* +@read +@connection +cluster|slots'


class Node(Server):
    """A `redis-server` whose default user is open to the test. `lines` are its configuration."""

    kind = "redis"

    def __init__(self, *lines: str, sentinel: bool = False) -> None:
        self.lines, self.mode = lines, ["--sentinel"] * sentinel
        self.bus_port = free_port()
        super().__init__()

    def prepare(self) -> None:
        for name in ("client.pem", "client.key"):
            shutil.copy(transports.certificates() / name, self.folder)
        common = [f"bind {HOST}", f"port {self.port}", f"tls-port {self.tls_port}"]
        common += ["tls-cert-file server.pem", "tls-key-file server.key", "tls-ca-cert-file ca.pem"]
        common += ["tls-client-cert-file client.pem", "tls-client-key-file client.key"]
        common += ["tls-auth-clients no"]
        if not self.mode:
            common += ['save ""', "repl-diskless-sync-delay 0", f"cluster-port {self.bus_port}"]
        self.write("redis.conf", "\n".join([*common, *self.lines, ""]))

    def command(self) -> list[str]:
        return ["redis-server", str(self.folder / "redis.conf"), *self.mode]

    def tell(self, *words: object) -> str:
        command = ["redis-cli", "-c", "-h", HOST, "-p", str(self.port), *map(str, words)]
        ran = subprocess.run(command, capture_output=True, text=True, timeout=30, check=True)
        return ran.stdout.strip()

    def add_user(self, name: str, password_of: str = "alice") -> None:
        assert self.tell("HSET", f"mqtt_user:{name}", "password_hash", hashed(password_of)) == "1"

    def port_for(self, tls: bool) -> int:
        return self.tls_port if tls else self.port


Start = Callable[..., Node]


@pytest.fixture
def node() -> Iterator[Start]:
    """Starts servers. Requested before `start`, so that they outlive the brokers."""
    started: list[Node] = []

    def one(*lines: str, sentinel: bool = False) -> Node:
        started.append(Node(*lines, sentinel=sentinel))
        return started[-1]

    yield one
    for server in started:
        server.remove()


def addresses(nodes: list[Node], tls: bool) -> str:
    return ",".join(f"{HOST}:{each.port_for(tls)}" for each in nodes)


def replicated(node: Start, tls: bool) -> tuple[Node, Node, list[str]]:
    """A master that knows alice, its replica, and the configuration of a sentinel for them."""
    secure = [f"tls-replication {'yes' if tls else 'no'}"]
    master = node(READER, *secure)
    master.add_user("alice")
    replica = node(READER, *secure, f"replicaof {HOST} {master.port_for(tls)}")
    until(lambda: replica.tell("DBSIZE") == "1", "the replica has the data", 30, pause=0.1)
    monitor = [
        f"sentinel monitor users {HOST} {master.port_for(tls)} 1",
        "sentinel down-after-milliseconds users 1000",
        "sentinel failover-timeout users 2000",
        f'user watcher on ">{SECRET}" +sentinel|get-master-addr-by-name',
    ]
    return master, replica, secure + monitor


def through(sentinels: list[Node], tls: bool, **more: str) -> dict:
    """An authenticator that asks these sentinels."""
    keys = {"redis_type": "sentinel", "sentinel": "users", "server": addresses(sentinels, tls)}
    keys |= {"sentinel_username": "watcher"}
    keys |= {"sentinel_password_file": str(sentinels[0].folder / "secret")}
    return sentinels[0].authenticator(tls, **(keys | more))


@TLS
def test_sentinel_failover_is_followed(node: Start, start: Callable, tls: bool) -> None:
    master, replica, monitor = replicated(node, tls)
    sentinel = node(*monitor, sentinel=True)
    # The first sentinel accepts connections and never answers.
    hung = node(sentinel=True)
    hung.process.send_signal(signal.SIGSTOP)
    known = through([hung, sentinel], tls) | {"questions": {"timeout": "4s", "pool_size": 1}}
    broker = start({"authentication": [known]})
    broker.expect_log("A backend does not answer")
    assert code(broker, "alice") == 0
    assert code(broker, "alice", "x") == BAD_USER_NAME_OR_PASSWORD

    until(lambda: "slave" in sentinel.tell("SENTINEL", "REPLICAS", "users"), "found", 30, pause=0.1)
    master.stop()
    # The promotion closes the replica's connections, so the sentinel is asked.
    lookup, promoted = ("SENTINEL", "GET-MASTER-ADDR-BY-NAME", "users"), [HOST, str(replica.port_for(tls))]
    until(lambda: sentinel.tell(*lookup).split() == promoted, "it is promoted", 60, pause=0.2)
    replica.add_user("bob", "bob")
    until(lambda: code(broker, "bob") == 0, "the new master is used", 60, pause=0.2)


@pytest.mark.variant
def test_a_master_that_is_replaced_while_it_runs_is_left(node: Start, start: Callable) -> None:
    old, new = node(READER), node(READER)
    old.add_user("alice")
    new.add_user("bob", "bob")
    watcher = f'user watcher on ">{SECRET}" +@all'
    sentinel = node(f"sentinel monitor users {HOST} {old.port} 1", watcher, sentinel=True)
    known = through([sentinel], tls=False) | {"questions": {"pool_size": 1}}
    settings = {"authentication_settings.wrong_passwords.delay": "0s"}
    broker = start(settings | {"authentication": [known]})
    assert code(broker, "alice") == 0
    assert sentinel.tell("SENTINEL", "REMOVE", "users") == "OK"
    assert sentinel.tell("SENTINEL", "MONITOR", "users", HOST, new.port, 1) == "OK"
    until(lambda: code(broker, "bob") == 0, "the new master is used", 60, pause=0.5)


def test_an_unknown_master_name_is_logged(node: Start, start: Callable) -> None:
    sentinel = node(f'user watcher on ">{SECRET}" +@all', sentinel=True)
    broker = start({"authentication": [through([sentinel], tls=False)]})
    broker.expect_log("knows no master `users`")
    assert {code(broker, "alice") for _ in range(5)} == {SERVER_UNAVAILABLE}
    until(lambda: "knows no master `users`" in broker.log(), "the log names the cause")


@TLS
def test_a_cluster_is_followed_through_resharding(node: Start, start: Callable, tls: bool) -> None:
    lines = (READER, "cluster-enabled yes", f"tls-cluster {'yes' if tls else 'no'}")
    first, second = node(*lines), node(*lines)
    for epoch, (each, slots) in enumerate([(first, (0, 8191)), (second, (8192, 16383))], 1):
        assert each.tell("CLUSTER", "SET-CONFIG-EPOCH", epoch) == "OK"
        assert each.tell("CLUSTER", "ADDSLOTSRANGE", *slots) == "OK"
    assert first.tell("CLUSTER", "MEET", HOST, second.port_for(tls), second.bus_port) == "OK"
    for each in (first, second):
        until(lambda each=each: "state:ok" in each.tell("CLUSTER", "INFO"), "up", 30, pause=0.1)
    names = [f"user{number}" for number in range(8)]
    for name in names:
        first.add_user(name)
    assert "0" not in (first.tell("DBSIZE"), second.tell("DBSIZE")), "both nodes hold users"
    assert first.tell("HSET", "mqtt_acl:user0", "up/#", "publish") == "1"

    keys = {"redis_type": "cluster", "server": addresses([first], tls)}
    known = first.authenticator(tls, **keys) | {"questions": {"pool_size": 1}}
    broker = start({"authentication": [known], "authorization.sources": [first.source(tls, **keys)]})
    assert [code(broker, name) for name in names] == [0] * len(names)
    assert code(broker, "nobody") == BAD_USER_NAME_OR_PASSWORD
    client = broker.client("c", user="user0", password=PASSWORDS["alice"].encode())
    assert client.publish("up/x", b"", 1).code != NOT_AUTHORIZED
    assert client.publish("other", b"", 1).code == NOT_AUTHORIZED

    # Move one user's slot to the second node: first ASK, then MOVED.
    slots = {name: int(first.tell("CLUSTER", "KEYSLOT", f"mqtt_user:{name}")) for name in names}
    name, slot = min(slots.items(), key=lambda item: item[1])
    source, target = first.tell("CLUSTER", "MYID"), second.tell("CLUSTER", "MYID")
    assert second.tell("CLUSTER", "SETSLOT", slot, "IMPORTING", source) == "OK"
    assert first.tell("CLUSTER", "SETSLOT", slot, "MIGRATING", target) == "OK"
    assert first.tell("MIGRATE", HOST, second.port_for(tls), f"mqtt_user:{name}", 0, 5000) == "OK"
    assert code(broker, name) == 0
    for each in (second, first):
        assert each.tell("CLUSTER", "SETSLOT", slot, "NODE", target) == "OK"
    assert code(broker, name) == 0

    single = start({"authentication": [first.authenticator(tls)]})
    single.expect_log("redis_type = cluster")
    assert code(single, name) == SERVER_UNAVAILABLE
    until(lambda: "redis_type = cluster" in single.log(), "the log names the key to set")


@pytest.mark.variant
def test_a_server_that_is_not_ready_counts_as_down(node: Start, start: Callable, tmp_path) -> None:
    (tmp_path / "users").write_text("carol:$plain$c\n")
    with socket.create_server((HOST, 0)) as silent_master:
        lines = (f"replicaof {HOST} {silent_master.getsockname()[1]}", "replica-serve-stale-data no")
        replica = node(READER, *lines)
        assert replica.tell("GET", "x").startswith("MASTERDOWN")
        known = replica.authenticator() | {"questions": {"no_answer": "ignore"}}
        broker = start({"authentication": [known, {"file": str(tmp_path / "users")}]})
        broker.expect_log("A backend does not answer")
        assert [code(broker, "carol", "c") for _ in range(5)] == [0] * 5
        assert broker.metrics()['skein_backend_up{backend="authentication[0]"}'] == 0
