"""The process: start, refusal to start, configuration, signals, graceful stop."""

import contextlib
import json
import os
import select
import signal
import socket
import time
import urllib.error

import pytest

import wire
from broker import HOST, Broker, binary, free_port, until
from raw import Closed, Timeout
from transports import certificates
from wire import Will

pytestmark = [pytest.mark.skein, pytest.mark.management]
SIGNALS = pytest.mark.parametrize("number", [signal.SIGTERM, signal.SIGINT], ids=["term", "int"])


def refused(broker, *sentences):
    """The process ends by itself with a failure that `sentences` explain."""
    broker.spawn()
    code = broker.process.wait(20)
    log = broker.log()
    assert code not in (0, 101, -signal.SIGABRT), log
    assert "panicked" not in log
    for sentence in sentences:
        assert sentence in log, log


@pytest.mark.core_case("int")
@SIGNALS
def test_graceful_stop(broker, number):
    five, old = broker.client("five"), broker.client("old", wire.V311)
    assert broker.terminate(number) == 0
    five.expect_disconnect(0x8B)
    old.expect_closed()


def test_stop_with_nobody_connected(broker, at_most):
    begin = time.monotonic()
    assert broker.terminate() == 0
    assert time.monotonic() - begin < at_most(3)


def test_exit_runs_no_destructors_of_native_libraries(start, tmp_path):
    """Background threads may still be inside RocksDB or OpenSSL."""
    broker = start(environment={"LD_DEBUG": "libs", "LD_DEBUG_OUTPUT": str(tmp_path / "loader")})
    assert broker.terminate() == 0
    calls = (tmp_path / f"loader.{broker.process.pid}").read_text()
    assert "calling init" in calls
    assert "calling fini" not in calls


def test_stop_does_not_wait_for_a_stuck_client(start, at_most):
    broker = start({"shutdown.grace_period": "2s"})
    stuck = broker.dial(receive_buffer=4096)
    stuck.connect("stuck")
    stuck.subscribe("a")
    publisher = broker.client("p")
    for _ in range(300):
        publisher.publish("a", b"x" * 20_000, 1)
    begin = time.monotonic()
    assert broker.terminate() == 0
    assert time.monotonic() - begin < at_most(5)


def test_wills_at_a_graceful_stop(broker):
    """The server ends these connections in an orderly way other than by the client's DISCONNECT: wills are due."""
    watcher = broker.client("watcher")
    watcher.subscribe("will/#")
    broker.client("c", will=Will("will/c"))
    broker.process.send_signal(signal.SIGTERM)
    packets = [watcher.recv()]
    if packets[0].kind == wire.PUBLISH:
        packets.append(watcher.recv())
    assert packets[-1].kind == wire.DISCONNECT and packets[-1].code == 0x8B
    assert broker.process.wait(20) == 0


@pytest.mark.config({"node.shards": 4})
def test_a_connected_subscriber_gets_the_wills_of_all_shards_at_a_stop(broker: Broker) -> None:
    watcher = broker.client("watcher")
    watcher.subscribe("will/#")
    clients = [broker.client(f"c{number}", will=Will(f"will/{number}")) for number in range(600)]
    broker.process.send_signal(signal.SIGTERM)
    assert all(watcher.recv().kind == wire.PUBLISH for _ in clients)
    assert watcher.recv().code == 0x8B
    assert broker.process.wait(20) == 0


def test_second_signal_ends_at_once(start):
    broker = start({"shutdown.grace_period": "1m"})
    broker.expect_log("Shard stopped immediately")
    stuck = broker.dial(receive_buffer=4096)
    stuck.connect("stuck")
    stuck.subscribe("a")
    publisher = broker.client("p")
    for _ in range(300):
        publisher.publish("a", b"x" * 20_000, 1)
    broker.process.send_signal(signal.SIGTERM)
    begin = time.monotonic()
    while broker.process.poll() is None and time.monotonic() - begin < 10:
        broker.process.send_signal(signal.SIGTERM)
        time.sleep(0.05)
    assert broker.process.poll() is not None
    broker.process.returncode = 0


def catches(process, number) -> bool:
    """Whether a process has a handler for a signal."""
    with open(f"/proc/{process.pid}/status") as status:
        caught = next(line.split()[1] for line in status if line.startswith("SigCgt"))
    return bool(int(caught, 16) & 1 << (number - 1))


@pytest.mark.config({"shutdown.grace_period": "1m"})
def test_signals_while_it_starts(idle):
    """The database reads this file first, and nobody ever writes into it: such a start takes for ever."""
    records = idle.folder / "data" / "store" / "records"
    records.mkdir(parents=True)
    os.mkfifo(records / "CURRENT")
    idle.spawn()
    until(lambda: catches(idle.process, signal.SIGTERM), "signals are caught")
    idle.process.send_signal(signal.SIGTERM)
    until(lambda: "Skein is shutting down during startup" in idle.log(), "the first signal is heard")
    assert idle.process.poll() is None
    assert idle.terminate() == 1
    assert "second signal" in idle.log() and "Skein is ready" not in idle.log()


