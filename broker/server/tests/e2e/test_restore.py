"""The operator says what has happened, sees what will return, and gets that."""

import json
import shutil
import subprocess

import pytest

from bridges import call, connector, ok
from broker import HOST, Broker, binary, free_port, until
from commands import LIMIT, run, value
from raw import RawClient
from replicated import PEER_WARNINGS, PERSISTENT, form, start_all, wait_until_settled
from restores import AUTHENTICATOR, archive, confirm, restore
from tenant_users import ISOLATED, add_users, of, usage

pytestmark = [pytest.mark.skein, pytest.mark.storage]
OFFICE = "listeners.tcp.office.bind"
USERS = {"authentication": [{"backend": "built_in_database"}]}


def attempt(broker, *words):
    return broker.cli("data", *words, "--config", str(broker.config_file()))


def importing(file, reason):
    return "import", "--data-dir", "data", "--from", str(file), "--reason", reason


def leave_session(broker, name, **login):
    client = broker.client(name, **PERSISTENT, **login)
    client.subscribe((f"{name}/command", 1))
    client.disconnect()


def sessions(broker):
    return sorted(row["clientid"] for row in ok(broker, "GET", "/clients")["data"])


def retained(broker):
    return sorted(row["topic"] for row in ok(broker, "GET", "/mqtt/retainer/messages")["data"])


def connects(port):
    with RawClient((HOST, port)) as client:
        client.connect("office")


@pytest.mark.core
def test_nothing_is_restored_until_the_operator_says_what_has_happened(broker):
    leave_session(broker, "away")
    file = archive(broker)
    broker.client("p").publish("away/command", "newer", 1)
    shown = attempt(broker, "backup", "restore", file.name)
    assert shown.returncode == 1 and "sessions" in shown.stdout and "--reason" in shown.stderr
    assert call(broker, "POST", "/data/import", {"filename": file.name})[0] == 400
    assert "another data directory" in attempt(broker, "backup", "restore", file.name, "--reason", "drill").stderr
    broker.kill()
    assert "--reason" in attempt(broker, "import", "--data-dir", "data", "--from", str(file)).stderr
    assert broker.start().client("away", **PERSISTENT).message().payload == b"newer"

    restore(broker, file.name)
    broker.client("p").publish("away/command", "later", 1)
    broker.kill()
    assert broker.start().client("away", **PERSISTENT).payloads(1) == [b"later"]


def test_a_restore_that_ends_authentication_needs_confirmation(broker):
    broker.expect_log("settings_replaced")
    file = archive(broker)
    ok(broker, "PUT", "/configs", USERS)
    ok(broker, "POST", f"{AUTHENTICATOR}/users", {"user_id": "u", "password": "p"})
    refused = attempt(broker, "backup", "restore", file.name, "--reason", "mistake", "--include-access")
    assert all(it in refused.stderr for it in ("authentication ends", "stored users: 1", "--yes")), refused
    restore(broker, file.name, "--include-access", "--yes")
    broker.client("anonymous")
    assert b"protection.json" not in archive(broker).read_bytes()


def test_a_restore_that_ends_the_tls_of_a_connector_needs_confirmation(broker):
    broker.expect_log("settings_replaced")
    key, plain = "connectors.mqtt.c", {"server": f"{HOST}:{free_port()}", "enable": False}
    ok(broker, "PUT", "/configs", {key: plain})
    file = archive(broker)
    ok(broker, "PUT", "/configs", {key: plain | {"ssl": {"enable": True}}})
    refused = attempt(broker, "backup", "restore", file.name, "--reason", "mistake")
    assert "ssl.enable` is turned off" in refused.stderr and "--yes" in refused.stderr, refused
    restore(broker, file.name, "--yes")
    assert "ssl" not in value(broker, key)[0]


def test_a_confirmed_restore_confirms_no_omission_in_the_file(start):
    broker = start(text="authorization.sources = [{ type = built_in_database }]")
    file = archive(broker)
    ok(broker, "PUT", "/configs", USERS)
    broker.stop()
    broker.text = ""
    imported = attempt(broker, *importing(file, "mistake"), "--include-access", "--yes")
    assert imported.returncode == 0, imported
    refused = broker.cli("run", "--config", str(broker.config_file()))
    assert "`authorization.sources` is left out" in refused.stderr and "`authentication`" not in refused.stderr, refused


