"""Who can see a secret, name a file or keep a revoked key, and PEM text in place of files."""

import base64
import itertools
import json
import os
import re
import socket
import urllib.error

import pytest

import plugins
import transports
from backends import Http
from bridges import alarms, call, ok
from broker import HOST, Broker, free_port, until
from test_accounts import PASSWORD, login, request
from test_accounts import call as call_with_token
from test_api import api, run
from test_cluster import form
from test_cluster_management import settle
from transports import certificates

pytestmark = [pytest.mark.skein, pytest.mark.access]

# Shown to nobody, and shown only to administrators.
SECRET, SENT = "hush-secret", "hush-sent"
QUERY = f"?k={SENT}&api_key={SECRET}"
HEADERS = {"authorization": SECRET, "x-functions-key": SECRET, "x-site": SENT}


def pem(name):
    return (certificates() / name).read_text()


def key_lines():
    """Lines of the private keys, as text and as a list of bytes in a parser's error."""
    lines = [pem(name).splitlines()[2] for name in ("server.key", "client.key")]
    return lines + [str(list(line.encode()[:12]))[1:-1] for line in lines]


def make_key(broker, name, **rights):
    return f"{name}:" + ok(broker, "POST", "/api_key", {"name": name} | rights)["api_secret"]


@pytest.fixture
def closed():
    """The address of a port of this test that refuses connections."""
    with socket.socket() as held:
        held.bind((HOST, 0))
        yield f"{HOST}:{held.getsockname()[1]}"


@pytest.fixture
def server():
    http = Http(lambda _: {"result": "allow"})
    yield http
    http.stop()


def connectors_with_secrets(address):
    login = {"username": "u", "password": SECRET}
    ssl = {"certfile": pem("client.pem"), "keyfile": pem("client.key")}
    sql = {"server": address, "database": "d", "ssl": ssl} | login
    sentinel = {"redis_type": "sentinel", "servers": address, "sentinel": "m", "sentinel_password": SECRET}
    influx = {"influxdb_type": "influxdb_api_v2", "org": "o", "bucket": "b", "token": SECRET}
    return {
        "clickhouse": {"url": f"http://{address}", "database": "d"} | login,
        "http": {"url": f"http://{address}/{QUERY}", "headers": HEADERS},
        "influxdb": {"server": address, "parameters": influx},
        "kafka_producer": {"bootstrap_hosts": address, "authentication": {"mechanism": "plain"} | login},
        "mongodb": {"parameters": {"server": address}, "database": "d"} | login,
        "mqtt": {"server": address, "ssl": ssl} | login,
        "mysql": sql,
        "pgsql": sql,
        "redis": {"parameters": sentinel | login},
        "s3": {"host": HOST, "port": int(address.split(":")[1]), "access_key_id": "a", "secret_access_key": SECRET},
    }


def settings_with_secrets(address):
    own = {"certfile": pem("client.pem"), "keyfile": pem("client.key")}
    tls = {"certfile": pem("server.pem"), "keyfile": pem("server.key")}
    sent = {"url": f"https://{address}/{QUERY}", "headers": HEADERS, "body": {"k": SENT, "token": SECRET}}
    database = {"server": address, "password": SECRET} | own
    sentinel = {"redis_type": "sentinel", "sentinel": "m", "sentinel_password": SECRET}
    backends = {
        "http": {"http": sent | own},
        "ldap": {"ldap": {"url": f"ldap://{address}", "base_dn": "dc=a", "username": "u", "password": SECRET} | own},
        "postgresql": {"database": database},
        "redis": {"database": database | sentinel},
    }
    chain = [{"backend": name} | more for name, more in backends.items()]
    chain.append({"mechanism": "jwt", "secret": SECRET * 4, "verify_claims": {"aud": "a"}})
    chain.append({"mechanism": "jwt", "endpoint": f"http://{address}/{QUERY}", "verify_claims": {"aud": "a"}})
    parameters = {"path": f"/{QUERY}", "headers": HEADERS, "body": SENT}
    return {
        "authentication": chain,
        "authorization.sources": [{"type": name} | more for name, more in backends.items()],
        "listeners.ssl.default": {"bind": f"{HOST}:{free_port()}", "ssl_options": tls | {"sni": [tls]}},
        "gateway.stomp": {
            "authentication": chain,
            "listeners": {"ssl": {"default": {"bind": f"{HOST}:{free_port()}", "ssl_options": tls}}},
        },
        "opentelemetry": {
            "endpoint": f"http://u:{SECRET}@{address}",
            "headers": {"x-honeycomb-team": SECRET},
            "metrics": {"enable": True, "interval": "1s"},
        },
        "exhook.servers": [{"name": "s", "url": f"https://{address}", "failed_action": "ignore", "ssl": own}],
        "actions.http.c": {"connector": "c", "parameters": parameters},
        "dashboard.users.ada": {"password_hash": f"$plain${SECRET}", "token_secret": SECRET},
    } | {f"connectors.{kind}.c": each for kind, each in connectors_with_secrets(address).items()}


