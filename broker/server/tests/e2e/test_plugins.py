"""WebAssembly plugins with real clients: hooks, failures, packages, and the cluster."""

import json
import os
import shutil
import subprocess
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

import wire
from bridges import alarms, call, ok, republish, rule
from broker import until
from plugins import allowed_upload, guest, node_program, package, running, subscriber, upload
from test_api import run
from test_cluster import form
from test_cluster_management import join, settle
from transports import ROOT

pytestmark = [pytest.mark.skein, pytest.mark.integration]

ALL_TOPICS = {"publish": ["#"]}


def stored(broker) -> list:
    return list((broker.folder / "data/plugins").glob("*.tar.gz"))


def echo(client, payload="C") -> bytes:
    """What comes back to a client that subscribes to its own messages."""
    client.publish("t", payload)
    return client.message().payload


@pytest.mark.config({"node.shards": 2})
def test_an_example_is_built_packed_installed_under_load_and_removed(broker):
    source = shutil.copytree(ROOT / "broker/plugins/assemblyscript", broker.folder / "source")
    build = [node_program("asc"), "plugin.ts", "--use", "abort=plugin/abort", "--outFile", "plugin.wasm"]
    subprocess.run(build, cwd=source, check=True, timeout=120)
    assert broker.cli("plugins", "pack", "source").stdout.startswith("Packed transformer_as-0.1.0.tar.gz, SHA-256 ")
    reader, sensor = subscriber(broker, "sensors/#"), broker.client("sensor")
    units, done = [None], threading.Event()

    def load():
        """Every message arrives once and in order, on connections that stay."""
        first = 0
        while not done.is_set():
            numbers = range(first, first := first + 10)
            sensor.publish_many([("sensors/a", f"{number}.5") for number in numbers])
            for number, payload in zip(numbers, reader.payloads(10), strict=True):
                reading = json.loads(payload)
                value, unit = (reading["value"], reading["unit"]) if isinstance(reading, dict) else (reading, None)
                assert value == number + 0.5
                if unit != units[-1]:
                    units.append(unit)

    with ThreadPoolExecutor(1) as pool:
        loading = pool.submit(load)
        try:
            for command, said, unit in [
                (["install", "transformer_as-0.1.0.tar.gz"], "Installed transformer_as-0.1.0 (stopped)", None),
                (["start", "transformer_as"], "Started transformer_as", "C"),
                (["configure", "transformer_as", "unit=K"], "Configured transformer_as", "K"),
                (["uninstall", "transformer_as"], "Uninstalled transformer_as", None),
            ]:
                assert run(broker, "plugins", *command) == said + "\n"
                until(lambda unit=unit: units[-1] == unit or loading.done(), command)
        finally:
            done.set()
        loading.result()
    assert (units, stored(broker)) == ([None, "C", "K", None], [])


def test_packing_a_module_that_is_older_than_its_source_warns(idle):
    assert idle.cli("plugins", "new", "p").returncode == 0
    module, source = idle.folder / "p/plugin.wasm", idle.folder / "p/src/lib.rs"
    module.write_bytes(guest())
    assert idle.cli("plugins", "pack", "p").stderr == ""
    os.utime(source, (module.stat().st_mtime + 1,) * 2)
    packed = idle.cli("plugins", "pack", "p")
    assert (packed.returncode, packed.stderr) == (
        0,
        "warning: p/plugin.wasm is older than p/src/lib.rs; build it again\n",
    )


def test_a_package_is_refused_with_the_reason(broker):
    archive = package()
    status, message = upload(broker, archive)
    assert (status, "skein plugins allow" in message) == (403, True)
    assert upload(broker, archive, "file") == (400, "send multipart/form-data with the field `plugin`")
    for bad, reason in [
        (package(more={"guest-1.0.0/../x": "x"}), "`guest-1.0.0/../x` leaves the package's folder"),
        (package(more={"guest-1.0.0/x": bytes(17 << 20)}), "more than 16777216 bytes when unpacked"),
        (package(abi=2), "built for ABI version 2"),
        (b"no archive", "not a valid .tar.gz"),
    ]:
        status, message = allowed_upload(broker, bad)
        assert (status, reason in message) == (400, True), message
    assert (ok(broker, "GET", "/plugins"), stored(broker)) == ([], [])
    assert allowed_upload(broker, archive)[0] == 204
    assert upload(broker, archive)[0] == 403
    assert call(broker, "GET", f"/plugin_packages/{stored(broker)[0].name[:64]}")[0] == 404