@pytest.mark.config(ISOLATED)
def test_a_restore_never_lowers_totals_and_names_the_tenants_that_change(broker):
    def send(count):
        client = broker.client("meter", **of("globex"))
        for _ in range(count):
            client.publish("t", "x", 1)
        assert broker.terminate() == 0
        broker.start()

    add_users([broker])
    ok(broker, "PUT", "/tenants/acme", {"limits": {"max_connections": 5}})
    leave_session(broker, "lock", **of("acme"))
    for tenant in ("acme", "globex"):
        client = broker.client("sign", **of(tenant))
        assert client.publish("state", "on", 1, retain=True).code < 0x80
        client.disconnect()
    send(2)
    file = archive(broker)
    send(3)
    ok(broker, "DELETE", "/tenants/acme")
    said = restore(broker, file.name)
    assert "tenants whose" not in said and "1 left out" in said and sessions(broker) == []
    assert retained(broker) == ["tenants/globex/state"]
    assert "tenants whose plan or state changes: acme\n" in restore(broker, file.name, "--include-access")
    assert sessions(broker) == ["tenant:acme:lock"]
    assert retained(broker) == ["tenants/acme/state", "tenants/globex/state"]
    assert usage(broker, "globex", "messages_received") == [6]


@pytest.mark.parametrize("size", [1, pytest.param(2, marks=pytest.mark.cluster)])
def test_the_session_of_a_removed_device_does_not_return(start, tmp_path, idle, size):
    source = start() if size == 1 else form(start, tmp_path, idle, shards=(1, 1))[0]
    for name in ("lock", "lamp"):
        leave_session(source, name)
        assert source.client().publish(f"{name}/command", "on", 1).code == 0
    file = archive(source)
    broker = source if size == 1 else start()
    if size > 1:
        shutil.copytree(file.parent, broker.folder / "data/archives")
        leave_session(broker, "lock")
    assert ok(broker, "POST", "/devices/remove/bulk", {"ids": ["lock"]})["sessions"] == 1
    assert "sessions of removed devices and tenants: 1 left out" in restore(broker, file.name)
    assert sessions(broker) == ["lamp"]
    assert broker.client("lamp", **PERSISTENT).payloads(1) == [b"on"]


def test_a_lost_disk_is_restored_into_a_broker_that_has_only_an_administrator(broker):
    connector(broker, "http", {"url": f"http://{HOST}:{broker.api_port}"})
    content = archive(broker).read_bytes()
    broker.stop()
    shutil.rmtree(broker.folder / "data")
    ok(broker.start(), "POST", "/users", {"username": "ada", "password": "a long password"})
    broker.stop()
    words = ("data", "import", "--data-dir", "data", "--from", "/dev/stdin")
    options = {"input": content, "cwd": broker.folder, "timeout": 20}
    refused = subprocess.run([binary(), *words, "--confirm"], check=False, capture_output=True, **options)
    assert refused.returncode == 2 and b"--reason lost-disk" in refused.stderr, refused
    subprocess.run([binary(), *words, "--reason", "lost-disk"], check=True, **options)
    assert [it["name"] for it in ok(broker.start(), "GET", "/connectors")] == ["c"]
    assert [it["username"] for it in ok(broker, "GET", "/users")] == ["ada"]
    assert "unconfirmed" not in run(broker, "status")


def test_a_drill_is_refused_on_a_broker_that_is_in_use(start):
    file, broker = archive(start()), start()
    leave_session(broker, "device")
    shutil.copytree(file.parent, broker.folder / "data/archives")
    assert "empty data directory" in attempt(broker, "backup", "restore", file.name, "--reason", "drill").stderr
    broker.kill()
    assert "empty data directory" in attempt(broker, *importing(file, "lost-site")).stderr
    assert "unconfirmed" not in run(broker.start(), "status")


def test_settings_may_name_files_that_the_archive_brings(start):
    first, second = start(), start()
    (first.folder / "data/acl").write_text("allow all\n")
    ok(first, "PUT", "/configs", {"authorization.sources": [{"type": "file", "path": "data/acl"}]})
    file = archive(first)
    shutil.copytree(file.parent, second.folder / "data/archives")
    restore(second, file.name, reason="lost-disk")
    assert [it["type"] for it in ok(second, "GET", "/authorization/sources")["sources"]] == ["file"]