def readable_paths(broker, archive):
    """Every GET route of the OpenAPI document, with the name of each thing that has a secret."""
    backends = ["http", "ldap", "postgresql", "redis"]
    names = {
        "authentication": ["jwt", "jwt:2", *(f"password_based:{name}" for name in backends)],
        "authorization": backends,
        "configs": sorted({re.split(r"[.\[]", row["key"])[0] for row in ok(broker, "GET", "/configs")}),
        "connectors": [f"{row['type']}:c" for row in ok(broker, "GET", "/connectors")],
        "actions": ["http:c"],
        "data": [archive],
        "exhooks": ["s"],
        "gateways": ["stomp", "stomp:ssl:default"],
        "listeners": ["ssl:default"],
        "plugins": ["guest"],
    }
    for path, methods in ok(broker, "GET", "/openapi.json")["paths"].items():
        template = re.sub(r"\{[^}]*\}", "{}", path)
        candidates = names.get(path.split("/")[1], ["skein@127.0.0.1"])
        if "get" in methods:
            for each in itertools.product(candidates, repeat=template.count("{}")):
                yield "/api/v5" + template.format(*each)
    yield from ("/metrics", "/status", "/cluster", "/api-docs")


def test_no_route_and_no_log_line_shows_a_secret(broker, closed):
    broker.expect_log("bridge_down|backend_down|monitoring_down|exhook")
    ok(broker, "PUT", "/configs", settings_with_secrets(closed))
    plugins.running(broker)
    ok(broker, "PUT", "/plugins/guest/config", {"secret": SECRET})
    broker.dial().connect("c", code=0x88, user="u", password=SECRET.encode())
    until(lambda: "monitoring_down" in broker.log() and "bridge_down" in broker.log(), "the failures are logged", 30)
    archive = ok(broker, "POST", "/data/export")["filename"]
    keys = {role: make_key(broker, role, role=role) for role in ("administrator", "publisher", "viewer")}
    never = [SECRET, *key_lines(), *(key.split(":")[1] for key in keys.values())]
    not_for_viewers = [*never, SENT, *(pem(name).splitlines()[2] for name in ("server.pem", "client.pem"))]
    answered = set()
    for path, role in itertools.product(list(readable_paths(broker, archive)), [*keys, None]):
        headers = {"Authorization": "Basic " + base64.b64encode(keys[role].encode()).decode()} if role else {}
        status, _, body = request(broker, "GET", path, headers=headers)
        if role == "administrator" and path.endswith(archive):
            assert status == 200
            continue
        for secret in never if role == "administrator" else not_for_viewers:
            assert secret.encode() not in body, (role, path, secret)
        if (role, status) == ("viewer", 200):
            answered.add(path.removeprefix("/api/v5"))
    assert {
        "/config/history",
        "/configs/actions",
        "/connectors/s3:c",
        "/authentication/jwt",
        "/gateways/stomp",
        "/exhooks/s",
    } <= answered
    assert [line for line in broker.log().splitlines() if any(each in line for each in not_for_viewers)] == []


def test_no_command_shows_a_secret(broker, closed):
    broker.expect_log("bridge_down|backend_down|monitoring_down|exhook")
    settings = settings_with_secrets(closed)
    ok(broker, "PUT", "/configs", settings)
    commands = [["show"], ["show", "--json"], ["diff"], ["history"], ["rollback", "0", "--dry-run"]]
    said = "".join(run(broker, "config", *each) for each in [*commands, *(["get", key] for key in settings)])
    assert SENT in said and [secret for secret in (SECRET, *key_lines()) if secret in said] == []


