"""The dashboard and the API behind nginx, with the `location` block of the guide."""

import base64
import contextlib
import re
import socket
import subprocess
from urllib.parse import quote

import pytest
import requests
import websocket

import unpacked
import wire
from broker import DEADLINE, HOST, free_port, until
from test_guide_examples import block

pytestmark = [pytest.mark.skein, pytest.mark.management]
NAMES = ["site/7", "/a//b/", "a/../b", "50% of a/b?c=d&e", "a%2Fb", "küche/tür"]


def is_listening(port):
    with contextlib.suppress(OSError), socket.create_connection((HOST, port), DEADLINE):
        return True
    return False


@pytest.fixture
def proxy(broker, tmp_path):
    """The dashboard's URL at the proxy."""
    port, location = free_port(), block("dashboard.md", "nginx")
    assert location.count("127.0.0.1:18083") == 1
    location = location.replace("127.0.0.1:18083", f"{HOST}:{broker.api_port}")
    folders = " ".join(f"{name}_temp_path temp;" for name in ("client_body", "proxy", "fastcgi", "uwsgi", "scgi"))
    (tmp_path / "nginx.conf").write_text(
        "daemon off; master_process off; pid nginx.pid; events {}\n"
        f"http {{ access_log off; {folders} server {{ listen {HOST}:{port};\n{location} }} }}\n"
    )
    with subprocess.Popen([unpacked.program("nginx"), "-p", tmp_path, "-c", "nginx.conf", "-e", "stderr"]) as nginx:
        try:
            until(lambda: is_listening(port), "nginx listens")
            yield f"http://{HOST}:{port}/mqtt/"
        finally:
            nginx.kill()


@pytest.fixture
def browser(broker, proxy):
    with requests.Session() as session:
        session.trust_env = False
        key = (broker.folder / "data/api.key").read_bytes().strip()
        session.headers["Authorization"] = "Basic " + base64.b64encode(key).decode()
        session.headers["Origin"] = proxy.removesuffix("/mqtt/")
        yield session


def test_topics_and_client_ids_pass_the_proxy_unchanged(broker, proxy, browser):
    def call(method, path, **arguments):
        response = browser.request(method, f"{proxy}api/v5/{path}", timeout=DEADLINE, **arguments)
        assert response.ok, f"{method} {path}: {response.status_code} {response.text}"
        return response.json() if response.content else None

    for name in NAMES:
        encoded = quote(name, safe="")
        broker.client(name).publish(name, b"open", 1, retain=True)
        assert call("GET", f"clients/{encoded}")["clientid"] == name
        assert [client["clientid"] for client in call("GET", f"clients?clientid={encoded}")["data"]] == [name]
        assert call("GET", f"mqtt/retainer/message/{encoded}")["topic"] == name
        call("DELETE", f"mqtt/retainer/message/{encoded}")
        call("POST", "mqtt/topic_metrics", json={"topic": name})
        assert call("GET", f"mqtt/topic_metrics/{encoded}")["topic"] == name


def test_the_page_and_its_websocket_pass_the_proxy(proxy, browser):
    page = browser.get(proxy.removesuffix("/"), timeout=DEADLINE)
    assert (page.status_code, page.url) == (200, proxy)
    script = re.findall(r'src="\./(assets/.*?\.js)"', page.text)[0]
    assert "javascript" in browser.get(proxy + script, timeout=DEADLINE).headers["Content-Type"]
    connection = websocket.create_connection(
        proxy.replace("http", "ws", 1) + "api/v5/mqtt/client",
        DEADLINE,
        subprotocols=["mqtt"],
        header={"Authorization": browser.headers["Authorization"]},
        http_no_proxy=[HOST],
    )
    with contextlib.closing(connection):
        connection.send_binary(wire.connect(wire.V5, "browser"))
        connack = connection.recv()
        assert (connack[0], connack[3]) == (0x20, 0)