def test_a_restore_that_has_begun_is_never_dropped(broker):
    broker.stop()
    link = broker.folder / "data/import.skein"
    link.write_bytes(b"damaged")
    (broker.folder / "data/.import-begun").touch()
    ran = broker.cli("run", "--config", str(broker.config_file()))
    assert ran.returncode != 0 and "the restore is not finished" in ran.stdout + ran.stderr and link.exists(), ran
    link.unlink()
    broker.start()


def test_a_request_of_0_7_0_replaces_no_password(start):
    first, second = start(USERS), start(USERS)
    for broker, password in ((first, "old"), (second, "new")):
        ok(broker, "POST", f"{AUTHENTICATOR}/users", {"user_id": "u", "password": password})
    second.stop()
    shutil.copy(archive(first), second.folder / "data/import.skein")
    second.start().client("c", user="u", password=b"new")
    assert "archive_read" in second.log()


@pytest.mark.cluster
def test_the_preview_on_a_cluster_node_promises_no_deleted_entry(start, tmp_path, idle):
    node = form(start, tmp_path, idle, shards=(1, 1))[0]
    ok(node, "POST", "/banned", {"as": "clientid", "who": "gone"})
    file = archive(node)
    ok(node, "DELETE", "/banned/clientid/gone")
    for flags in ((), ("--include-access",)):
        said = run(node, "data", "backup", "restore", file.name, "--dry-run", *flags)
        assert "bans: 1 still deleted" in said and "add `--include-access`" not in said


@pytest.mark.core
def test_a_standby_listens_on_its_own_addresses(start, idle):
    first, port = start(), free_port()
    moved = {"listeners.tcp.default.bind": f"{HOST}:{free_port()}", OFFICE: f"{HOST}:{free_port()}"}
    leave_session(first, "device")
    ok(first, "PUT", "/configs", moved | {LIMIT: 77, "node.weight": 2})
    first.expect_log("config_overridden")
    file = archive(first)
    # The first site holds the port.
    refused = attempt(idle, *importing(file, "lost-site"))
    assert refused.returncode != 0 and f"write `{OFFICE} = " in refused.stderr, refused
    assert not (idle.folder / "data").exists()
    idle.settings[OFFICE] = f"{HOST}:{port}"
    report = json.loads(run(idle, "data", *importing(file, "lost-site"), "--json"))
    assert report["settings_left_out"] == [*moved, "node.weight"]
    confirm([idle.start()])
    assert idle.client("device", **PERSISTENT).connack.session_present
    assert value(idle, LIMIT) == (77, "change")
    connects(port)


@pytest.mark.cluster
def test_a_standby_cluster_listens_on_its_own_addresses(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle, shards=(1, 1, 1))
    leave_session(nodes[0], "device")
    # An address that all nodes have at the first site, and none at the second. Nothing binds it, because it is disabled.
    office = {"bind": "192.0.2.1:1883", "enable": False}
    ok(nodes[0], "PUT", "/configs", {"listeners.tcp.office": office, LIMIT: 77})
    ok(nodes[1], "PUT", "/configs?node=n1", {"listeners.tcp.default.bind": f"{HOST}:{free_port()}"})
    nodes[1].expect_log("config_overridden")
    files = [archive(node) for node in nodes]
    for node in nodes:
        node.kill()
        node.process = None

    addresses, ports = [f"127.0.0.{number}:{free_port()}" for number in (4, 5, 6)], [free_port() for _ in nodes]
    standby = []
    try:
        for index, file in enumerate(files):
            (tmp_path / f"s{index}").mkdir()
            shared = {key: it for key, it in nodes[index].settings.items() if key.startswith(("cluster", "overload"))}
            own = {"node.name": f"s{index}", "cluster.bind": addresses[index], OFFICE: f"{HOST}:{ports[index]}"}
            standby.append(Broker(tmp_path / f"s{index}", shared | own | {"cluster.seeds": addresses}))
            standby[-1].expect_log(PEER_WARNINGS)
            run(standby[-1], "data", *importing(file, "lost-site"))
        start_all(standby)
        wait_until_settled(standby)
        confirm(standby)
        wait_until_settled(standby)
        ok(standby[0], "PUT", "/configs", {"listeners.tcp.office.enable": True})
        until(lambda: sessions(standby[0]) == ["device"], "the session is imported", 60, 0.1)
        for node, port in zip(standby, ports, strict=True):
            assert value(node, LIMIT) == (77, "change")
            node.client()
            connects(port)
            node.check_log()
    finally:
        for node in standby:
            node.kill()
