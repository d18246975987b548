"""Previews and tests of access control, backend health, pending settings and certificate details."""

import socket

import pytest

from backends import Http
from bridges import ok
from broker import HOST, until
from test_api import api
from test_queues import wait_for_alarm
from test_secrets import make_key
from transports import certificates

pytestmark = [pytest.mark.skein, pytest.mark.access]

SOURCES = "/authorization/sources"
BUILT_IN, HTTP = "password_based:built_in_database", "password_based:http"
JWT = {"mechanism": "jwt", "secret": "0123456789abcdef" * 2, "verify_claims": {"aud": "mqtt"}}


@pytest.fixture
def closed():
    """The URL of a port of this test that refuses connections."""
    with socket.socket() as held:
        held.bind((HOST, 0))
        yield f"http://{HOST}:{held.getsockname()[1]}/"


@pytest.fixture
def server():
    http = Http(lambda asked: {"result": "deny" if "eve" in asked.values() else "allow"})
    yield http
    http.stop()


def preview(broker, **change):
    return {name: count for name, count in ok(broker, "POST", "/authorization/preview", change).items() if count}


def allow(topic):
    return {"rules": [{"topic": topic, "permission": "allow", "action": "all"}]}


def test_a_preview_predicts_a_mass_revocation_which_raises_an_alarm(broker):
    broker.expect_log("subscriptions_revoked|log_throttled")
    few, many = broker.client("few"), broker.client("many")
    few.subscribe("kept/a")
    # More than one page of a shard.
    for batch in range(110):
        many.subscribe(*(f"lost/{batch}/{number}" for number in range(10)))
    seen = {"clients": 2, "subscriptions": 1101}
    source = {"type": "built_in_database"}
    assert preview(broker, source={"settings": source}) == seen | {"affected_clients": 2, "revoked_subscriptions": 1101}
    ok(broker, "POST", f"{SOURCES}/built_in_database/rules/all?staged=true", allow("kept/#"))
    enable = {"settings": source}
    assert preview(broker, source=enable) == seen | {"affected_clients": 1, "revoked_subscriptions": 1100}
    assert preview(broker, source=enable, no_match="allow") == seen
    assert preview(broker, source=enable, rules=[allow("#")]) == seen
    assert api(broker, "POST", "/authorization/preview", {"no_match": "perhaps"})[0] == 400
    ok(broker, "POST", SOURCES, source)
    wait_for_alarm(broker, "subscriptions_revoked")
    until(lambda: preview(broker)["subscriptions"] == 1, "the others are revoked", pause=0.1)
    assert preview(broker, clear_rules=True)["revoked_subscriptions"] == 1


def test_a_preview_says_what_it_cannot_know(closed, broker):
    broker.expect_log("backend_down")
    clients = [broker.client("anonymous"), broker.client("named", user="ada", password=b"apple")]
    clients[0].subscribe("a")
    impact = preview(broker, authenticator={"settings": JWT})
    assert (impact["refused_clients"], impact["unverified_clients"]) == (1, 1)
    assert preview(broker, authenticator={"settings": {"backend": "built_in_database"}})["refused_clients"] == 2
    assert preview(broker, source={"settings": {"type": "http", "url": closed}})["undecided_subscriptions"] == 1
    assert ok(broker, "GET", "/authentication") == []


def test_a_preview_looks_clients_up_by_name(idle):
    (idle.folder / "users").write_text("ada:$plain$pw\n")
    idle.settings["authentication"] = [{"file": "users"}]
    idle.start()
    ok(idle, "POST", "/authentication", {"backend": "built_in_database"})
    users = [{"user_id": name, "password_hash": "$plain$other"} for name in ("ada", "device")]
    ok(idle, "POST", f"/authentication/{BUILT_IN}/import_users", users)
    clients = [idle.client("a", user="ada", password=b"pw"), idle.client("d", user="device", password=b"other")]
    seen = {"clients": len(clients)}
    assert preview(idle, authenticator={"settings": JWT}) == seen
    assert preview(idle, values={"authentication": None}) == seen | {"refused_clients": 1}
    assert preview(idle, authenticator={"id": BUILT_IN, "position": "front"}) == seen | {"unverified_clients": 1}


