"""The data directories and archives of a version with replication stay readable.

`SKEIN_BIN=PROGRAM python test_stored_formats.py VERSION` writes a sample. Keep those of released versions unchanged.
"""

import sys
import tempfile
from pathlib import Path

import pytest

import old_cluster
import test_bridge_http
from bridges import ok, rule
from broker import HOST, Broker, free_port, until
from old_cluster import DEVICES, EVE, FOREVER
from replicated import store_session, wait_until_settled
from streams import await_stats, declare, stored
from test_backup import data
from test_replication_import import SMALL, drain, start_old

pytestmark = pytest.mark.skein
target = test_bridge_http.target


def fill(node):
    ok(node, "POST", "/authentication/password_based:built_in_database/users", {"user_id": "eve", "password": "x"})
    kept = {"data_retention_period": "infinity"}
    declare(node, **kept)
    declare(node, name="last", is_lastvalue=True, **kept)
    declare(node, "queue", "q", **kept)
    rule(node, 'SELECT payload FROM "t/#"', "http:a")
    for device in DEVICES:
        store_session(node, device, ("t/#", 2), **FOREVER)
    store_session(node, "late", ("late", 1), **FOREVER)
    publisher = node.client("p", **EVE)
    assert publisher.publish("t/0", "1", 1).code == 0
    store_session(node, "reader", ("$stream/s", 1), **FOREVER)
    assert publisher.publish("t/0", "2", 2).code == 0
    await_stats(node, "/stream/last", messages=1)
    assert publisher.publish("$delayed/10/late", "delayed", 1).code == 0


def assert_filled(node, target):
    for device in DEVICES:
        assert drain(node, device, 2, **FOREVER) == ["1", "2"]
    assert drain(node, "late", 1, **FOREVER) == ["delayed"]
    assert drain(node, "reader", 1, **FOREVER) == ["2"]
    assert stored(node) == stored(node, "/queue/q") == target.bodies(2) == [b"1", b"2"]
    assert stored(node, "/stream/last") == [b"2"]
    assert node.client("p", **EVE).publish("t/0", "3", 1).code == 0
    until(lambda: stored(node, "/stream/last") == [b"3"], "the key's message is replaced")


def standalone(settings, folder):
    own = {key: value for key, value in settings.items() if not key.startswith("cluster.")}
    return own | {"node.data_dir": str(folder / "single")}


def test_the_directories_of_a_killed_cluster_open_under_their_partition_map(start, tmp_path, target):
    target.start()
    settings = old_cluster.unpack("0.3.0", tmp_path, target.url)
    nodes = [start_old(start, it | SMALL) for it in settings]
    wait_until_settled(nodes)
    assert_filled(nodes[0], target)
    assert not any("import_started" in it.log() for it in nodes)


@pytest.mark.parametrize("archive", ["n0.skein", "single.skein"])
def test_an_archive_is_restored(start, idle, tmp_path, target, archive):
    target.start()
    settings = old_cluster.unpack("0.3.0", tmp_path, target.url)
    data(idle, 0, "import", "--data-dir", "single", "--from", archive)
    assert_filled(start(standalone(settings[0], tmp_path)), target)


def write(version, folder):
    addresses, url = [f"{HOST}:{free_port()}" for _ in range(3)], f"http://{HOST}:{free_port()}"
    members = [old_cluster.settings(folder, addresses, index, url) | SMALL for index in range(3)]
    # The others join later, so that the consensus log has changes of the map.
    members[0]["cluster.join_wait"] = "0s"
    Broker(folder).cli("cluster", "keygen", "key")
    for name, settings in (("n0", members), ("single", [standalone(members[0], folder)])):
        nodes = [Broker(Path(tempfile.mkdtemp(dir=folder)), it) for it in settings]
        try:
            for node in nodes:
                node.start(ready=len(nodes) == 1)
            if len(nodes) > 1:
                wait_until_settled(nodes)
            fill(nodes[0])
            file = ok(nodes[0], "POST", "/data/export")["filename"]
        finally:
            for node in nodes:
                node.kill()
        (folder / name / "archives" / file).rename(folder / f"{name}.skein")
    old_cluster.pack(version, folder, "n0.skein", "single.skein")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as work:
        write(sys.argv[1], Path(work))
