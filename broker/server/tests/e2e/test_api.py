"""The API and the commands that use it."""

import contextlib
import http.client
import json
import os
import socket
import ssl
import stat
import subprocess
import urllib.error
import urllib.request
from urllib.parse import quote

import pytest

import transports
import wire
from broker import HOST, binary, until
from restores import restore
from commands import run

pytestmark = [pytest.mark.skein, pytest.mark.management]


def api(broker, method, path, body=None, key=None):
    """Code and JSON of the answer."""
    try:
        said = broker.ask(method, f"/api/v5{path}", body, key)
    except urllib.error.HTTPError as error:
        return error.code, json.loads(error.read())
    return 200, json.loads(said) if said else None


@pytest.mark.core
@pytest.mark.config({"node.shards": 2})
def test_clients_are_listed_shown_and_ended(broker):
    names = [f"device/{number}" for number in range(20)]
    clients = {name: broker.client(name, user="ann", props={"session_expiry": 100}) for name in names}
    clients[names[3]].subscribe(("news/#", 1))
    page = api(broker, "GET", "/clients?limit=100")[1]
    assert sorted(row["clientid"] for row in page["data"]) == sorted(names)
    lines = run(broker, "clients", "list", "device").splitlines()
    assert len(lines) == 21 and "ann" in lines[1] and "tcp:default" in lines[1]
    rows = [json.loads(line) for line in run(broker, "clients", "list", "--json", "--limit", "7").splitlines()]
    assert len(rows) == 7 and rows[0]["connected"] is True
    shown = run(broker, "clients", "show", names[3])
    assert "subscriptions_cnt  1" in shown and "ip_address         127.0.0.1" in shown
    assert run(broker, "subscriptions", "list", "--client", names[3]).split()[-3:] == [names[3], "1", "news/#"]
    run(broker, "clients", "kick", names[3])
    assert clients[names[3]].expect(wire.DISCONNECT).code == 0x98
    ran = broker.cli("clients", "show", names[3], "--config", str(broker.config_file()))
    assert (ran.returncode, ran.stdout) == (1, "") and "no session" in ran.stderr
    clients[names[4]].close()
    until(lambda: api(broker, "GET", f"/clients/{quote(names[4], safe='')}")[1]["connected"] is False, "it is away")
    assert len(run(broker, "clients", "list", "--state", "disconnected").splitlines()) == 2
    run(broker, "clients", "kick", names[4])
    assert api(broker, "GET", "/stats?aggregate=true")[1]["sessions.count"] == 18


@pytest.mark.core
@pytest.mark.config({"node.shards": 2})
def test_messages_are_published(broker):
    client = broker.client("c")
    client.subscribe(("a/#", 1))
    properties = {"content_type": "text/plain", "user_properties": {"k": "v"}, "message_expiry_interval": 60}
    status, said = api(broker, "POST", "/publish", {"topic": "a/b", "payload": "x", "qos": 1, "properties": properties})
    assert status == 200 and said["id"]
    message = client.message()
    assert (message.topic, message.payload, message.qos) == ("a/b", b"x", 1)
    assert message.get("content_type") == "text/plain"
    run(broker, "publish", "a/c", "kept", "--retain")
    assert client.message().payload == b"kept"
    late = broker.client("late")
    late.subscribe(("a/c", 0))
    assert late.message().payload == b"kept"
    assert run(broker, "retained", "list", "a/+").endswith(" a/c\n")
    assert run(broker, "retained", "show", "a/c") == "kept"
    run(broker, "retained", "forget", "a/c")
    assert api(broker, "GET", "/mqtt/retainer/messages")[1]["data"] == []
    many = [{"topic": "a/n", "payload": str(number)} for number in range(1000)]
    assert len(api(broker, "POST", "/publish/bulk", many)[1]) == 1000
    assert [int(client.message().payload) for _ in range(1000)] == list(range(1000))


@pytest.mark.config({"node.shards": 2})
def test_a_client_is_watched(broker):
    command = [binary(), "watch", "c", "--payload", "--seconds", "20", "--config", str(broker.config_file())]
    watch = subprocess.Popen(command, stdout=subprocess.PIPE, cwd=broker.folder)
    try:
        # It has begun when something is seen.
        os.set_blocking(watch.stdout.fileno(), False)
        until(lambda: (broker.client("c"), watch.stdout.read())[1], "something is seen", pause=0.1)
        os.set_blocking(watch.stdout.fileno(), True)
        broker.client("other").publish("x", "not seen")
        client = broker.client("c", user="ann", password="secret")
        client.publish("a/b", "hello", qos=1)
        lines = []
        while not lines or "PUBACK" not in lines[-1]:
            lines.append(watch.stdout.readline().decode())
            assert lines[-1], lines
        text = "".join(lines)
        assert '-> c PUBLISH topic="a/b" qos=1' in text and 'payload="hello"' in text
        assert "secret" not in text and "not seen" not in text
    finally:
        watch.kill()
        watch.wait()


