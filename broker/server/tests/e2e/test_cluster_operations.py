"""A new node waits for the cluster's settings, and the guide's procedures for a cluster work as written."""

import os
import re
import shutil
import socket
import subprocess
import urllib.error

import pytest

import transports
import wire
from bridges import call, ok, rule
from broker import HOST, binary, free_port, until
from test_api import run
from test_cluster import form
from test_cluster_management import change, group, settle

pytestmark = pytest.mark.skein
GUIDE = transports.ROOT / "broker/docs/guide"
ACL = {"type": "file", "rules": "deny all publish secret\nallow all"}
NOT_AUTHORIZED, SERVER_UNAVAILABLE, BANNED = 0x87, 0x88, 0x8A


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
        arguments = line.removeprefix("sudo -u skein ").split()[1:]
        ran = subprocess.run(
            [binary(), *arguments], cwd=asked.folder, env=environment, capture_output=True, timeout=60, check=False
        )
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
    for node in others:
        node.start()
    until(empty.ready, "it has joined", 40)
    assert empty.client("device").publish("secret", "x", 1).code == NOT_AUTHORIZED
    empty.dial(wire.V5).connect("mallory", code=BANNED)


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


def test_a_node_is_replaced_as_the_guide_says(nodes):
    rule(nodes[0], 'SELECT * FROM "t"')
    wipe(nodes[2])
    nodes[2].start()
    assert rules(nodes[2]) == ["r"]
    settle(*nodes)
    assert call(nodes[0], "GET", "/stats?node=n2")[0] == 200
    assert "failed_nodes" not in change(nodes[0], "info")[1]
    assert "replaced" in run(nodes[0], "cluster", "status")
    follow("cluster.md", "Replace a node", nodes[0], {"north-2": "n2"})
    assert "replaced" not in run(nodes[0], "cluster", "status")
    nodes[1].stop()
    assert change(nodes[0], "warning")[0] == 200


def test_a_cluster_scales_down_as_the_guide_says(nodes):
    for leaving in nodes[:2]:
        words = {"north-3": leaving.settings["node.name"], "--wait 30": "--wait 0"}
        follow("cluster.md", "Scale down", nodes[2], words, {"stop": leaving.stop})
    assert group(nodes[2])["voters"] == ["n2"]
    assert change(nodes[2], "warning")[0] == 200


def test_a_cluster_is_restored_as_the_guide_says_with_its_newest_archive(nodes):
    def back_up(node):
        name = ok(node, "POST", "/data/export")["filename"]
        run(node, "data", "backup", "save", name, "--to", "backup.skein")

    rule(nodes[0], 'SELECT * FROM "t"', name="deleted")
    back_up(nodes[0])
    rule(nodes[0], 'SELECT * FROM "t"', name="added")
    back_up(nodes[1])
    ok(nodes[0], "DELETE", "/rules/deleted")
    back_up(nodes[2])
    for node in nodes:
        wipe(node)
    for node in nodes:
        follow("backup.md", "Restore a cluster", node, {"/var/lib/skein": "data"}, {"start": node.start})
    settle(*nodes)
    until(lambda: [rules(node) for node in nodes] == [["added"]] * 3, "the newest archive has won")
    assert len(ok(nodes[0], "GET", "/config/history")) == 3
    ok(nodes[0], "DELETE", "/rules/added")
    assert [rules(node) for node in nodes] == [[]] * 3
    assert "config_not_shared" not in "".join(node.log() for node in nodes)
