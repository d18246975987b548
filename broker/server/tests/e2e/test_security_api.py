"""Authenticators and ACL sources that are set through the API, in EMQX's shapes."""

import base64
import hmac
import json
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import urlencode
from urllib.request import urlopen

import pytest

from backends import Http
from bridges import OPEN_ACCESS, ok
from test_accounts import restart
from test_api import api

pytestmark = [pytest.mark.skein, pytest.mark.access]

BAD_PASSWORD, NOT_AUTHORIZED = 0x86, 0x87
BUILT_IN = {"mechanism": "password_based", "backend": "built_in_database"}
BUILT_IN_ID, HTTP_ID = "password_based:built_in_database", "password_based:http"
SOURCES = "/authorization/sources"


@pytest.fixture
def server():
    """Allows everything but the user `eve`."""
    http = Http(lambda asked: {"result": "deny" if "eve" in asked.values() else "allow"})
    yield http
    http.stop()


def chain(broker):
    return [entry["id"] for entry in api(broker, "GET", "/authentication")[1]]


def check(broker, **query):
    status, verdict = api(broker, "GET", f"/authorization/check?{urlencode(query)}")
    assert status == 200, verdict
    return verdict


def test_authenticators_are_created_reordered_and_deleted(broker, server):
    assert api(broker, "POST", "/authentication", BUILT_IN)[1]["id"] == BUILT_IN_ID
    assert api(broker, "POST", "/authentication", BUILT_IN)[0] == 409
    eve = {"user_id": "eve", "password": "apple"}
    assert api(broker, "POST", f"/authentication/{BUILT_IN_ID}/users", eve)[0] == 200
    broker.dial().connect("c", code=NOT_AUTHORIZED)
    http = {
        "mechanism": "password_based",
        "backend": "http",
        "method": "post",
        "url": server.url(),
        "headers": {"authorization": "Bearer hush"},
        "body": {"username": "${username}"},
        "connect_timeout": "15s",
        "request_timeout": "5s",
        "ssl": {"enable": False, "verify": "verify_peer"},
    }
    shown = api(broker, "POST", "/authentication", http)[1]
    assert shown["headers"] == {"authorization": "******"}
    broker.client("c", user="eve", password=b"apple")
    assert api(broker, "PUT", f"/authentication/{HTTP_ID}/position/front")[0] == 200
    changed = shown | {"pool_size": 2}
    assert api(broker, "PUT", f"/authentication/{HTTP_ID}", changed)[0] == 200
    restart(broker)
    assert api(broker, "GET", f"/authentication/{HTTP_ID}")[1]["pool_size"] == 2
    broker.dial().connect("c", code=BAD_PASSWORD, user="eve", password=b"apple")
    assert "Bearer hush" in server.asked[-1][1].values()
    order = [{"id": BUILT_IN_ID}, {"id": HTTP_ID}]
    assert api(broker, "PUT", "/authentication/order", order[:1])[0] == 400
    assert api(broker, "PUT", "/authentication/order", order)[0] == 200
    assert chain(broker) == [BUILT_IN_ID, HTTP_ID]
    for entry in order:
        ok(broker, "DELETE", f"/authentication/{entry['id']}", None, OPEN_ACCESS)
    assert api(broker, "DELETE", f"/authentication/{HTTP_ID}")[0] == 404
    broker.client("c")


def test_an_inline_secret_verifies_tokens_and_a_bad_one_changes_nothing(broker):
    def encoded(data):
        return base64.urlsafe_b64encode(data).rstrip(b"=")

    broker.expect_log("can't be applied")
    jwt = {
        "mechanism": "jwt",
        "use_jwks": False,
        "algorithm": "hmac-based",
        "secret": "0123456789" * 4,
        "verify_claims": [{"name": "aud", "value": "mqtt"}],
    }
    for wrong, cause in [({"secret": "tiny"}, ".secret`"), ({"frm": 1}, "frm")]:
        status, problem = api(broker, "POST", "/authentication", jwt | wrong)
        assert status == 400 and cause in problem["message"], problem
        assert "tiny" not in problem["message"] and chain(broker) == []
    shown = api(broker, "POST", "/authentication", jwt)[1]
    assert shown["secret"] == "******"
    assert api(broker, "PUT", "/authentication/jwt", shown)[0] == 200
    parts = [{"alg": "HS256"}, {"aud": "mqtt", "exp": 4102444800}]
    signed = b".".join(encoded(json.dumps(part).encode()) for part in parts)
    mac = hmac.digest(jwt["secret"].encode(), signed, "sha256")
    broker.client("c", user="u", password=signed + b"." + encoded(mac))
    forged = signed + b"." + encoded(bytes(32))
    broker.dial().connect("c", code=BAD_PASSWORD, user="u", password=forged)