def test_keys(start, tmp_path):
    keys = tmp_path / "api-keys"
    keys.write_text("")
    broker = start({"api.key_file": str(keys)})
    own = broker.folder / "data" / "api.key"
    assert stat.S_IMODE(own.stat().st_mode) == 0o600
    made = broker.cli("keys", "make", "vic", "--role", "viewer")
    secret = made.stderr.split()[-1]
    assert made.returncode == 0 and secret not in made.stdout
    key = f"vic:{secret}"
    assert api(broker, "GET", "/clients", key=key)[0] == 401
    keys.write_text(made.stdout)
    broker.ask("PUT", "/config/reload", "", timeout=30)
    assert api(broker, "GET", "/clients", key=key)[0] == 200
    assert api(broker, "DELETE", "/clients/c", key=key) == (
        403,
        {"code": "API_KEY_NOT_ALLOW", "message": "a key with the role viewer may not do this"},
    )
    keys.write_text("nonsense")
    broker.expect_log("can't be applied")
    with pytest.raises(urllib.error.HTTPError) as error:
        broker.ask("PUT", "/config/reload", "", timeout=30)
    assert error.value.code == 409 and b"line 1" in error.value.read()
    assert api(broker, "GET", "/clients", key=key)[0] == 200, "the former keys hold"
    keys.write_text("")
    broker.ask("PUT", "/config/reload", "", timeout=30)
    assert api(broker, "GET", "/clients", key=key)[0] == 401
    assert api(broker, "GET", "/clients", key="")[0] == 401
    before = own.read_text()
    assert broker.terminate() == 0
    broker.start()
    assert own.read_text() != before
    assert api(broker, "GET", "/clients", key=before.strip())[0] == 401


def test_a_key_for_a_part_of_the_api(start, tmp_path):
    broker = start()
    made = broker.cli("keys", "make", "eve", "--role", "viewer", "--scopes", "monitoring,audit")
    keys = tmp_path / "api-keys"
    keys.write_text(made.stdout + "max:secret:administrator:connections:2099-01-01T00:00:00Z\n")
    broker.terminate()
    broker.settings["api.key_file"] = str(keys)
    broker.start()
    eve = f"eve:{made.stderr.split()[-1]}"
    for key, path, code in [(eve, "/stats", 200), (eve, "/clients", 403), ("max:secret", "/clients", 200), ("max:secret", "/configs", 403)]:
        assert api(broker, "GET", path, key=key)[0] == code, (key, path)
    assert broker.cli("keys", "make", "eve", "--scopes", "everything").returncode == 2


@pytest.mark.config({"node.shards": 2})
def test_topics_are_listed_once(broker):
    clients = [broker.client(f"c{number}") for number in range(8)]
    for number, client in enumerate(clients):
        client.subscribe(("news/#", 1), ("$share/g/jobs", 1), (f"own/{number}", 0))
    listed = run(broker, "topics").splitlines()
    assert sorted(listed) == sorted(["news/#", "$share/g/jobs", *(f"own/{number}" for number in range(8))])
    assert run(broker, "topics", "--topic", "own/3") == "own/3\n"
    for client in clients:
        client.unsubscribe("news/#")
    assert "news/#" not in run(broker, "topics")


def test_who_is_asked_about_clients(start, tmp_path):
    for name in ("first", "second"):
        (tmp_path / name).write_text(f"{name}:$plain$x\n")
    lists = [{"file": str(tmp_path / name)} for name in ("first", "second")]
    broker = start({"authentication": lists})
    broker.client("c", user="second", password=b"x")
    broker.dial().connect("c", code=0x86, user="second", password=b"y")
    status = [api(broker, "GET", f"/authentication/password_based:{name}/status")[1]["metrics"] for name in ("file", "file:2")]
    assert [[metrics[name] for name in ("total", "success", "failed", "nomatch")] for metrics in status] == [[2, 0, 0, 2], [2, 1, 1, 0]]
    assert [metrics["rate_max"] > 0 for metrics in status] == [True, True]
    run(broker, "config", "set", "authentication", json.dumps(lists[::-1]))
    broker.client("c", user="second", password=b"x")
    rows = [line.split() for line in run(broker, "authenticators").splitlines()]
    assert rows[1][:4] == ["clients", "password_based:file", "connected", "1"], rows