def stored_value(broker: Broker, key: str) -> str:
    """The value of a key in `changes.json`, after the appended records."""
    text = (broker.folder / "data/changes.json").read_text()
    changes, end = json.JSONDecoder().raw_decode(text)
    for record in text[end:].split("\n")[1:-1]:
        changes |= json.loads(record)
    return changes[key]["value"]


def test_masked_values_that_are_written_back_destroy_no_secret(broker, closed, server):
    broker.expect_log("bridge_down|backend_down|monitoring_down|exhook")
    settings = settings_with_secrets(closed)
    ok(broker, "PUT", "/configs", settings)

    def stored(key):
        return json.loads(stored_value(broker, key))

    routes = {f"/connectors/{kind}:c": f"connectors.{kind}.c" for kind in connectors_with_secrets(closed)}
    routes |= {"/actions/http:c": "actions.http.c", "/authorization/sources/http": "authorization.sources"}
    routes |= {f"/authentication/{name}": "authentication" for name in ("password_based:http", "jwt:2")}
    for path, key in routes.items():
        ok(broker, "PUT", path, ok(broker, "GET", path))
        assert str(stored(key)).count(SECRET) == str(settings[key]).count(SECRET), path
    shown = ok(broker, "GET", "/opentelemetry")
    ok(broker, "PUT", "/opentelemetry", shown)
    run(broker, "config", "set", "opentelemetry.headers", run(broker, "config", "get", "opentelemetry.headers"))
    for name in ("endpoint", "headers"):
        assert stored(f"opentelemetry.{name}") == settings["opentelemetry"][name]
    for path, body, expected in [
        ("/opentelemetry", shown | {"endpoint": server.url()}, 400),
        ("/opentelemetry", {"headers": {"new": "******"}}, 400),
        ("/connectors/http:c", {"url": f"http://{closed}/other?api_key=******"}, 400),
        ("/configs", {"authentication": [{"backend": "http", "http": {"url": f"http://{closed}/?key=******"}}]}, 409),
    ]:
        status, problem = call(broker, "PUT", path, body)
        assert status == expected and "******" in problem["message"], (body, problem)


def test_every_section_can_be_written_back_as_it_was_read(broker, closed):
    broker.expect_log("bridge_down|backend_down|monitoring_down|exhook")
    rule = {"sql": 'SELECT * FROM "a"', "description": "https://wiki.example/?p=42"}
    webhook = {"url": f"http://{closed}/{SECRET}", "enable": False}
    settings = settings_with_secrets(closed) | {"rule_engine.rules.r": rule, "alarms.webhooks.w": webhook}
    ok(broker, "PUT", "/configs", settings)
    assert ok(broker, "GET", "/configs/rule_engine")["rules"]["r"] == rule

    def check(key, former):
        stored = stored_value(broker, key)
        for secret in SECRET, *key_lines():
            assert stored.count(secret) == json.dumps(former).count(secret), key
        assert "******" not in stored and values() == before, key

    def values():
        return {it["key"]: it["value"] for it in ok(broker, "GET", "/configs")}

    before = values()
    for key, former in settings.items():
        ok(broker, "PUT", "/configs", {key: ok(broker, "GET", f"/configs/{key}")})
        check(key, former)
    ok(broker, "PUT", "/configs/actions", ok(broker, "GET", "/configs/actions"))
    check("actions.http", settings["actions.http.c"])
    ok(broker, "PUT", "/gateways/stomp/authentication", ok(broker, "GET", "/gateways/stomp/authentication"))
    check("gateway.stomp.authentication", settings["authentication"])
    moved = ok(broker, "GET", "/configs/connectors.http.c") | {"url": f"http://{HOST}:{broker.port}/"}
    status, problem = call(broker, "PUT", "/configs", {"connectors.http.c": moved})
    assert status == 409 and "the server" in problem["message"], problem


def test_a_mask_in_the_file_fails_the_check_but_not_the_start(idle, closed):
    idle.expect_log("stands for a hidden secret")
    idle.settings["connectors.http.c"] = {"url": f"http://{closed}/?code=******", "enable": False}
    checked = idle.cli("config", "check", str(idle.config_file()))
    assert checked.returncode == 1 and checked.stdout.count("`connectors.http.c.url`: `******`") == 1, checked
    assert "stands for a hidden secret" in idle.start().log()
    idle.stop()