def test_acl_sources_decide_in_their_order_and_the_tester_agrees(broker, server):
    broker.expect_log("config_refused")
    assert check(broker, action="publish", topic="a")["result"] == "allow"
    rules = '{deny, all, publish, ["secret/#"]}.\n{allow, all, all, ["open/#"]}.'
    assert api(broker, "POST", SOURCES, {"type": "file", "rules": rules})[0] == 200
    assert "deny all publish" in api(broker, "GET", f"{SOURCES}/file")[1]["rules"]

    def results(*topics):
        client = broker.client("c")
        found = [check(broker, action="publish", topic=t)["result"] for t in topics]
        codes = [client.publish(topic, qos=1).code for topic in topics]
        return [(a, code != NOT_AUTHORIZED) for a, code in zip(found, codes, strict=True)]

    allowed, denied, asked = ("allow", True), ("deny", False), ("ask", True)
    assert results("secret/a", "open/a", "b") == [denied, allowed, denied]
    assert "secret/#" in check(broker, action="publish", topic="secret/a")["reason"]
    shared = check(broker, action="subscribe", topic="$share/g/open/+")
    assert shared["result"] == "allow"
    settings = api(broker, "GET", "/authorization/settings")[1]
    settings["no_match"], settings["cache"]["excludes"] = "allow", ["a/b"]
    assert api(broker, "PUT", "/authorization/settings", settings)[0] == 409
    assert ok(broker, "PUT", "/authorization/settings", settings, OPEN_ACCESS) == settings
    assert results("b") == [allowed]
    assert api(broker, "POST", SOURCES, {"type": "http", "url": server.url()})[0] == 200
    assert results("secret/a") == [asked]
    assert api(broker, "POST", f"{SOURCES}/http/move", {"position": "rear"})[0] == 200
    assert results("secret/a", "b") == [denied, asked]
    assert api(broker, "PUT", f"{SOURCES}/file", {"rules": "deny all publish b"})[0] == 200
    assert results("secret/a", "b") == [asked, denied]
    order = [{"type": "http"}, {"type": "file"}]
    assert api(broker, "PUT", f"{SOURCES}/order", order)[0] == 200
    assert results("b") == [asked]
    ok(broker, "DELETE", f"{SOURCES}/http", None, OPEN_ACCESS)
    assert results("b") == [denied]


def test_concurrent_edits_lose_nothing(broker, server):
    sources = [
        {"type": "built_in_database"},
        {"type": "file", "rules": "allow all publish #"},
        {"type": "http", "url": server.url()},
    ]
    with ThreadPoolExecutor() as pool:
        list(pool.map(lambda source: api(broker, "POST", SOURCES, source), sources))
    assert len(api(broker, "GET", SOURCES)[1]["sources"]) == 3


def test_only_the_system_scope_names_files_of_the_broker(broker, tmp_path):
    wanted = {"name": "acl", "scopes": ["access_control"]}
    key = "acl:" + api(broker, "POST", "/api_key", wanted)[1]["api_secret"]
    (tmp_path / "acl").write_text("allow all publish #\n")
    source = {"type": "file", "path": str(tmp_path / "acl")}
    assert api(broker, "POST", SOURCES, source, key)[0] == 403
    assert api(broker, "POST", SOURCES, source)[0] == 200
    disabled = source | {"enable": False}
    request = broker.request("PUT", f"/api/v5{SOURCES}/file", disabled, key)
    request.headers |= OPEN_ACCESS
    urlopen(request).close()
