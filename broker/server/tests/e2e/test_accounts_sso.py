"""Single sign-on against a provider that changes its mind or hangs. The dashboard's browser tests use real providers."""

import base64
import json
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from urllib.parse import parse_qsl, urlsplit

import pytest
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PrivateKey

from bridges import call, ok
from broker import HOST

pytestmark = [pytest.mark.skein, pytest.mark.access]
ADMINISTRATOR, VIEWER = ["skein-administrator"], ["skein-viewer"]
LOCAL_USER = {"username": "admin", "password": "correct horse"}


def encode(data):
    data = json.dumps(data).encode() if isinstance(data, dict) else data
    return base64.urlsafe_b64encode(data).rstrip(b"=").decode()


class Provider(ThreadingHTTPServer):
    """Issues an ID token with `claims` for any code, and ignores PKCE. Each token has a new key."""

    def __init__(self):
        super().__init__((HOST, 0), Handler)
        self.issuer, self.claims, self.key = f"http://{HOST}:{self.server_port}", {}, None
        self.is_asked, self.answers = threading.Event(), threading.Event()
        self.answers.set()

    def document(self, path):
        if path == "/token":
            self.key = Ed25519PrivateKey.generate()
            claims = {"iss": self.issuer, "aud": "skein", "exp": time.time() + 600} | self.claims
            signed = f"{encode({'alg': 'EdDSA'})}.{encode(claims)}"
            token = f"{signed}.{encode(self.key.sign(signed.encode()))}"
            return {"access_token": "unused", "token_type": "Bearer", "id_token": token}
        if path == "/keys":
            return {"keys": [{"kty": "OKP", "crv": "Ed25519", "x": encode(self.key.public_key().public_bytes_raw())}]}
        paths = {"issuer": "", "authorization_endpoint": "/auth", "token_endpoint": "/token", "jwks_uri": "/keys"}
        return {name: self.issuer + path for name, path in paths.items()}


class Handler(BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        self.server.is_asked.set()
        self.server.answers.wait()
        self.send_response(200)
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        self.wfile.write(json.dumps(self.server.document(self.path)).encode())

    def do_POST(self):
        self.do_GET()

    def log_message(self, *_):
        """Keeps the test's output quiet."""


@pytest.fixture
def provider():
    with Provider() as server:
        threading.Thread(target=server.serve_forever, args=(0.05,)).start()
        yield server
        server.answers.set()
        server.shutdown()


@pytest.fixture
def broker(start, provider):
    return start({"dashboard.sso": {"issuer": provider.issuer, "clientid": "skein", "dashboard_url": f"http://{HOST}"}})


def log_in(broker, provider, groups, subject="1", verifier=None):
    """The token, or the status of a refusal."""
    request = ok(broker, "POST", "/sso/login")
    nonce = dict(parse_qsl(urlsplit(request["url"]).query))["nonce"]
    provider.claims = {"sub": subject, "preferred_username": "ada", "groups": groups, "nonce": nonce}
    status, answer = call(broker, "POST", "/sso/callback", {"code": "c", "verifier": verifier or request["verifier"]})
    return answer["token"] if status == 200 else status


def role_of(broker, token):
    return call(broker, "GET", "/current_user", headers={"Authorization": f"Bearer {token}"})[1].get("role")


@pytest.mark.core
def test_a_token_has_the_role_of_the_last_login_and_survives_a_restart(broker, provider):
    viewer = log_in(broker, provider, VIEWER, subject="namesake")
    first, second = (log_in(broker, provider, VIEWER + ADMINISTRATOR) for _ in range(2))
    assert len(ok(broker, "GET", "/config/history")) == 2, "an unchanged user is not stored again"
    broker.stop()
    broker.start()
    assert [role_of(broker, it) for it in (viewer, first, second)] == [None, "administrator", "administrator"]
    assert log_in(broker, provider, [], subject="namesake") == 403
    assert role_of(broker, first) == "administrator"
    demoted = log_in(broker, provider, VIEWER)
    assert [role_of(broker, it) for it in (first, demoted)] == [None, "viewer"]
    assert log_in(broker, provider, ["staff"]) == 403
    assert (role_of(broker, demoted), ok(broker, "GET", "/users")) == (None, [])
    entries = ok(broker, "GET", "/audit?kind=login")["data"]
    assert {(it["source"], it["http_status_code"]) for it in entries} == {("sso:ada", 200), ("sso:ada", 403)}


def test_a_code_is_useless_in_another_browser(broker, provider):
    assert log_in(broker, provider, ADMINISTRATOR, verifier=ok(broker, "POST", "/sso/login")["verifier"]) == 401


def test_a_login_in_progress_ends_with_the_settings_that_gave_its_role(broker, provider):
    log_in(broker, provider, ADMINISTRATOR)
    request = ok(broker, "POST", "/sso/login")
    provider.claims["nonce"] = dict(parse_qsl(urlsplit(request["url"]).query))["nonce"]
    provider.is_asked.clear()
    provider.answers.clear()
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(call, broker, "POST", "/sso/callback", {"code": "c", "verifier": request["verifier"]})
        assert provider.is_asked.wait(30)
        ok(broker, "PUT", "/configs", {"dashboard.sso.administrator_roles": ["others"]})
        provider.answers.set()
        status, answer = waiting.result()
    assert (status, "the settings have changed" in answer["message"]) == (503, True), answer


def test_local_accounts_stay_apart(broker, provider):
    ok(broker, "POST", "/users", LOCAL_USER)
    log_in(broker, provider, ADMINISTRATOR)
    assert call(broker, "POST", "/login", {"username": "sso:ada", "password": ""})[0] == 401
    assert call(broker, "POST", "/users/sso:ada/change_pwd", {"new_pwd": "correct horse"})[0] == 400
    assert call(broker, "PUT", "/users/sso:ada", {"role": "viewer"})[0] == 400
    assert "last administrator" in call(broker, "DELETE", "/users/admin")[1]["message"]
    key = ok(broker, "POST", "/api_key", {"name": "scoped", "role": "administrator", "scopes": ["system"]})
    scoped = {"Authorization": "Basic " + base64.b64encode(f"{key['api_key']}:{key['api_secret']}".encode()).decode()}
    for change in ({"dashboard.sso.viewer_roles": ["staff"]}, {"dashboard": {"sso": {"viewer_roles": ["staff"]}}}):
        assert call(broker, "PUT", "/configs", change, scoped)[0] == 403


def test_a_local_administrator_logs_in_while_the_provider_hangs(broker, provider):
    ok(broker, "POST", "/users", LOCAL_USER)
    provider.answers.clear()
    with ThreadPoolExecutor() as pool:
        waiting = pool.submit(call, broker, "POST", "/sso/login")
        assert provider.is_asked.wait(30)
        assert role_of(broker, ok(broker, "POST", "/login", LOCAL_USER)["token"]) == "administrator"
        status, answer = waiting.result()
    assert (status, "timed out" in answer["message"]) == (503, True), answer
