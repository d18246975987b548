"""A new node waits for the cluster's settings, and the guide's procedures for a cluster work as written."""

import json
import os
import re
import shutil
import socket
import ssl
import subprocess
import urllib.error
from functools import partial
from itertools import count

import pytest

import transports
import wire
from bridges import call, ok, rule
from broker import HOST, binary, free_port, until
from raw import Closed, RawClient
from replicated import (
    PEER_WARNINGS,
    SHARED_CPUS,
    client_led_by,
    collect,
    connect,
    form,
    join,
    start_all,
    status,
    wait_until_replicated,
    wait_until_settled,
)
from test_api import run
from test_cluster_management import change, group, settle
from test_replication import crash

pytestmark = [pytest.mark.skein, pytest.mark.cluster]
GUIDE = transports.ROOT / "broker/docs/guide"
ACL = {"type": "file", "rules": "deny all publish secret\nallow all"}
NOT_AUTHORIZED, SERVER_UNAVAILABLE, BANNED, ADMINISTRATIVE_ACTION = 0x87, 0x88, 0x8A, 0x98


@pytest.fixture
def nodes(start, tmp_path, idle):
    running = form(start, tmp_path, idle)
    settle(*running)
    return running


def follow(page, heading, asked, words, services=None):
    """Runs the commands below a heading against `asked`, with `words` replaced. `services` are called for `systemctl` lines."""
    text = (GUIDE / page).read_text().split(f"# {heading}\n")[1]
    commands = re.search(r"^```sh\n(.*?)^```$", text, re.DOTALL | re.MULTILINE)[1]
    for line in commands.splitlines():
        if "systemctl" in line:
            services[line.split()[-2]]()
            continue
        for word, replacement in words.items():
            line = line.replace(word, replacement)
        environment = os.environ | {"SKEIN__API__BIND": f"{HOST}:{asked.api_port}"}
        program, *arguments = line.removeprefix("sudo ").removeprefix("-u skein ").split()
        command = [binary() if program == "skein" else program, *arguments]
        ran = subprocess.run(command, cwd=asked.folder, env=environment, capture_output=True, timeout=60, check=False)
        assert ran.returncode == 0, ran


def wipe(node):
    node.stop()
    shutil.rmtree(node.folder / "data")


def probe(node, path):
    try:
        return node.get(path) and 200
    except urllib.error.HTTPError as error:
        return error.code
    except OSError:
        return None


def rules(node):
    return [each["id"] for each in ok(node, "GET", "/rules")["data"]]


def fill(node):
    """Leaves sessions in many partitions, each with one queued message."""
    names = [f"stored-{number}" for number in range(12)]
    for name in names:
        client = connect(node, name)
        client.subscribe(("queued", 1))
        client.disconnect()
    assert node.client("filler").publish("queued", "kept", 1).code == 0
    return names


def check(node, names):
    for name in names:
        assert collect(node, name, 1) == ["kept"]


def share(node):
    view = status(node)
    return next(each for each in view["partitions"]["nodes"] if each["id"] == view["id"])


def test_an_empty_node_admits_nobody_until_it_has_the_access_settings(nodes):
    *others, empty = nodes
    ok(others[0], "POST", "/authorization/sources", ACL)
    ok(others[0], "POST", "/banned", {"as": "clientid", "who": "mallory"})
    wipe(empty)
    for node in others:
        node.stop()
    stomp = (HOST, free_port())
    empty.settings["cluster.join_wait"] = "10m"
    empty.settings["gateway.stomp.listeners.tcp.default.bind"] = f"{HOST}:{stomp[1]}"
    # A restart does not end the wait.
    for _ in range(2):
        empty.kill()
        empty.spawn()
        until(lambda: probe(empty, "/health/live") == 200 and (empty.folder / "data/consensus").exists(), "it runs", 20)
        assert probe(empty, "/health/ready") == 503
        empty.dial().connect("device", code=SERVER_UNAVAILABLE)
        with socket.create_connection(stomp, timeout=20) as device:
            device.sendall(b"CONNECT\naccept-version:1.2\nhost:h\n\n\0")
            assert device.recv(100).startswith(b"ERROR")
    start_all(others)
    until(empty.ready, "it has joined", 40)
    assert empty.client("device").publish("secret", "x", 1).code == NOT_AUTHORIZED
    empty.dial(wire.V5).connect("mallory", code=BANNED)