def test_what_is_stored_is_archived_and_brought_back(broker):
    kept = {"clean": False, "props": {"session_expiry": 1000}}
    client = broker.client("c", **kept)
    client.subscribe(("a", 1))
    client.close()
    until(lambda: api(broker, "GET", "/clients/c")[1]["connected"] is False, "it is away")
    run(broker, "publish", "a", "before", "--qos", "1", "--retain")
    name = json.loads(run(broker, "data", "backup", "make", "--json"))["filename"]
    assert run(broker, "data", "backup", "list").splitlines()[1].split()[0] == name
    saved = broker.folder / "saved"
    run(broker, "data", "backup", "save", name, "--to", str(saved))
    assert saved.read_bytes() == (broker.folder / "data" / "archives" / name).read_bytes()
    run(broker, "clients", "kick", "c")
    run(broker, "publish", "a", "after", "--qos", "1", "--retain")
    restore(broker, name)
    run(broker, "data", "backup", "delete", name)
    assert api(broker, "GET", "/data/files")[1]["meta"]["count"] == 0
    assert run(broker, "retained", "show", "a") == "before"
    client = broker.client("c", **kept)
    assert client.message().payload == b"before"
    assert "Archive restored" in broker.log()


def test_a_broker_that_is_not_there(idle):
    ran = idle.cli("clients", "list", "--config", str(idle.config_file()))
    assert ran.returncode == 2 and str(idle.api_port) in ran.stderr


def test_the_body_is_bounded(start):
    broker = start({"api.max_request_size": "1KB"})
    small, large = ({"topic": "a", "payload": "x" * size} for size in (900, 1100))
    assert api(broker, "POST", "/publish", small)[0] == 200
    assert api(broker, "POST", "/publish", large)[0] == 413


def test_the_endpoint_speaks_https(idle):
    certificates = transports.certificates()
    idle.settings |= {"api.ssl_options.certfile": f"{certificates}/server.pem", "api.ssl_options.keyfile": f"{certificates}/server.key"}
    idle.spawn()
    command = ["status", "--config", str(idle.config_file())]
    until(lambda: idle.cli(*command).returncode == 0, "it is asked over TLS", 20, 0.1)
    trusted = ssl.create_default_context(cafile=f"{certificates}/ca.pem")
    with urllib.request.urlopen(f"https://localhost:{idle.api_port}/status", context=trusted, timeout=10) as answer:
        assert b"running" in answer.read()
    with pytest.raises((OSError, http.client.HTTPException)):
        urllib.request.urlopen(f"http://{HOST}:{idle.api_port}/status", timeout=10)
    with contextlib.ExitStack() as silent:
        for _ in range(300):
            silent.enter_context(socket.create_connection((HOST, idle.api_port)))
        urllib.request.urlopen(f"https://localhost:{idle.api_port}/status", context=trusted, timeout=5).close()
    assert idle.terminate() == 0


def test_delayed_messages_are_listed_and_forgotten(broker):
    client = broker.client("c")
    client.subscribe("later/#")
    for number in range(3):
        client.publish(f"$delayed/{number + 5}/later/{number}", str(number), 1)
    rows = api(broker, "GET", "/mqtt/delayed/messages?limit=2")[1]
    assert [row["topic"] for row in rows["data"]] == ["later/0", "later/1"] and rows["meta"]["count"] == 3
    more = api(broker, "GET", f"/mqtt/delayed/messages?cursor={rows['meta']['cursor']}")[1]["data"]
    assert [row["topic"] for row in more] == ["later/2"]
    first = f"/mqtt/delayed/messages/{quote(rows['data'][0]['node'])}/{rows['data'][0]['msgid']}"
    assert api(broker, "GET", first)[1]["payload"] == "MA=="
    assert api(broker, "DELETE", first)[0] == 200
    assert api(broker, "DELETE", first)[0] == api(broker, "GET", first)[0] == 404
    assert client.message().payload == b"1"


def test_retained_messages_are_forgotten_by_filter(broker):
    client = broker.client("c")
    for topic in ("a/1", "a/2", "b"):
        client.publish(topic, "x", 1, retain=True)
    run(broker, "retained", "forget", "a/#")
    assert [row["topic"] for row in api(broker, "GET", "/mqtt/retainer/messages")[1]["data"]] == ["b"]