def test_a_refused_mask_has_the_released_status(broker, closed):
    broker.expect_log("config_refused")
    http = {"url": f"http://{closed}/", "headers": {"authorization": "******"}}
    jwt = {"mechanism": "jwt", "secret": "******"}
    for method, path, body, expected in [
        ("PUT", "/configs", {"authentication": [jwt]}, 409),
        ("PUT", "/configs", {"connectors.http.c": http}, 409),
        ("PUT", "/configs", {"listeners.ssl.a.ssl_options.keyfile": "******"}, 409),
        ("PUT", "/configs", {"authentication": [{"backend": "http", "http": http}]}, 400),
        ("POST", "/authentication", jwt, 400),
        ("POST", "/connectors", {"type": "http", "name": "c"} | http, 400),
        ("POST", "/connectors_probe", {"type": "http", "name": "c"} | http, 400),
    ]:
        status, problem = call(broker, method, path, body)
        assert status == expected and "******" in problem["message"], (body, problem)


def test_no_error_repeats_a_misplaced_secret(broker, closed):
    broker.expect_log("config_refused")
    key, listener = pem("server.key"), "listeners.ssl.a"
    body = "".join(key.splitlines()[1:-1])
    changes = [
        {listener: {"bind": f"{HOST}:0", "ssl_options": {"certfile": pem("server.pem"), "keyfile": damaged}}}
        for damaged in (key.replace("\n", " "), key.replace("\n", "\\n"), key[:-20], body, pem("client.key"))
    ]
    changes += [
        {listener: {"bind": f"{HOST}:0", "ssl_options": {"certfile": key, "keyfile": key}}},
        {f"{listener}.ssl_options": key},
        {"banned.file": key},
        {"api.key_file": body},
        {"opentelemetry.headers": f"Bearer {SECRET}"},
        {"authentication": [{"backend": "mysql", "database": {"server": f"mysql://u:{SECRET}@{closed}/d"}}]},
        {"connectors.http.c": {"url": f"http://{closed}", "headers": f"Authorization: {SECRET}"}},
        {"connectors.http.c": {"url": f"http://{closed}", "headers": {"token": f"${{{SECRET} ("}}},
        {"connectors.mqtt.c": {"server": closed, "username": "u", "password": f"file://{key}"}},
    ]
    for change in changes:
        status, problem = call(broker, "PUT", "/configs", change)
        assert status == 409, (change, problem)
        said = json.dumps(problem) + broker.log()
        assert [secret for secret in (SECRET, *key_lines()) if secret in said] == [], said


def test_a_key_without_system_cannot_have_a_file_sent_to_its_server(broker, server, closed, tmp_path):
    broker.expect_log("bridge_down")
    key = make_key(broker, "bridges", scopes=["data_integration", "access_control"])
    (tmp_path / "token").write_text(SECRET)
    headers = {"authorization": f"file://{tmp_path}/token"}
    named = {"type": "http", "name": "c", "url": f"http://{closed}", "headers": headers}
    certificate = named | {"headers": {}, "ssl": {"cacertfile": str(certificates() / "ca.pem")}}
    for path, body in itertools.product(("/connectors", "/connectors_probe"), (named, certificate)):
        assert api(broker, "POST", path, body, key)[0] == 403, (path, body)
    ok(broker, "POST", "/connectors", named)
    assert api(broker, "PUT", "/connectors/http:c", named | {"description": "d"}, key)[0] == 200
    assert api(broker, "PUT", "/connectors/http:c/enable/false", key=key)[0] == 200
    action = {"type": "http", "name": "a", "connector": "c", "parameters": {"headers": headers}}
    backend = {"backend": "mysql", "server": closed, "password_file": str(tmp_path / "token")}
    ok(broker, "POST", "/authentication", backend | {"enable": False})
    elsewhere = server.url().split("/")[2]
    for method, path, body in [
        ("PUT", "/connectors/http:c", named | {"url": server.url()}),
        ("POST", "/connectors_probe", named | {"url": server.url()}),
        ("POST", "/connectors", named | {"name": "other"}),
        ("POST", "/actions", action),
        ("PUT", "/authentication/password_based:mysql", backend | {"server": elsewhere}),
        ("POST", "/authentication", backend | {"backend": "postgresql", "server": elsewhere}),
    ]:
        assert api(broker, method, path, body, key)[0] == 403, (method, path)