@pytest.mark.variant
def test_a_new_node_that_cannot_apply_the_configuration_stays_closed(nodes):
    wipe(nodes[2])
    for node in nodes[:2]:
        (node.folder / "acl").write_text("allow all\n")
    ok(nodes[0], "PUT", "/configs", {"authorization.sources": [{"type": "file", "path": "acl"}]})
    nodes[2].settings["cluster.join_wait"] = "3s"
    nodes[2].spawn()
    until(lambda: "config_not_applied" in nodes[2].log(), "it has tried", 30)
    nodes[2].dial().connect("device", code=SERVER_UNAVAILABLE)
    (nodes[2].folder / "acl").write_text("allow all\n")
    until(nodes[2].ready, "it has tried again", 40)


@pytest.mark.variant
def test_a_new_node_that_cannot_bind_a_listener_leads_nothing_until_it_has_its_own_address(start, tmp_path):
    first, listener, files = start(SHARED_CPUS | {"node.name": "n0"}), "listeners.ssl.mtls", transports.certificates()
    tls = {"certfile": str(files / "server.pem"), "keyfile": str(files / "server.key")}
    mutual = tls | {"cacertfile": str(files / "ca.pem"), "verify": "verify_peer"}
    ok(first, "PUT", "/configs", {f"{listener}.bind": f"{HOST}:{free_port()}", f"{listener}.ssl_options": mutual})
    first.stop()
    key, seed = str(tmp_path / "cluster.key"), f"{HOST}:{free_port()}"
    first.cli("cluster", "keygen", key)
    cluster = SHARED_CPUS | {"cluster.key_file": key, "cluster.seeds": [seed], "cluster.partitions": 12}
    first.settings |= cluster | {"cluster.bind": seed, "cluster.join_wait": "0s"}
    first.start()
    stuck = start(cluster | {"node.name": "n1", "cluster.bind": f"{HOST}:{free_port()}"}, ready=False)
    for node in first, stuck:
        node.expect_log(f"{PEER_WARNINGS}|config_refused")
    until(lambda: "skein config set KEY VALUE --node n1" in stuck.log(), "the alarm names the remedy", 30)
    names = fill(first)
    assert "n1" not in [it["name"] for it in status(first)["partitions"]["nodes"]]

    port = free_port()
    silent = {listener: {"bind": f"{HOST}:{port}", "ssl_options": tls}}
    code, refusal = call(first, "PUT", "/configs?node=n1", silent)
    assert code == 409 and "ssl_options.verify` is turned off" in refusal["message"]
    whole = json.dumps({"bind": f"{HOST}:{port}", "ssl_options": tls | {"verify": "verify_none"}})
    replace = ("config", "set", listener, whole, "--node", "n1")
    rebind = ("config", "set", f"{listener}.bind", f"{HOST}:{port}", "--node", "n1")
    dropped = f"default: {listener}.ssl_options.cacertfile;"
    assert dropped in run(first, *replace, "--dry-run")
    run(first, *rebind, "--dry-run")
    stuck.dial().connect("device", code=SERVER_UNAVAILABLE)
    assert "replaces" not in run(first, *rebind)
    until(lambda: stuck.ready() and share(stuck)["leaders"], "it opens and leads partitions", 60)
    wait_until_settled([first, stuck])
    check(stuck, names)
    with RawClient((HOST, port), kind="ssl", context=transports.tls("client")) as device:
        device.connect("device")
    with pytest.raises((ssl.SSLError, ConnectionError, Closed)), RawClient((HOST, port), kind="ssl") as stranger:
        stranger.connect("stranger")

    assert dropped in run(first, *replace, "--yes")
    # A node's own change can be undone, but not one from before the conversion.
    run(first, "config", "rollback", "1", "--node", "n1")
    code, refusal = call(first, "POST", "/config/rollback?node=n0", {"version": 0})
    assert code == 409 and "part of the cluster's configuration" in refusal["message"]
    assert len(ok(first, "GET", "/config/history?node=n0")) == 1


@pytest.mark.variant
def test_a_node_is_replaced_as_the_guide_says(nodes):
    rule(nodes[0], 'SELECT * FROM "t"')
    names = fill(nodes[0])
    wipe(nodes[2])
    nodes[2].start()
    assert share(nodes[2])["in_sync"] == 256
    assert rules(nodes[2]) == ["r"]
    settle(*nodes)
    assert call(nodes[0], "GET", "/stats?node=n2")[0] == 200
    assert "failed_nodes" not in change(nodes[0], "info")[1]
    assert "replaced" in run(nodes[0], "cluster", "status")
    follow("cluster.md", "Replace a node", nodes[0], {"north-2": "n2"})
    until(lambda: "replaced" not in run(nodes[0], "cluster", "status"), "the old node is forgotten")
    nodes[1].stop()
    check(nodes[2], names)
    assert change(nodes[0], "warning")[0] == 200


