"""Dashboard users, their logins, API keys made through the API, and the dashboard's files."""

import gzip
import http.client
import json
import re

import pytest

from broker import HOST, until
from test_api import api, run

pytestmark = [pytest.mark.skein, pytest.mark.access]

PASSWORD = "correct horse"


def request(broker, method, path, body=None, headers=None):
    """Status, headers and bytes of an answer, without an API key."""
    connection = http.client.HTTPConnection(HOST, broker.api_port, timeout=20)
    try:
        connection.request(method, path, body, headers or {})
        answer = connection.getresponse()
        return answer.status, answer.headers, answer.read()
    finally:
        connection.close()


def call(broker, token, method, path, body=None):
    """Status and JSON of an answer to a bearer token, or to nobody."""
    headers = {"Content-Type": "application/json"}
    if token:
        headers["Authorization"] = f"Bearer {token}"
    text = None if body is None else json.dumps(body)
    status, head, answer = request(broker, method, f"/api/v5{path}", text, headers)
    assert not (token and "WWW-Authenticate" in head)
    return status, json.loads(answer) if answer else None


def login(broker, name, password=PASSWORD):
    body = {"username": name, "password": password}
    status, answer = call(broker, None, "POST", "/login", body)
    return answer["token"] if status == 200 else status


def add_user(broker, name, role="administrator"):
    user = {"username": name, "password": PASSWORD, "role": role}
    assert api(broker, "POST", "/users", user)[0] == 200
    return login(broker, name)


def set_up(broker, link, name, password=PASSWORD):
    token = re.search(r"/setup#token=(\w+)", link)[1]
    body = {"token": token, "username": name, "password": password}
    return call(broker, None, "POST", "/setup", body)


def restart(broker):
    broker.stop()
    broker.start()


@pytest.mark.core
def test_the_printed_link_creates_the_first_administrator_once(broker):
    assert call(broker, None, "GET", "/setup") == (200, {"required": True})
    assert login(broker, "admin", "public") == 401
    link = re.search(rf"http://{HOST}:{broker.api_port}/setup\S+", broker.log())[0]
    assert set_up(broker, link + "0", "ada")[0] == 401
    assert set_up(broker, link, "ada", "short")[0] == 400
    status, answer = set_up(broker, link, "ada")
    assert (status, answer["role"]) == (200, "administrator")
    assert set_up(broker, link, "eve")[0] == 401
    until(lambda: api(broker, "GET", "/audit?source=ada")[1]["data"], "the audit entry is written")
    restart(broker)
    assert broker.log().count("/setup#") == 1
    assert call(broker, None, "GET", "/setup") == (200, {"required": False})
    me = {"username": "ada", "role": "administrator", "backend": "local"}
    assert call(broker, answer["token"], "GET", "/current_user") == (200, me)
    assert api(broker, "GET", "/audit")[1]["data"][0]["source"] == "ada"


@pytest.mark.config({"dashboard.unsuccessful_login_max_attempts": 2})
def test_failed_logins_lock_out_and_a_new_link_resets_the_password(broker):
    token = add_user(broker, "ada")
    for name in ["ada", "nobody"]:
        assert [login(broker, name, "wrong") for _ in range(3)] == [401, 401, 429]
    assert login(broker, "ada") == 429
    link = run(broker, "dashboard", "login")
    assert set_up(broker, link, "ada", "another password")[0] == 200
    assert call(broker, token, "GET", "/clients")[0] == 401
    assert login(broker, "ada") == 401
    assert isinstance(login(broker, "ada", "another password"), str)


def test_roles_hold_at_once_and_the_last_administrator_stays(broker):
    ada, vic = add_user(broker, "ada"), add_user(broker, "vic", "viewer")
    reset = {"new_pwd": "a new password"}
    for token, method, path, body, status in [
        (vic, "GET", "/clients", None, 200),
        (vic, "GET", "/api_key", None, 403),
        (vic, "POST", "/setup_links", None, 403),
        (vic, "PUT", "/users/vic", {"role": "administrator"}, 403),
        (vic, "POST", "/users/ada/change_pwd", reset, 403),
        (ada, "POST", "/users", {"username": "vic", "password": PASSWORD}, 409),
        (ada, "POST", "/users", {"username": "local", "password": PASSWORD}, 409),
        (ada, "POST", "/users", {"username": "a.b", "password": PASSWORD}, 400),
        (ada, "PUT", "/users/ada", {"role": "viewer"}, 400),
        (ada, "PUT", "/users/vic", {"role": "administrator"}, 200),
        (ada, "DELETE", "/users/ada", None, 400),
        (vic, "DELETE", "/users/ada", None, 204),
        (ada, "GET", "/clients", None, 401),
    ]:
        assert call(broker, token, method, path, body)[0] == status, (method, path)
    assert api(broker, "DELETE", "/users/vic")[0] == 400
    assert [user["username"] for user in api(broker, "GET", "/users")[1]] == ["vic"]