def test_a_stored_secret_does_not_follow_a_new_server(broker, server, closed):
    broker.expect_log("bridge_down")
    headers = {"authorization": SECRET}
    made = ok(
        broker, "POST", "/connectors", {"type": "http", "name": "c", "url": f"http://{closed}", "headers": headers}
    )
    source = ok(broker, "POST", "/authentication", {"backend": "http", "url": f"http://{closed}/", "headers": headers})
    for method, path, body in [
        ("POST", "/connectors_probe", made),
        ("PUT", "/connectors/http:c", made),
        ("PUT", "/authentication/password_based:http", source),
    ]:
        status, problem = call(broker, method, path, body | {"url": server.url()})
        assert status == 400 and "send it again" in problem["message"], problem
    ok(broker, "POST", "/actions", {"type": "http", "name": "a", "connector": "c", "parameters": {"headers": headers}})
    key = make_key(broker, "bridges", scopes=["data_integration"])
    assert api(broker, "PUT", "/connectors/http:c", {"url": server.url()}, key)[0] == 403
    ok(broker, "PUT", "/connectors/http:c", {"url": server.url()})


def test_written_files_and_key_files_need_a_key_without_scopes(broker, tmp_path):
    broker.expect_log("config_refused")
    key, ledger = make_key(broker, "system", scopes=["system"]), tmp_path / "ledger.2"
    ledger.write_text("2026: not a log\n")
    for change in [
        {"log.file.path": str(ledger)},
        {"log": {"file": {"path": str(ledger)}}},
        {"api.key_file": str(ledger)},
        {"cluster.key_file": str(ledger)},
        {"listeners.ssl.a.ssl_options.sslkeylogfile": str(ledger)},
    ]:
        assert api(broker, "PUT", "/configs", change, key)[0] == 403, change
    assert api(broker, "PUT", "/configs", {"log.file.path": "", "log.file.enable": True}, key)[0] == 200
    for path in (ledger, tmp_path / "ledger"):
        status, problem = call(broker, "PUT", "/configs", {"log.file.path": str(path)})
        assert status == 409 and "not a log of the broker" in problem["message"], problem


@pytest.mark.parametrize("form", ["text", "json"])
def test_the_log_can_return_to_its_own_file(start, tmp_path, form):
    own = str(tmp_path / "own.log")
    broker = start({"log.format": form, "log.file.enable": True, "log.file.path": own})
    until(lambda: os.path.getsize(own), "the log has records")
    for path in (str(tmp_path / "other.log"), own):
        ok(broker, "PUT", "/configs", {"log.file.path": path})


def test_a_setting_that_names_a_fifo_is_refused(broker, closed, tmp_path):
    broker.expect_log("config_refused")
    fifo = str(tmp_path / "a.xml")
    os.mkfifo(fifo)
    tls = {"certfile": pem("server.pem"), "keyfile": pem("server.key")}
    options = [tls | {name: fifo} for name in ("certfile", "keyfile", "password_file", "ocsp_file", "sslkeylogfile")]
    options += [{"psk_file": fifo}, tls | {"verify": "verify_peer", "cacertfile": fifo}]
    changes = [{"listeners.ssl.a": {"bind": f"{HOST}:0", "ssl_options": each}} for each in options]
    changes += [{key: fifo} for key in ("banned.file", "api.key_file", "cluster.key_file")]
    changes += [
        {"authentication": [{"file": fifo}]},
        {"authentication": [{"backend": "built_in_database", "bootstrap_file": fifo}]},
        {"authentication": [{"mechanism": "jwt", "public_key_file": fifo, "verify_claims": {"aud": "a"}}]},
        {"authorization.sources": [{"path": fifo}]},
        {"connectors.mqtt.c": {"server": closed, "username": "u", "password": f"file://{fifo}"}},
        {"gateway.lwm2m": {"xml_dir": str(tmp_path), "listeners": {"udp": {"a": {"bind": f"{HOST}:0"}}}}},
        {"log.file.enable": True, "log.file.path": fifo},
    ]
    for change in changes:
        status, problem = call(broker, "PUT", "/configs", change)
        assert status == 409 and "not a regular file" in problem["message"], (change, problem)