@pytest.mark.variant
def test_a_cluster_scales_down_as_the_guide_says(nodes):
    names = fill(nodes[2])
    for leaving in nodes[:2]:
        words = {"north-3": leaving.settings["node.name"], "--wait 30": "--wait 0"}
        follow("cluster.md", "Scale down", nodes[2], words, {"stop": leaving.stop})
    assert group(nodes[2])["voters"] == ["n2"]
    check(nodes[2], names)
    assert change(nodes[2], "warning")[0] == 200


@pytest.mark.variant
def test_a_rule_that_is_added_while_a_node_starts_reaches_all_nodes(nodes):
    def add_rule():
        name = f"r{next(numbers)}"
        return call(starting, "POST", "/rules", {"id": name, "sql": 'SELECT * FROM "t"'})[0] == 200 and name

    starting, numbers = nodes[2], count()
    crash(starting)
    address = starting.folder / "data/api.address"
    address.unlink()
    starting.spawn()
    until(address.exists, "the API's port is bound", 40, pause=0.001)
    confirmed = until(add_rule, "a rule is confirmed", 40, pause=0.001)
    until(lambda: all(confirmed in rules(node) for node in nodes), "all nodes have the rule")


def test_a_cluster_is_restored_as_the_guide_says_with_its_newest_archive(nodes):
    def back_up(node):
        name = ok(node, "POST", "/data/export")["filename"]
        run(node, "data", "backup", "save", name, "--to", "backup.skein")

    names = fill(nodes[0])
    ok(nodes[0], "POST", "/authorization/sources", ACL)
    ok(nodes[0], "POST", "/banned", {"as": "clientid", "who": "stolen"})
    rule(nodes[0], 'SELECT * FROM "t"', name="deleted")
    back_up(nodes[0])
    rule(nodes[0], 'SELECT * FROM "t"', name="added")
    back_up(nodes[1])
    ok(nodes[0], "DELETE", "/rules/deleted")
    back_up(nodes[2])
    for node in nodes:
        wipe(node)
    for node in nodes:
        follow(
            "restore.md",
            "Restore a cluster",
            node,
            {"/var/lib/skein": "data"},
            {"start": partial(node.start, ready=False)},
        )
    settle(*nodes)
    until(lambda: [rules(node) for node in nodes] == [["added"]] * 3, "the newest archive has won")
    assert len(ok(nodes[0], "GET", "/config/history")) == 4
    check(nodes[1], names)
    for node in nodes:
        node.dial().connect("stolen", code=BANNED)
        assert node.client().publish("secret", "x", 1).code == NOT_AUTHORIZED
    ok(nodes[0], "DELETE", "/rules/added")
    assert [rules(node) for node in nodes] == [[]] * 3
    assert "config_not_shared" not in "".join(node.log() for node in nodes)


@pytest.mark.variant
def test_a_rolling_restart_needs_no_failover_timeout(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, {"cluster.failover_timeout": "10m"})
    names = fill(nodes[0])
    for index, node in enumerate(nodes):
        node.stop()
        assert all(connect(nodes[index - 1], name).resumed for name in names)
        assert nodes[index - 1].get("/health/ready") == "ready, under-replicated\n"
        node.start()
        assert share(node)["in_sync"] == 256
    # With this timeout, only a rebalance moves partitions that have sessions.
    assert share(nodes[2])["leaders"] < 85
    for node in nodes:
        for client in node.clients:
            client.close()
    for node in (*nodes[:2], nodes[0]):
        run(node, "cluster", "rebalance", "--wait", "0", "--until-done")
    until(lambda: share(nodes[2])["leaders"] > 75, "its map has the moves")
    check(nodes[2], names)


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_proxied_clients_are_listed_and_counted_once_and_can_be_kicked(nodes):
    name = client_led_by(nodes, nodes[1])
    client = connect(nodes[0], name)
    assert [(each["clientid"], each["node"]) for each in ok(nodes[2], "GET", "/clients")["data"]] == [(name, "n1")]

    def counts():
        pages = [json.loads(node.get("/status?format=json")) for node in nodes]
        return [(page["connections"], page["live_connections"], page["sessions"]) for page in pages]

    until(lambda: counts() == [(1, 0, 0), (0, 1, 1), (0, 0, 0)], "the socket and the session count once")
    ok(nodes[2], "DELETE", f"/clients/{name}")
    client.expect_disconnect(ADMINISTRATIVE_ACTION)
    assert not connect(nodes[0], name).resumed

    metrics = [node.metrics() for node in nodes]
    assert sorted(each["skein_cluster_partitions_led"] for each in metrics) == [85, 85, 86]
    assert all(each["skein_cluster_replicas_in_sync"] == 256 and each["skein_cluster_disk_bytes"] for each in metrics)
    assert ok(nodes[0], "GET", "/cluster")["partitions"]["balanced"]
    assert "partitions: 256, 0 leaderless, 0 under-replicated, balanced" in run(nodes[0], "cluster", "status")