def test_restart_on_the_same_port(broker):
    clients = [broker.client(f"c{number}") for number in range(50)]
    assert broker.terminate() == 0
    for client in clients:
        client.close()
    broker.start().client("again").quiet()


def test_port_in_use(idle):
    with socket.socket() as other:
        other.bind((HOST, idle.port))
        other.listen()
        refused(idle, str(idle.port), "in use")


def test_port_of_another_skein(broker, tmp_path):
    """Listeners share their port among shards, but not with a second process."""
    other = Broker(tmp_path, {"listeners.tcp.default.bind": f"{HOST}:{broker.port}"})
    try:
        refused(other, str(broker.port), "in use")
    finally:
        other.kill()
    broker.client("c").quiet()


def test_api_port_in_use(idle):
    with socket.socket() as other:
        other.bind((HOST, idle.api_port))
        other.listen()
        refused(idle, str(idle.api_port), "in use")


@pytest.mark.config({"mqtt.max_paket_size": "1MB"})
def test_unknown_key(idle):
    refused(idle, "mqtt.max_paket_size", "mqtt.max_packet_size")


@pytest.mark.config({"mqtt.max_packet_size": "1 furlong"})
def test_bad_value(idle):
    refused(idle, "mqtt.max_packet_size", "furlong")


def test_bad_syntax(idle):
    command = idle.command()
    (idle.folder / "skein.conf").write_text("mqtt { max_packet_size = ")
    idle.command = lambda: command
    refused(idle, "skein.conf")


def test_missing_file(idle):
    command = [binary(), "run", "--config", str(idle.folder / "nowhere.conf")]
    idle.command = lambda: command
    refused(idle, "nowhere.conf")


@pytest.mark.config({"node.data_dir": "/proc/nowhere"})
def test_data_dir_that_cannot_be_made(idle):
    refused(idle, "/proc/nowhere")


@pytest.mark.core
def test_config_check(idle):
    ran = idle.cli("config", "check", str(idle.config_file()))
    assert ran.returncode == 0, ran
    idle.settings |= {"mqtt.max_qos_allowed": 3, "listeners.tcp.default.bnid": "x"}
    ran = idle.cli("config", "check", str(idle.config_file()))
    assert ran.returncode == 1
    text = ran.stdout + ran.stderr
    assert "max_qos_allowed" in text and "bnid" in text and "bind" in text


def test_config_show_names_the_origin(idle):
    idle.settings["mqtt.max_inflight"] = 7
    path = str(idle.config_file())
    ran = idle.cli("config", "show", "--config", path, "--json", environment={"SKEIN__MQTT__MAX_RECEIVE": "9"})
    assert ran.returncode == 0, ran
    values = {each["key"]: each for each in json.loads(ran.stdout)}
    assert values["mqtt.max_inflight"]["value"] == 7 and values["mqtt.max_inflight"]["origin"]["path"] == path
    assert values["mqtt.max_receive"]["value"] == 9
    assert values["mqtt.max_receive"]["origin"] == {"kind": "environment", "variable": "SKEIN__MQTT__MAX_RECEIVE"}
    assert values["mqtt.max_qos_allowed"]["origin"] == {"kind": "default"}
    text = idle.cli("config", "show", "--config", path).stdout
    assert any("mqtt.max_inflight = 7" in line and "skein.conf" in line for line in text.splitlines())


@pytest.mark.core
def test_environment_overrides_the_file(start):
    broker = start({"mqtt.max_qos_allowed": 0}, {"SKEIN__MQTT__MAX_QOS_ALLOWED": "1"})
    assert broker.client("c").connack.get("maximum_qos") == 1


def test_unknown_environment_variable(idle):
    idle.environment = {"SKEIN__MQTT__MAX_PAKET_SIZE": "1MB"}
    refused(idle, "SKEIN__MQTT__MAX_PAKET_SIZE")


def test_version(idle):
    ran = idle.cli("--version")
    assert ran.returncode == 0 and ran.stdout.startswith("skein ")


@pytest.mark.serial
def test_runs_without_any_configuration(tmp_path):
    """It serves loopback only, and says so."""
    with socket.socket() as probe:
        try:
            probe.bind((HOST, 1883))
        except OSError:
            pytest.skip("something listens on the default port")
    broker = Broker(tmp_path)
    broker.command = lambda: [binary(), "run"]
    broker.port, broker.api_port = 1883, 18083
    try:
        broker.start()
        broker.client("c").quiet()
        assert "127.0.0.1:1883" in broker.log()
        with open("/proc/net/tcp") as table:
            listening = [line.split()[1] for line in table if line.split()[3] == "0A"]
        mine = [address for address in listening if address.endswith((":075B", ":46A3"))]
        assert mine and all(address.startswith("0100007F:") for address in mine)
        broker.stop()
    finally:
        broker.kill()


def test_log_as_json(start):
    broker = start({"log.format": "json"})
    broker.terminate()
    lines = [json.loads(line) for line in broker.log().splitlines()]
    assert len(lines) > 2 and all(line["level"] == "INFO" for line in lines)
    assert lines[0]["code"] == "broker_starting" and lines[-1]["code"] == "broker_stopped"