@pytest.mark.variant
@pytest.mark.cluster
def test_pem_text_is_replicated_and_survives_a_restart(start, tmp_path, idle):
    inline = {"certfile": pem("server.pem"), "keyfile": pem("server.key"), "cacertfile": pem("ca.pem")}
    ports = [free_port() for _ in range(3)]
    nodes = form(start, tmp_path, idle, {f"cluster.tls.{name}": text for name, text in inline.items()})
    settle(*nodes)
    for node, port in zip(nodes, ports, strict=True):
        own = {"listeners.ssl.a.bind": f"{HOST}:{port}", "listeners.ssl.a.enable": False}
        ok(node, "PUT", f"/configs?node={node.settings['node.name']}", own)
    shared = {"listeners.ssl.a.enable": False, "listeners.ssl.a.ssl_options": inline | {"verify": "verify_peer"}}
    ok(nodes[0], "PUT", "/configs", shared)
    ok(nodes[2], "PUT", "/configs?node=n2", {"listeners.ssl.a.enable": True})
    assert nodes[2].terminate() == 0
    nodes[2].start()
    with transports.wrap("ssl", socket.create_connection((HOST, ports[2])), transports.tls("client")) as stream:
        stream.sendall(b"\x10\x0d\x00\x04MQTT\x04\x02\x00\x00\x00\x01c")
        assert stream.recv(4) == b"\x20\x02\x00\x00"


def test_pem_text_in_the_environment_serves_the_api(idle):
    names = {"CERTFILE": "server.pem", "KEYFILE": "server.key"}
    idle.environment = {f"SKEIN__API__SSL_OPTIONS__{name}": pem(file) for name, file in names.items()}
    idle.spawn()
    until(lambda: (idle.folder / "data/api.address").exists() or idle.process.poll(), "the API is served", 20)
    with transports.wrap("ssl", socket.create_connection((HOST, idle.api_port))) as stream:
        stream.sendall(b"GET /health/live HTTP/1.1\r\nHost: localhost\r\n\r\n")
        assert stream.recv(12) == b"HTTP/1.1 200"


@pytest.mark.cluster
def test_a_revocation_reaches_nodes_that_cannot_apply_another_change(start, tmp_path, idle, closed):
    nodes = form(start, tmp_path, idle)
    settle(*nodes)
    for node in nodes:
        node.expect_log("bridge_down")
    first, second = make_key(nodes[0], "first"), make_key(nodes[0], "second")
    ok(nodes[0], "POST", "/users", {"username": "vic", "password": PASSWORD, "role": "viewer"})
    change = {"old_pwd": PASSWORD, "new_pwd": PASSWORD * 2}
    token = login(nodes[1], "vic")
    assert call_with_token(nodes[1], token, "POST", "/users/vic/change_pwd?node=n1", change)[0] == 204
    # A live node would refuse the change, so each is down when it is made.
    for absent, name in [(1, "c"), (2, "d")]:
        for node in nodes:
            if node is not nodes[absent]:
                (node.folder / name).write_text("x")
        assert nodes[absent].terminate() == 0
        connector = {"type": "mqtt", "name": name, "server": closed, "username": "u", "password": f"file://{name}"}
        ok(nodes[0], "POST", "/connectors", connector)
        nodes[absent].start()
        until(lambda node=nodes[absent]: "config_not_applied" in node.log(), "it has failed to apply it", 30)
    ok(nodes[0], "DELETE", "/api_key/first")
    ok(nodes[1], "DELETE", "/api_key/second")
    ok(nodes[0], "DELETE", "/users/vic")
    until(lambda: "config_not_applied" in alarms(nodes[1]), "the alarm is raised", 30)
    ok(nodes[1], "PUT", "/configs?node=n1", {"log.level": "info"})
    assert nodes[2].terminate() == 0
    nodes[2].start()
    for node in nodes:
        assert [api(node, "GET", "/rules", key=key)[0] for key in (first, second)] == [401, 401]
        assert login(node, "vic", PASSWORD * 2) == 401