def test_a_node_that_leaves_hands_over_its_sessions(start, tmp_path, idle):
    leaving, other = form(start, tmp_path, idle, {"cluster.recover_after": "infinity"}, shards=(1, 1))
    names = fill(leaving)
    run(leaving, "cluster", "leave")
    check(other, names)
    assert not connect(leaving, names[0]).resumed
    until(leaving.ready, "it serves standalone")


@pytest.mark.slow
def test_the_only_copies_must_be_evacuated_before_leaving(start, tmp_path, idle):
    leaving, other = form(start, tmp_path, idle, {"cluster.replicas": 1}, shards=(1, 1))
    names = fill(leaving)
    code, problem = call(leaving, "POST", "/cluster/leave")
    assert code == 400 and "evacuate it first" in problem["message"]
    run(leaving, "cluster", "evacuate", "--wait", "0", "--until-done")
    run(leaving, "cluster", "leave")
    check(other, names)


@pytest.mark.slow
def test_an_evacuation_moves_replicas_and_can_be_cancelled(start, tmp_path, idle):
    drained, *others = nodes = form(start, tmp_path, idle, shards=(1, 1, 1, 1))
    assert [share(node)["replicas"] for node in nodes] == [192] * 4
    names = fill(drained)
    run(drained, "cluster", "evacuate", "--wait", "0", "--until-done")
    assert share(drained)["replicas"] == 0 and "n0" not in group(drained)["voters"]
    assert status(drained)["partitions"]["under_replicated"] == 0
    run(drained, "cluster", "evacuate", "--stop")
    until(lambda: share(drained)["leaders"] and "n0" in group(others[0])["voters"], "it leads and votes again", 60, 0.2)
    check(drained, names)


@pytest.mark.slow
def test_a_node_under_a_new_name_replaces_a_dead_one_and_only_a_minority_is_not_ready(start, nodes):
    def is_alarmed():
        assert nodes[1].ready() and nodes[2].ready(), "a failover does not fail the health check"
        return any(each["code"] == "partitions_under_replicated" for each in ok(nodes[1], "GET", "/alarms")["data"])

    for node in nodes:
        node.expect_log("partitions_under_replicated|node_down")
    names = fill(nodes[0])
    crash(nodes[0])
    until(is_alarmed, "the alarm tells of missing copies", 90, 0.2)
    new = join(start, nodes[1], "new")
    new.expect_log("partitions_under_replicated|node_down")
    wait_until_replicated([*nodes[1:], new])
    until(lambda: group(new)["voters"] == ["n1", "n2", "new"], "it has the vote")
    crash(nodes[1])
    check(new, names)
    crash(nodes[2])
    until(lambda: probe(new, "/health/ready") == 503, "a minority is not ready", 30, 0.2)
    assert probe(new, "/health/live") == 200
    nodes[2].start()
    until(new.ready, "the majority is back", 30)


@pytest.mark.slow
def test_alarms_count_the_unavailable_partitions_and_the_racks(start, tmp_path, idle):
    def alarms():
        return {each["code"]: each["details"] for each in ok(nodes[0], "GET", "/alarms")["data"]}

    nodes = form(start, tmp_path, idle, lambda index: {"node.rack": "aab"[index]})
    for node in nodes:
        node.expect_log("partitions_un|too_few_racks|node_down")
    crash(nodes[1])
    crash(nodes[2])
    until(lambda: {"partitions_unavailable", "too_few_racks"} <= set(alarms()), "both alarms are raised", 90, 0.5)
    assert alarms()["too_few_racks"] == {"racks": 2, "replicas": 3}
    assert alarms()["partitions_unavailable"]["partitions"] == status(nodes[0])["partitions"]["leaderless"]