def test_a_preview_trusts_a_backend_only_while_it_is_unchanged(server, broker):
    ok(broker, "POST", "/authentication", {"backend": "http", "url": server.url()})
    client = broker.client("c", user="ada", password=b"pw")
    assert preview(broker, authenticator={"settings": {"backend": "built_in_database"}, "position": "front"}) == {
        "clients": 1
    }
    moved = {"id": HTTP, "settings": {"url": server.url("/v2")}}
    assert preview(broker, authenticator=moved) == {"clients": 1, "unverified_clients": 1}
    client.disconnect()


def test_a_preview_of_settings_saves_nothing_and_needs_the_system_scope(broker):
    client = broker.client("anonymous")
    values = {"authentication_settings.allow_anonymous": "false"}
    assert preview(broker, values=values) == {"clients": 1, "refused_clients": 1}
    assert preview(broker, values=values | {"listeners.tcp.default.enable_authn": False}) == {"clients": 1}
    client.disconnect()
    broker.client("still")
    assert api(broker, "POST", "/authorization/preview", {"values": {"no.such.key": 1}})[0] == 400
    key = make_key(broker, "access", role="administrator", scopes=["access_control"])
    assert api(broker, "POST", "/authorization/preview", {}, key=key)[0] == 200
    for change in ({"values": values}, {"gateway": "stomp", "authenticator": {"delete": True}}):
        assert api(broker, "POST", "/authorization/preview", change, key=key)[0] == 403


def test_a_check_names_the_deciding_authenticator_or_source(server, broker):
    def login(**credentials):
        verdict = ok(broker, "POST", "/authentication/check", {"clientid": "c"} | credentials)
        return verdict["result"], verdict["code"], verdict["authenticator"]

    assert login() == ("allow", "anonymous", None)
    ok(broker, "POST", "/authentication", {"backend": "built_in_database"})
    ok(broker, "POST", f"/authentication/{BUILT_IN}/users", {"user_id": "ada", "password": "a", "is_superuser": True})
    assert login() == ("deny", "anonymous_refused", None)
    assert login(username="bob", password="b") == ("deny", "unknown_client", None)
    http = {"method": "post", "url": server.url(), "body": {"username": "${username}"}}
    assert ok(broker, "POST", "/authorization/probe", {"settings": http | {"type": "http"}}) == {"result": "connected"}
    ok(broker, "POST", "/authentication", http | {"backend": "http"})
    ok(broker, "POST", SOURCES, http | {"type": "http"})
    assert login(username="ada", password="a") == ("allow", "accepted", BUILT_IN)
    assert login(username="ada", password="b") == ("deny", "refused", BUILT_IN)
    assert login(username="eve", password="b") == ("deny", "refused", HTTP)
    assert login(username="bob", password="b" * 20_000) == ("deny", "refused", None)
    check = "/authorization/check?clientid=c&username=eve&action=publish&topic=t"
    denied = {"result": "deny", "reason": "the decision of `authorization.sources[0]`", "connected": False}
    assert ok(broker, "POST", check) == denied
    client = broker.client("c", user="ada", password=b"a")
    assert ok(broker, "POST", check) == {"result": "allow", "reason": "it is a superuser", "connected": True}
    client.disconnect()
    assert ok(broker, "POST", "/banned", {"as": "clientid", "who": "c"})["by"] == "local"
    assert login(username="ada", password="a") == ("deny", "banned", None)