def test_log_in_files_that_stay_within_bounds(start, tmp_path):
    """At the level `debug`, connections fill one file after the other; the last records are there when the process has ended."""
    path = tmp_path / "logs" / "a.log"
    file = {"enable": True, "path": str(path), "rotation_size": "64KB", "rotation_count": 3}
    broker = start({f"log.file.{name}": value for name, value in file.items()} | {"log.console.enable": False, "log.level": "debug"})
    for number in range(1500):
        broker.dial().close()
    # Connections are accepted in order.
    broker.client("last").disconnect()
    broker.terminate()
    assert broker.log() == ""
    files = sorted(path.parent.iterdir())
    assert [each.name for each in files] == ["a.log", "a.log.1", "a.log.2"]
    # A record is written whole.
    assert all(each.stat().st_size <= 64 << 10 for each in files)
    assert 'code="broker_stopped"' in path.read_text().splitlines()[-1]


def test_log_level_at_run_time(broker):
    def put(level):
        return broker.ask("PUT", "/log/level", level).strip()

    with pytest.raises(urllib.error.HTTPError) as error:
        put("loud")
    assert error.value.code == 400
    assert put("error") == broker.get("/log/level").strip() == "error"
    before = broker.log()
    assert broker.terminate() == 0
    assert broker.log() == before, "a stop at level info says something"


def limited(broker, files):
    """The broker's command with that many open files at the most."""
    command = broker.command()
    broker.command = lambda: ["sh", "-c", f'ulimit -n {files}; exec "$0" "$@"', *command]
    broker.expect_log("(?i)open files|descriptor")
    return broker


def test_too_few_open_files(idle):
    refused(limited(idle, 100), "open files", "ulimit -n")


def test_out_of_file_descriptors(idle):
    """More connections than descriptors: the surplus waits or is closed, those inside go on, and it recovers."""
    broker = limited(idle, 300).start()
    inside = broker.client("inside")
    crowd = [broker.dial() for _ in range(400)]
    inside.quiet()
    for client in crowd:
        client.close()

    def served():
        try:
            broker.client("after").quiet()
        except (Closed, Timeout, OSError):
            return False
        return True

    until(served, "it accepts again", 20)
    inside.quiet()
    broker.stop()


def test_connections_leave_descriptors_for_the_store_and_the_api(idle):
    broker = limited(idle, 400).start()
    inside = broker.client("inside")
    for client in [broker.dial() for _ in range(400)]:
        try:
            client.send(wire.connect(wire.V5, ""))
        except OSError:
            pass
    until(lambda: "open_files_exhausted" in broker.log(), "connections are refused")
    # A checkpoint makes the store open a new log and new tables.
    assert inside.publish("kept", "1", 1, retain=True).code < 0x80
    broker.ask("PUT", "/store/checkpoints", "a", timeout=30)
    assert inside.publish("kept", "2", 1, retain=True).code < 0x80
    assert broker.metrics()['skein_store_state{state="healthy"}'] == 1
    broker.stop()


@pytest.mark.parametrize("port", ["http", "https", "cluster"])
def test_idle_connections_to_other_ports_leave_descriptors_for_the_store(idle, tmp_path, port):
    address = HOST, idle.api_port
    if port == "https":
        for name, file in ("certfile", "server.pem"), ("keyfile", "server.key"):
            idle.settings[f"api.ssl_options.{name}"] = str(certificates() / file)
    if port == "cluster":
        address, key = (HOST, free_port()), str(tmp_path / "cluster.key")
        idle.cli("cluster", "keygen", key)
        idle.settings |= {"cluster.key_file": key, "cluster.bind": f"{HOST}:{address[1]}"}
    broker = limited(idle, 300)
    broker.spawn()
    until(lambda: broker.cli("status", "--config", str(broker.config_file())).returncode == 0, "it is ready", 40, 0.2)
    for _ in range(300):
        broker.dial()
    until(lambda: "open_files_exhausted" in broker.log(), "connections are refused")
    with contextlib.ExitStack() as stack:
        crowd = [stack.enter_context(socket.create_connection(address, 20)) for _ in range(120)]
        poll = select.poll()
        for each in crowd:
            poll.register(each, select.POLLIN)
        most = 0

        def surplus_is_closed():
            nonlocal most
            most = max(most, len(os.listdir(f"/proc/{broker.process.pid}/fd")))
            return len(poll.poll(0)) >= 100

        until(surplus_is_closed, "the surplus is closed", 30)
        assert most <= 250, "half of the reserve of 100 is for the store"
    broker.stop()


def test_no_cpu_while_idle(broker):
    """Two hundred silent clients with keep alive cost no processor time worth mention."""
    for number in range(200):
        broker.client(f"c{number}", keep_alive=300)

    def ticks():
        with open(f"/proc/{broker.process.pid}/stat") as stat:
            fields = stat.read().rsplit(") ", 1)[1].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")

    before, begin = ticks(), time.monotonic()
    until(lambda: time.monotonic() - begin > 2, "two seconds pass", 5, 0.1)
    assert ticks() - before < 0.2
