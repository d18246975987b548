"""The data directories of three-node clusters of released versions, in `samples`.

`SKEIN_BIN=OLD_PROGRAM python old_cluster.py VERSION NEW_PROGRAM` writes a sample. It also checks that the new program
refuses to start beside the old nodes.
"""

import json
import lzma
import subprocess
import sys
import tarfile
import tempfile
from pathlib import Path

import wire
from bridges import ok, rule
from broker import HOST, Broker, free_port, until
from replicated import PEER_WARNINGS, connected

SAMPLES = Path(__file__).with_name("samples")
EVE = {"user": "eve", "password": b"x"}
FOREVER = EVE | {"clean": False, "props": {"session_expiry": 0xFFFFFFFF}}
# Enough for several import chunks.
LONG_QUEUE = [f"{number:0500}" for number in range(700)]
DEVICES = [f"device-{number}" for number in range(12)]
LEFT_OUT = ("LOG", "OPTIONS-", "api.", "audit", "alarms", "history")


def start_old(start, settings):
    node = start(settings, ready=False)
    node.expect_log(f"{PEER_WARNINGS}|bridge_down")
    return node


def settings(folder, addresses, index, bridge_url):
    bridge = {
        "connectors.http.c": {"url": bridge_url},
        "actions.http.a": {"connector": "c", "parameters": {"body": "${payload}"}},
    }
    return {
        "node.name": f"n{index}",
        "node.shards": 2,
        "node.data_dir": str(folder / f"n{index}"),
        "cluster.key_file": str(folder / "key"),
        "cluster.bind": addresses[index],
        "cluster.seeds": addresses,
        "authentication": [{"backend": "built_in_database"}],
    } | (bridge if bridge_url else {})


def unpack(version, folder, bridge_url):
    """Unpacks a sample, and returns the settings of its nodes, which get free ports."""
    for part in (SAMPLES / f"{version}.tar.xz", *SAMPLES.glob(f"{version}.files.tar.xz")):
        with tarfile.open(part) as archive:
            archive.extractall(folder)
    addresses = [f"{HOST}:{free_port()}" for _ in range(3)]
    for file in folder.glob("n?/nodes"):
        peers = json.loads(file.read_text())
        file.write_text(json.dumps([it | {"address": addresses[int(it["name"][1])]} for it in peers]))
    return [settings(folder, addresses, index, version != "0.1.0" and bridge_url) for index in range(3)]


def store(node, client_id, *filters):
    client = node.client(client_id, **FOREVER)
    client.subscribe(*filters)
    client.disconnect()


def fill(nodes):
    for number, device in enumerate(DEVICES):
        store(nodes[number % 3], device, ("all", 2))
    store(nodes[1], "long", ("long", 1))
    store(nodes[1], "late", ("late", 1))
    store(nodes[1], "once", ("once", 2))
    store(nodes[2], "away", ("away", 2))
    store(nodes[2], "member", ("$share/g/jobs", 1))
    store(nodes[2], "twice", ("first", 1))
    publisher = nodes[0].client("p", **EVE)
    for topic, payload, qos in [
        ("all", "1", 1),
        ("all", "2", 2),
        ("away", "queued", 1),
        ("jobs", "queued", 1),
        ("first", "first", 1),
    ]:
        assert publisher.publish(topic, payload, qos).code == 0
    publisher.publish_many(("long", it) for it in LONG_QUEUE)
    publisher.publish("retained", "kept", 1, retain=True)


def leave_exchanges_open(nodes):
    """Returns the packet IDs of a delivery that awaits PUBCOMP, and of one that awaits PUBREC."""
    sender = nodes[0].client("sender", **FOREVER)
    sender.send(wire.publish("once", "once", 2, 7))
    sender.expect(wire.PUBREC)
    receiver = nodes[1].client("receiver", **FOREVER)
    receiver.subscribe(("flight", 2))
    nodes[0].client("p", **EVE).publish_many([("flight", "released"), ("flight", "sent")], 2)
    ids = [receiver.expect(wire.PUBLISH).packet_id for _ in range(2)]
    receiver.send(wire.ack(wire.PUBREC, ids[0]))
    receiver.expect(wire.PUBREL)
    return ids


def fill_without_last(nodes):
    until(lambda: all(connected(it) == 1 for it in nodes[:2]), "the last node is down", 30)
    store(nodes[0], "twice", ("second", 1))
    publisher = nodes[0].client("p", **EVE)
    for topic, payload, qos in [
        ("second", "second", 1),
        ("away", "spooled 1", 1),
        ("away", "spooled 2", 2),
        ("jobs", "spooled", 1),
    ]:
        assert publisher.publish(topic, payload, qos).code == 0
    assert publisher.publish("away", "spooled 3", 1, props={"content_type": "text"}).code == 0
    assert publisher.publish("$delayed/20/late", "delayed", 1).code == 0


def assert_refused(node, program):
    def files():
        return {it: it.stat().st_mtime_ns for it in Path(node.settings["node.data_dir"]).rglob("*")}

    before = files()
    ran = subprocess.run([program, *node.command()[1:]], capture_output=True, text=True, timeout=30, check=False)
    assert ran.returncode != 0 and "one full restart" in ran.stderr and files() == before, ran


def anonymous(member):
    member.uid, member.gid, member.uname, member.gname = 0, 0, "", ""
    return None if Path(member.name).name.startswith(LEFT_OUT) else member


def pack(version, folder, *files):
    for part, names in ((version, ("key", "n0", "n1", "n2")), (f"{version}.files", files)):
        with tarfile.open(SAMPLES / f"{part}.tar.xz", "w:xz", preset=9 | lzma.PRESET_EXTREME) as archive:
            for name in names:
                archive.add(folder / name, name, filter=anonymous)


def write(version, new_program, folder):
    addresses, nodes = [f"{HOST}:{free_port()}" for _ in range(3)], []
    bridge_url = version != "0.1.0" and f"http://{HOST}:{free_port()}"
    Broker(folder).cli("cluster", "keygen", "key")
    try:
        for index in range(3):
            (folder / str(index)).mkdir()
            nodes.append(Broker(folder / str(index), settings(folder, addresses, index, bridge_url)))
            nodes[-1].start()
        until(lambda: all(connected(it) == 2 for it in nodes), "the nodes are linked", 30)
        users = "/authentication/password_based:built_in_database/users"
        ok(nodes[0], "POST", users, {"user_id": "eve", "password": "x"})
        until(lambda: all(ok(it, "GET", users)["data"] for it in nodes), "all know the user")
        fill(nodes)
        if bridge_url:
            until(
                lambda: all(
                    len(json.loads(it.get("/cluster?format=json"))["configuration"]["voters"]) == 3 for it in nodes
                ),
                "all vote",
                60,
            )
            rule(nodes[0], 'SELECT payload FROM "bridged"', "http:a")
            for index, node in enumerate(nodes):
                node.client("p", **EVE).publish("bridged", str(index), 1)
        (folder / "packet_ids").write_text(json.dumps(leave_exchanges_open(nodes)))
        assert nodes[2].terminate() == 0
        assert_refused(nodes[2], new_program)
        fill_without_last(nodes)
        assert nodes[0].terminate() == 0
    finally:
        # The second node is not stopped in good order.
        for node in nodes:
            node.kill()
    pack(version, folder, "packet_ids")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as work:
        write(sys.argv[1], sys.argv[2], Path(work))
