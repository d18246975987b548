"""How a broker is and was, and what its clients do: what operators ask when something is the matter."""

import json
import os
import pty
import subprocess
import termios
import threading
import time

import pytest

import wire
from broker import binary, until
from test_api import api, run

pytestmark = [pytest.mark.skein, pytest.mark.management]


def test_what_happened_outlasts_the_process(broker):
    broker.client("c").publish("a", "x", qos=1)
    # Whoever looks has the broker look at itself each second.
    assert api(broker, "GET", "/monitor_current")[1]["live_connections"] == 1

    def received():
        return sum(step["received"] for step in api(broker, "GET", "/monitor?latest=3600")[1])

    until(lambda: received() == 1, "it is remembered", 20, pause=0.2)
    # The file is written in the background, and a stop does not wait for that.
    file = broker.folder / "data" / "history"
    modified = file.stat().st_mtime_ns
    until(lambda: file.stat().st_mtime_ns != modified, "it is written", 20, pause=0.2)
    assert broker.terminate() == 0
    broker.start()
    assert received() == 1
    lines = run(broker, "history", "--last", "30m").splitlines()
    assert lines[0].split()[:2] == ["TIME", "(UTC)"] and len(lines) > 1
    assert lines[0].split()[-1] == "RESIDENT", "the memory of `status` is another figure"


@pytest.mark.config({"alarms.memory": 1})
def test_alarms_begin_and_are_told(broker):
    watcher = broker.client("watcher")
    watcher.subscribe(("$SYS/brokers/+/alarms/#", 0))
    name = "high_system_memory_usage"
    ran = broker.cli("alarms", "--config", str(broker.config_file()))
    # It may have begun before anybody watched.
    if name not in ran.stdout:
        # A busy machine has other alarms too.
        until(lambda: json.loads(watcher.message(timeout=20).payload)["name"] == name, "it is published", 20)
        ran = broker.cli("alarms", "--config", str(broker.config_file()))
    assert ran.returncode == 1 and name in ran.stdout, ran
    assert broker.metrics()[f'skein_alarm{{name="{name}"}}'] == 1
    assert name in broker.log()


PATIENT = {"high_watermark": "64KB", "send_timeout": "5m"}


@pytest.mark.config({"alarms.client_congestion": "1s"} | {f"listeners.tcp.default.tcp_options.{key}": value for key, value in PATIENT.items()})
def test_an_alarm_tells_of_clients_that_are_slow_for_long(broker):
    slow, publisher = broker.client("slow"), broker.client("p")
    slow.subscribe("a")
    # More than the kernel keeps for a connection.
    publisher.send(b"".join(wire.publish("a", bytes(500_000)) for _ in range(50)))
    alarms = lambda: broker.cli("alarms", "--config", str(broker.config_file())).stdout
    until(lambda: "clients_congested" in alarms(), "it is told", 30, pause=0.5)
    assert broker.counter("congested_connections.count") == 1


@pytest.mark.core
@pytest.mark.config({"node.shards": 2, "mqtt.max_mqueue_len": 2})
def test_why_a_client_gets_nothing(broker):
    client = broker.client("c", props={"session_expiry": 100})
    client.subscribe(("a/#", 1))
    client.close()
    until(lambda: api(broker, "GET", "/clients/c")[1]["connected"] is False, "it is away")
    for number in range(5):
        run(broker, "publish", "a/b", str(number), "--qos", "1")
    until(lambda: broker.counter("delivery.dropped.queue_full"), "the oldest are evicted")
    text = run(broker, "why", "c", "a/b")
    assert "It has been offline since" in text and "subscription to a/# matches, with QoS 1" in text
    assert "its queue was full" in text
    assert "None of its 1 subscriptions matches" in run(broker, "why", "c", "b")


@pytest.mark.core
@pytest.mark.config({"node.shards": 2})
def test_packets_are_written_down(broker):
    run(broker, "trace", "start", "t1", "--topic", "a/+", "--payload", "text")
    client = broker.client("c", user="ann", password="secret")

    def seen():
        client.publish("a/b", "hello", qos=1)
        client.publish("b", "not seen", qos=1)
        return "hello" in run(broker, "trace", "show", "t1")

    until(seen, "it is written down", 20, pause=0.2)
    run(broker, "trace", "stop", "t1")
    text = run(broker, "trace", "show", "t1")
    assert '-> c PUBLISH topic="a/b" qos=1' in text and "not seen" not in text and "secret" not in text
    assert run(broker, "trace", "list").splitlines()[1].split()[:2] == ["t1", "stopped"]
    run(broker, "trace", "delete", "t1")
    assert len(run(broker, "trace", "list").splitlines()) == 1