def test_a_dead_backend_shows_its_error_and_keeps_its_secrets(closed, server, broker):
    broker.expect_log("backend_down")
    settings = {"backend": "http", "url": closed, "headers": {"X-Api-Key": "hush"}}
    probe = ok(broker, "POST", "/authentication/probe", {"settings": settings})
    assert probe["result"] == "failed" and "refused" in probe["reason"].lower()
    shown = ok(broker, "POST", "/authentication", settings)
    path = f"/authentication/{HTTP}/status"
    until(lambda: ok(broker, "GET", path)["status"] == "disconnected", "the health check fails", pause=0.1)
    assert "refused" in ok(broker, "GET", path)["status_reason"].lower()
    assert "hush" not in str(ok(broker, "GET", "/configs"))
    masked = {"backend": "http", "http": {"url": closed, "headers": shown["headers"]}}
    moved = masked | {"http": masked["http"] | {"url": server.url()}}
    assert api(broker, "PUT", "/configs", {"authentication": [moved]})[0] == 400
    ok(broker, "PUT", "/configs", {"authentication": [masked]})
    redirected = {"id": HTTP, "settings": shown | {"url": server.url()}}
    assert api(broker, "POST", "/authentication/probe", redirected)[0] == 400
    viewer = make_key(broker, "viewer", role="viewer")
    assert api(broker, "GET", path, key=viewer)[1]["status_reason"] == "******"
    for route in ("/authentication/check", "/authentication/probe", "/authorization/preview"):
        assert api(broker, "POST", route, {}, key=viewer)[0] == 403


def test_settings_are_described_and_pending_values_can_be_discarded(broker):
    key = "api.max_request_size"
    keys = {row["key"]: row for row in ok(broker, "GET", "/config/schema")}
    assert keys[key]["type"] == "bytes" and keys[key]["needs_restart"] and keys[key]["description"]
    assert sorted(keys["authorization.no_match"]["values"]) == ["allow", "auto", "deny"]
    ok(broker, "PUT", "/configs", {key: "8MB"})
    [row] = ok(broker, "GET", "/config/pending")
    assert (row["key"], row["current"]["value"], row["pending"]["value"]) == (key, "4MB", "8MB")
    ok(broker, "PUT", "/configs", {key: None})
    assert ok(broker, "GET", "/config/pending") == []


def test_certificates_show_their_subject_and_expiry(closed, broker, tmp_path):
    broker.expect_log("backend_down|bridge_down")
    pem, file = (certificates() / "ca.pem").read_text(), tmp_path / "copy.pem"
    file.write_text(pem)
    [info] = ok(broker, "POST", "/config/certificates/inspect", {"pem": pem})
    assert "CN=" in info["subject"] and info["not_before"] < info["not_after"]
    key = (certificates() / "server.key").read_text()
    for wrong in (str(file), key):
        status, problem = api(broker, "POST", "/config/certificates/inspect", {"pem": wrong})
        assert status == 400 and key.splitlines()[1] not in problem["message"]
    url = closed.replace("http:", "https:")
    backend = {"backend": "http", "http": {"url": url, "cacertfile": str(file)}}
    connector = {"url": url, "ssl": {"cacertfile": pem}}
    ok(broker, "PUT", "/configs", {"authentication": [backend], "connectors.http.c": connector})
    file.unlink()
    rows = {row["key"]: row for row in ok(broker, "GET", "/config/certificates")["data"]}
    assert rows["connectors.http.c.ssl.cacertfile"]["certificates"] == [info]
    assert "copy.pem" in rows["authentication[0].http.cacertfile"]["error"]


def test_a_first_file_source_revokes_what_no_rule_matches(broker):
    broker.expect_log("revoked|denied")
    broker.client("c").subscribe("kept/a", "lost/a")
    source = {"type": "file", "rules": "allow all subscribe kept/#\n"}
    assert preview(broker, source={"settings": source})["revoked_subscriptions"] == 1
    ok(broker, "POST", SOURCES, source)
    until(lambda: broker.counter("client.revoked") == 1, "it is revoked")