@pytest.mark.core
def test_publish_hooks_change_drop_publish_count_and_log_in_their_order(broker):
    running(broker, "a", hooks=ALL_TOPICS, mark="a")
    running(broker, "b", hooks=ALL_TOPICS, mark="b")
    client, publisher = subscriber(broker), broker.client("publisher")
    assert echo(client) == b"Cab"
    ok(broker, "POST", "/plugins/b-1.0.0/move", {"position": "before:a"})
    assert echo(client) == b"Cba"
    ok(broker, "PUT", "/plugins/b", {"topics": ["other"]})
    assert publisher.publish("t", "No", 1).code == 0x10
    publisher.publish("t", "Ping", 1)
    assert [client.message().topic for _ in range(2)] == ["t", "side"]
    until(lambda: "plugin_info" in broker.log() and "Ping" in broker.log(), "the plugin's line is logged")
    assert broker.metrics()['skein_plugin_counter_total{plugin="a",counter="side"}'] == 2
    # Rules and the retained store see the changed message.
    rule(broker, 'SELECT payload FROM "t"', republish("ruled", payload="r${payload}"))
    publisher.publish("t", "C", 2, retain=True)
    assert client.payloads(2) == [b"Ca", b"rCa"]
    assert subscriber(broker, "t", "late").message().payload == b"Ca"


def test_a_plugin_that_traps_loops_or_allocates_fails_only_that_call(broker):
    running(broker, hooks=ALL_TOPICS | {"authenticate": True, "subscribe": True})
    ok(broker, "PUT", "/plugins/guest", {"fuel": 100_000, "max_memory": "2MB"})
    client = subscriber(broker)
    for bad in ["Trap", "Loop", "Allocate", "Recurse", "Bad"]:
        assert client.publish("t", bad, 1).code == 0x83
        assert client.subscribe(bad).codes == [0x83]
        broker.dial().connect("c", 0x88, user="u", password=bad)
        assert echo(client) == b"C!"
    until(lambda: "plugin:guest" in alarms(broker), "an alarm is raised", 30, 0.1)
    plugin = ok(broker, "GET", "/plugins/guest")
    assert (plugin["metrics"]["failures"], "on_" in plugin["running_status"][0]["last_failure"]) == (15, True)
    ok(broker, "PUT", "/plugins/guest", {"failed_action": "ignore"})
    assert echo(client, "Trap") == b"Trap"
    broker.dial().connect("c", 0x88, user="u", password="Trap")


def test_access_hooks_decide_what_authenticators_and_acl_rules_leave_open(start):
    broker = start(
        {
            "authentication": [{"mechanism": "password_based", "backend": "built_in_database"}],
            "authorization.sources": [{"type": "built_in_database"}],
            "authorization.no_match": "deny",
            "authentication_settings.allow_anonymous": False,
        }
    )
    ok(broker, "POST", "/authentication/password_based:built_in_database/users", {"user_id": "ann", "password": "pw"})
    rules = [{"topic": "Y/closed", "permission": "deny", "action": "all"}]
    ok(broker, "POST", "/authorization/sources/built_in_database/rules/all", {"rules": rules})
    ann = broker.client("ann", user="ann", password="pw")
    assert ann.subscribe("Y/open").codes == [0x87]
    running(broker, hooks={"authenticate": True, "authorize": True})
    for user, password, code in [("bob", "Yes", 0), ("bob", "No", 0x87), ("bob", "x", 0x86), ("ann", "Yes", 0x86)]:
        broker.dial().connect("c", code, user=user, password=password)
    broker.dial().connect("c", 0x87)
    assert ann.subscribe("Y/open", "Y/closed", "N", "x").codes == [0, 0x87, 0x87, 0x87]
    root = broker.client("root", user="root", password="Superuser")
    assert [root.publish(topic, "x", 1).code for topic in ["N", "Y/open"]] == [0x10, 0]
    assert ann.message().topic == "Y/open"
    ok(broker, "PUT", "/plugins/guest/stop")
    until(lambda: broker.counter("client.revoked") == 1, "what only the plugin allowed is revoked")
    broker.dial().connect("c", 0x86, user="bob", password="Yes")