def test_what_a_rule_decides_is_written_down(start, tmp_path):
    rules = tmp_path / "acl"
    rules.write_text("deny all publish secret/#\nallow all publish,subscribe #\n")
    broker = start({"authorization.sources": [{"path": str(rules)}]})
    run(broker, "trace", "start", "denied", "--rule", "deny all publish secret/#")
    run(broker, "trace", "start", "allowed", "--rule", f"{rules}:2")
    client = broker.client("c")

    def seen():
        client.publish("secret/a", "x", qos=1)
        client.publish("open", "x", qos=1)
        return "PUBLISH" in run(broker, "trace", "show", "denied") and "PUBLISH" in run(broker, "trace", "show", "allowed")

    until(seen, "both are written down", 20, pause=0.2)
    denied, allowed = (run(broker, "trace", "show", name) for name in ("denied", "allowed"))
    assert 'denied=["secret/a"]' in denied and "open" not in denied
    assert 'allowed=["open"]' in allowed and "secret" not in allowed


def test_slow_subscribers_counts_and_changes(broker):
    client = broker.client("c")
    client.subscribe(("a", 1))
    run(broker, "topics", "count", "a")
    run(broker, "publish", "a", "x", "--qos", "1")
    # It is not acknowledged.
    assert client.expect(wire.PUBLISH).payload == b"x"
    until(lambda: "c " in run(broker, "slow", "--longer-than", "10ms"), "it is slow")
    assert run(broker, "topics", "list").splitlines()[1].split() == ["0", "1", "a"]
    until(lambda: "/api/v5/mqtt/topic_metrics" in run(broker, "audit"), "the change is remembered")


def talk(broker, end):
    """Messages of 1 KB, until somebody sets `end`."""
    subscriber, publisher = broker.client("listener"), broker.client("talker")
    subscriber.subscribe("busy/topic")
    while not end.is_set():
        publisher.publish("busy/topic", "x" * 1000, 1)
        subscriber.message()
        time.sleep(0.005)


@pytest.fixture
def traffic(broker):
    end = threading.Event()
    thread = threading.Thread(target=talk, args=(broker, end))
    thread.start()
    yield broker
    end.set()
    thread.join()


@pytest.mark.config({"node.shards": 2})
def test_top_shows_what_happens(traffic):
    broker = traffic
    until(lambda: broker.counter("messages.qos1.received"), "the traffic has started")
    text = run(broker, "top", "--once")
    assert "2 clients, 2 sessions, 1 subscriptions" in text
    lines = [line.split() for line in text.splitlines()]
    assert any(line[:1] == ["talker"] for line in lines) and any(line[:1] == ["busy/topic"] for line in lines), text
    assert "BUSIEST" not in run(broker, "top", "--once", "--no-packets")
    # On a terminal, until somebody has seen enough.
    main, side = pty.openpty()
    termios.tcsetwinsize(side, (40, 120))
    command = [binary(), "top", "--config", str(broker.config_file())]
    shown = b""
    top = subprocess.Popen(command, stdin=side, stdout=side, stderr=side, cwd=broker.folder, env=os.environ | {"TERM": "xterm"})
    os.close(side)
    try:
        while b"SHARD" not in shown:
            shown += os.read(main, 65536)
        os.write(main, b"q")
        threading.Thread(target=lambda: os.read(main, 65536), daemon=True).start()
        assert top.wait(20) == 0
    finally:
        top.kill()
        top.wait()
        os.close(main)


def test_figures_are_listed(broker):
    broker.client("c").publish("a", "x", 1)
    lines = run(broker, "metrics", "qos1").splitlines()
    assert ["messages.qos1.received", "1"] in [line.split() for line in lines]
    assert len(run(broker, "metrics").splitlines()) > 100
    metrics = broker.metrics()
    assert metrics["skein_connect_seconds_count"] == 1 and metrics["skein_delivery_seconds_count"] == 0


def test_messages_on_their_way_are_listed(broker):
    client = broker.client("c", props={"receive_maximum": 1})
    client.subscribe(("a/#", 1))
    publisher = broker.client("p")
    for number in range(3):
        publisher.publish(f"a/{number}", "xy", 1)
    topics = {kind: [row["topic"] for row in api(broker, "GET", f"/clients/c/{kind}_messages")[1]["data"]] for kind in ("inflight", "mqueue")}
    assert topics == {"inflight": ["a/0"], "mqueue": ["a/1", "a/2"]}
    assert api(broker, "GET", "/clients/none/mqueue_messages")[0] == 404


@pytest.mark.parametrize("expiry", [0, 60])
def test_every_unacknowledged_message_is_listed_whether_or_not_the_session_persists(broker, expiry):
    broker.client("c", props={"session_expiry": expiry}).subscribe(("a", 2))
    publisher = broker.client("p")
    for payload, qos in [("x", 1), ("xy", 2), ("xyz", 1)]:
        publisher.publish("a", payload, qos)

    def listed():
        rows = api(broker, "GET", "/clients/c/inflight_messages")[1]["data"]
        return [(row["topic"], row["payload_size"], row["qos"]) for row in rows]

    until(lambda: len(listed()) == 3, "three messages are in flight")
    assert listed() == [("a", 1, 1), ("a", 2, 2), ("a", 3, 1)]


def test_a_part_of_the_broker_has_a_log_level_of_its_own(broker):
    level = "warning,shard_engine=debug"
    assert run(broker, "log", level) == level + "\n"
    refused = broker.cli("log", "warning,shard_engine", "--config", str(broker.config_file()))
    assert refused.returncode == 1 and "shard_engine" in refused.stderr