def test_logout_and_password_change_end_logins_for_good(broker):
    first = add_user(broker, "vic", "viewer")
    second = login(broker, "vic")
    assert call(broker, first, "POST", "/logout")[0] == 204
    restart(broker)
    assert call(broker, first, "GET", "/clients")[0] == 401
    path = "/users/vic/change_pwd"
    for old, status in [(None, 400), ("wrong", 400), (PASSWORD, 204), (PASSWORD, 401)]:
        body = {"old_pwd": old, "new_pwd": "a new password"}
        assert call(broker, second, "POST", path, body)[0] == status
    assert isinstance(login(broker, "vic", "a new password"), str)


@pytest.mark.config({"dashboard.users.ada.password_hash": f"$plain${PASSWORD}"})
def test_a_user_of_the_file_logs_in_until_it_is_deleted(broker):
    broker.expect_log("config_overridden.*dashboard.users.ada")
    token = login(broker, "ada")
    assert call(broker, token, "GET", "/users")[0] == 200
    add_user(broker, "bob")
    assert api(broker, "DELETE", "/users/ada")[0] == 200
    assert call(broker, token, "GET", "/users")[0] == 401
    restart(broker)
    assert login(broker, "ada") == 401


@pytest.mark.core
def test_api_keys_are_created_limited_and_deleted(broker):
    wanted = {"name": "ops", "scopes": ["system"], "expired": False}
    made = api(broker, "POST", "/api_key", wanted)[1]
    key = f"{made['api_key']}:{made.pop('api_secret')}"
    restart(broker)
    assert api(broker, "GET", "/api_key") == (200, [made])
    user = {"eve": {"password_hash": "$plain$x"}}
    for method, path, body, status in [
        ("GET", "/listeners", None, 200),
        ("GET", "/clients", None, 403),
        ("POST", "/api_key", {"name": "more"}, 403),
        ("PUT", "/configs", {"api.keys.ops.scopes": []}, 403),
        ("PUT", "/configs", {"dashboard": {"users": user}}, 403),
        ("PUT", "/configs/dashboard", {"users": user}, 403),
    ]:
        assert api(broker, method, path, body, key)[0] == status, (path, body)
    for change, status in [
        ({"enable": False}, 401),
        (made, 200),
        ({"expired_at": "2020-01-01T00:00:00Z"}, 401),
        ({"expired_at": "infinity"}, 200),
    ]:
        assert api(broker, "PUT", "/api_key/ops", change)[0] == 200
        assert api(broker, "GET", "/listeners", key=key)[0] == status, change
    assert api(broker, "PUT", "/api_key/ops", {"role": "root"})[0] == 400
    token = login(broker, *key.split(":"))
    assert call(broker, token, "GET", "/listeners")[0] == 200
    assert api(broker, "DELETE", "/api_key/ops")[0] == 200
    assert call(broker, token, "GET", "/listeners")[0] == 401


def test_no_hash_or_secret_is_shown(broker):
    add_user(broker, "ada")
    secret = api(broker, "POST", "/api_key", {"name": "ops"})[1]["api_secret"]
    tokens = {"mechanism": "jwt", "secret": "s" * 32, "verify_claims": {"aud": "a"}}
    assert api(broker, "POST", "/authentication", tokens)[0] == 200
    stored = json.loads((broker.folder / "data" / "changes.json").read_text())
    user = json.loads(stored["dashboard.users.ada"]["value"])
    key = json.loads(stored["api.keys.ops"]["value"])
    assert user["password_hash"].startswith("$argon2id$")
    paths = ["/configs", "/users", "/api_key", "/authentication", "/audit"]
    shown = "".join(broker.get(f"/api/v5{path}") for path in paths)
    shown += run(broker, "config", "show") + broker.log()
    assert "dashboard.users.ada" in shown
    hashes = [user["password_hash"], user["token_secret"], key["secret_hash"]]
    for hidden in [PASSWORD, secret, tokens["secret"], *hashes]:
        assert hidden not in shown


@pytest.mark.core
def test_the_dashboard_is_served_without_a_key_beside_the_api(start):
    broker, browser = start(), {"Accept": "text/html", "Accept-Encoding": "gzip"}
    status, headers, page = request(broker, "GET", "/")
    assert (status, headers["Content-Type"]) == (200, "text/html; charset=utf-8")
    assert "default-src 'none'" in headers["Content-Security-Policy"]
    status, headers, body = request(broker, "GET", "/clients/a.b", headers=browser)
    assert (gzip.decompress(body) if headers["Content-Encoding"] else body) == page
    for path, status in [("/metrics", 401), ("/api/v5/x", 401), ("/assets/x", 404)]:
        assert request(broker, "GET", path, headers=browser)[0] == status, path
    assert request(broker, "GET", "/health")[0] == 404
    without = start({"dashboard.enable": False})
    assert request(without, "GET", "/")[0] == 404
    assert "/setup#" not in without.log()