@pytest.mark.stable_cluster
def test_a_forwarded_request_is_checked_again(start, tmp_path, idle):
    nodes = form(start, tmp_path, idle)
    settle(*nodes)
    key = make_key(nodes[0], "ops")
    assert api(nodes[1], "GET", "/rules?node=n0", key=key)[0] == 200
    ok(nodes[0], "DELETE", "/api_key/ops?node=n0")
    assert api(nodes[1], "GET", "/rules", key=key)[0] == 200
    assert api(nodes[1], "POST", "/api_key?node=n0", {"name": "more"}, key)[0] == 401


def test_a_missing_file_delays_no_revocation(start, tmp_path, closed):
    keys, password = tmp_path / "keys", tmp_path / "password"
    keys.write_text("listed:secret\n")
    password.write_text("x")
    connector = {"enable": False, "server": closed, "username": "u", "password": f"file://{password}"}
    broker = start({"api.key_file": str(keys), "connectors.mqtt.c": connector})
    broker.expect_log("config_refused")
    stored = make_key(broker, "stored")
    broker.expect_log("files_refused")
    password.unlink()
    keys.write_text("# none\n")
    assert call(broker, "PUT", "/config/reload")[0] == 409
    ok(broker, "DELETE", "/api_key/stored")
    assert [api(broker, "GET", "/rules", key=key)[0] for key in (stored, "listed:secret")] == [401, 401]


def test_a_user_that_came_with_its_whole_section_can_be_deleted(broker):
    ok(broker, "PUT", "/configs/dashboard", {"users": {"eve": {"password_hash": "$plain$x", "role": "viewer"}}})
    assert login(broker, "eve", "x") != 401
    ok(broker, "DELETE", "/users/eve")
    assert login(broker, "eve", "x") == 401


def test_a_revoked_key_leaves_no_stream_link_or_pending_change(broker):
    key = make_key(broker, "ops")
    link = api(broker, "POST", "/setup_links", key=key)[1]["path"]
    head = f"HTTP/1.1\r\nHost: {HOST}\r\nAuthorization: Basic {base64.b64encode(key.encode()).decode()}\r\n"
    body = b'{"name": "more"}'
    with (
        socket.create_connection((HOST, broker.api_port), 20) as watch,
        socket.create_connection((HOST, broker.api_port), 20) as slow,
    ):
        watch.sendall(f"GET /api/v5/watch?topic=%23 {head}Connection: close\r\n\r\n".encode())
        assert watch.recv(12) == b"HTTP/1.1 200"
        more = f"Content-Type: application/json\r\nContent-Length: {len(body)}\r\nExpect: 100-continue\r\n"
        slow.sendall(f"POST /api/v5/api_key {head}{more}\r\n".encode())
        assert slow.recv(100).startswith(b"HTTP/1.1 100")
        ok(broker, "DELETE", "/api_key/ops")
        slow.sendall(body)
        assert slow.recv(12) == b"HTTP/1.1 401"
        assert watch.makefile("rb").read().endswith(b"0\r\n\r\n")
    setup = {"token": link.split("=")[1], "username": "eve", "password": PASSWORD}
    with pytest.raises(urllib.error.HTTPError, match="401"):
        broker.ask("POST", "/api/v5/setup", setup, key="")


def test_a_body_that_ends_after_the_revocation_has_no_effect(broker):
    basic = base64.b64encode(make_key(broker, "ops").encode()).decode()
    head = f"POST /api/v5/banned HTTP/1.1\r\nHost: {HOST}\r\nAuthorization: Basic {basic}\r\n"
    head += "Content-Type: application/json\r\nTransfer-Encoding: chunked\r\nExpect: 100-continue\r\n\r\n"
    body = b'{"as": "clientid", "who": "c"}'
    with socket.create_connection((HOST, broker.api_port), 20) as slow:
        slow.sendall(head.encode())
        assert slow.recv(100).startswith(b"HTTP/1.1 100")
        slow.sendall(b"%x\r\n%b\r\n" % (len(body), body))
        ok(broker, "DELETE", "/api_key/ops")
        slow.sendall(b"0\r\n\r\n")
        assert slow.recv(12) == b"HTTP/1.1 401"
    assert ok(broker, "GET", "/banned")["data"] == []