def test_a_plugin_guards_the_broker_from_its_first_client_after_a_restart(broker):
    running(broker, hooks={"authenticate": True, "authorize": True} | ALL_TOPICS)
    run(broker, "plugins", "configure", "guest", "secret=s3cret", "mark=7")
    run(broker, "plugins", "configure", "guest", "mark=8")
    assert ok(broker, "GET", "/plugins/guest/config") == {"mark": "8", "secret": "******"}
    assert "s3cret" in (broker.folder / "data/changes.json").read_text()
    assert "s3cret" not in broker.get("/api/v5/configs") + broker.log()
    assert broker.terminate() == 0
    broker.start()
    broker.dial(wire.V311).connect("c", 5, user="u", password="No")
    client = subscriber(broker, "t")
    assert (client.subscribe("N").codes, echo(client)) == ([0x87], b"C8")
    assert run(broker, "plugins", "list").splitlines()[1].split()[:3] == ["guest", "1.0.0", "running"]


@pytest.mark.core
def test_events_and_sql_functions_reach_a_plugin(broker):
    client = subscriber(broker)
    running(broker, hooks={"events": ["client.connected"]}, functions=["echo"])
    broker.client("newcomer")
    assert json.loads(client.message().payload).items() >= {"event": "client.connected", "clientid": "newcomer"}.items()
    sql = "SELECT plugin_call('echo', 'Y', payload) AS v FROM \"in\" WHERE v.a = 1"
    context = {"event_type": "message_publish", "topic": "in", "payload": '{"a": 1}'}
    assert ok(broker, "POST", "/rule_test", {"sql": sql, "context": context}) == {"v": {"a": 1}}
    rule(broker, sql, republish("out", payload="${.}"))
    client.publish("in", '{"a": 1}')
    assert client.payloads(2)[1] == b'{"v":{"a":1}}'


def test_a_change_that_does_not_start_leaves_the_running_plugin(broker):
    broker.expect_log("config_refused")
    running(broker, hooks=ALL_TOPICS)
    client = subscriber(broker)
    for config, reason in [({"mark": 1}, "config.mark"), ({"broken": True}, "`on_start` has returned 1")]:
        status, answer = call(broker, "PUT", "/plugins/guest/config", config)
        assert (status, reason in answer["message"]) == (400, True), answer
    status, message = allowed_upload(broker, package(version="2.0.0", hooks=ALL_TOPICS, mark=5))
    assert (status, "config.mark" in message) == (400, True), message
    assert (echo(client), len(stored(broker))) == (b"C!", 1)


@pytest.mark.cluster
def test_an_install_and_an_upgrade_reach_all_nodes_and_those_that_join_later(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle)
    settle(*nodes)
    clients = [subscriber(node, "t", f"c{number}") for number, node in enumerate(nodes)]

    def marks():
        """What each node makes of a message, as its own client sees it."""
        for number, client in enumerate(clients):
            client.publish("t", f"C{number}")
            while not (payload := client.message().payload).startswith(f"C{number}".encode()):
                pass
            yield payload[2:].decode()

    running(nodes[1], hooks=ALL_TOPICS, mark="one")
    assert list(marks()) == ["one"] * 3
    assert allowed_upload(nodes[2], package(version="2.0.0", hooks=ALL_TOPICS, mark="two")) == (204, "")
    assert list(marks()) == ["two"] * 3
    nodes.append(join(start, nodes[0], "n3"))
    until(lambda: stored(nodes[3]) and ok(nodes[3], "GET", "/plugins?node=n3"), "the new node has the plugin", 30, 0.1)
    clients.append(subscriber(nodes[3], "t", "c3"))
    until(lambda: list(marks()) == ["two"] * 4, "the new node's shards run the plugin")
    (plugin,) = ok(nodes[0], "GET", "/plugins")
    assert sorted((it["node"], it["rel_vsn"]) for it in plugin["running_status"]) == [
        (f"n{number}", "2.0.0") for number in range(4)
    ]
    ok(nodes[0], "DELETE", "/plugins/guest")
    assert (list(marks()), [stored(node) for node in nodes]) == ([""] * 4, [[]] * 4)
