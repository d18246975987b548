"""Commands work with `--url`, and without the broker's secrets. Settings and ACL rules reach a second broker."""

import json
import os
import re
import ssl
import subprocess
import threading
from http.server import BaseHTTPRequestHandler, HTTPServer

import pytest

import transports
from bridges import ok, rule
from broker import HOST, binary, free_port, until

pytestmark = [pytest.mark.skein, pytest.mark.management]
NOT_AUTHORIZED = 0x87


def shell(folder, script):
    """Runs a script with `skein` on its path, and returns its exit code and output."""
    script = f'skein() {{ "{binary()}" "$@"; }}\n{script}'
    environment = {key: value for key, value in os.environ.items() if not key.startswith("SKEIN_")}
    pipes = {"stdin": subprocess.DEVNULL, "stdout": subprocess.PIPE, "stderr": subprocess.STDOUT, "text": True}
    ran = subprocess.run(["bash", "-ec", script], cwd=folder, env=environment, timeout=60, check=False, **pipes)
    return ran.returncode, ran.stdout


def expect(folder, script, code=0, words=""):
    result = shell(folder, script)
    assert result[0] == code and words in result[1], (script, result)
    return result[1]


@pytest.fixture
def laptop(tmp_path):
    folder = tmp_path / "laptop"
    folder.mkdir()
    (folder / "ci.key").write_text("ci:secret\n")
    (folder / "ca.pem").symlink_to(transports.certificates() / "ca.pem")
    return folder


@pytest.fixture
def proxy():
    """An HTTPS server that answers with its `status` and a redirect to itself, and lists the paths that it is `asked`."""

    class Handler(BaseHTTPRequestHandler):
        def do_GET(self):
            server.asked.append(self.path)
            self.send_response(server.status)
            self.send_header("location", "/moved")
            self.send_header("content-length", "0")
            self.end_headers()

    context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    context.load_cert_chain(transports.certificates() / "server.pem", transports.certificates() / "server.key")
    with HTTPServer(("127.0.0.1", 0), Handler) as server:
        server.socket = context.wrap_socket(server.socket, server_side=True)
        server.asked, server.status = [], 307
        threading.Thread(target=server.serve_forever, args=(0.05,), daemon=True).start()
        yield server
        server.shutdown()


def test_commands_reach_a_broker_over_verified_tls(idle, laptop):
    (idle.folder / "keys").write_text("ci:secret\n")
    files = {"certfile": "server.pem", "keyfile": "server.key"}
    idle.settings |= {f"api.ssl_options.{key}": str(transports.certificates() / it) for key, it in files.items()}
    # The certificate does not name this address.
    idle.settings |= {"api.key_file": "keys", "api.bind": f"127.0.0.9:{idle.api_port}"}
    idle.spawn()
    url = f"https://127.0.0.9:{idle.api_port}"
    status = f"skein status --url {url} --key ci.key --cacert ca.pem"
    until(lambda: "not valid for name" in shell(laptop, status)[1], "the name is refused", 40)
    assert idle.terminate() == 0

    idle.settings["api.bind"] = f"{HOST}:{idle.api_port}"
    idle.spawn()
    url = f"https://localhost:{idle.api_port}"
    remote = f"--url {url} --key ci.key --cacert ca.pem"
    until(lambda: shell(laptop, f"skein status {remote}")[0] == 0, "the broker is ready", 40)
    expect(laptop, f"skein config set mqtt.max_inflight 7 {remote}")
    expect(laptop, f"skein config show {remote}", words="mqtt.max_inflight = 7")
    expect(laptop, f"skein cluster status {remote}", 2, "not in a cluster")
    expect(laptop, f"skein data checkpoint copy {remote}", words="copy")
    name = json.loads(expect(laptop, f"skein data backup make --json {remote}"))["filename"]
    expect(laptop, f"skein data backup save {name} --to b {remote}; skein data import --data-dir copy --from b")
    webhook = f"--url http://{HOST}:{free_port()}/ {remote.replace('--url', '--api-url')}"
    idle.expect_log("webhook")
    expect(laptop, f"skein alarms webhook add ops {webhook}", words="Added")
    expect(laptop, f"skein clients list --url {url} --key <(echo ci:wrong) --cacert ca.pem", 1, "key")


def test_a_key_needs_a_trusted_certificate_and_follows_no_redirect(proxy, laptop):
    command = f"skein clients list --url https://localhost:{proxy.server_port}/prefix --key ci.key"
    expect(laptop, command, 2, "--cacert")
    expect(laptop, f"{command} --cacert ci.key", 2, "no certificate")
    assert proxy.asked == []
    expect(laptop, f"{command} --cacert ca.pem", 2, "redirects are not followed")
    assert [path.split("?")[0] for path in proxy.asked] == ["/prefix/api/v5/clients"]
    proxy.status = 502
    expect(laptop, f"{command} --cacert ca.pem", 2, "502")


def test_a_url_never_falls_back_to_local_files(broker, laptop):
    ok(broker, "PUT", "/configs", {"mqtt.max_inflight": 7})
    url = f"--url http://{HOST}:{broker.api_port}"
    expect(broker.folder, f"skein clients list {url}", 2, "--key")
    remote = f"{url} --key data/api.key"
    expect(broker.folder, f"skein config get mqtt.max_inflight {remote}", words="7")
    expect(broker.folder, f"skein status {remote} --config skein.conf", 2, "cannot be used with")
    expect(broker.folder, f"skein status {remote} --cacert {laptop}/ca.pem", 2, "https://")
    assert broker.terminate() == 0
    for command in ("config reset mqtt.max_inflight", "config show"):
        assert "max_inflight" not in expect(broker.folder, f"skein {command} {remote}", 2, "query the broker")
    assert "max_inflight" in (broker.folder / "data/changes.json").read_text()
    for command in (
        "acl import --from emqx",
        "config check skein.conf",
        "config diff",
        "data check --data-dir data",
        "data export --data-dir data --to archive",
        "data import --data-dir other --from archive",
        "plugins allow 00",
    ):
        expect(broker.folder, f"skein {command} {remote}", 2, "local files")


def test_settings_and_acl_rules_reach_a_second_broker_whose_secrets_the_shell_lacks(start, idle):
    first = start({"authorization.sources": [{"type": "built_in_database"}]})
    webhook = {"url": f"http://{HOST}:{free_port()}/secret", "enable": False}
    connector = {"server": f"{HOST}:{free_port()}", "username": "u", "password": "secret", "enable": False}
    ok(first, "PUT", "/configs", {"alarms.webhooks.ops": webhook, "connectors.mqtt.cloud": connector})
    rule(first, 'SELECT * FROM "a"', name="r")
    local = f'export SKEIN__API__BIND="{HOST}:{first.api_port}"\n'
    expect(first.folder, local + "skein acl add 'deny client eve publish a' 'allow all publish a'")
    guide = (transports.ROOT / "broker/docs/guide/configuring.md").read_text().split("# Export the configuration\n")[1]
    export = re.findall(r"^```\w+\n(.*?)^```$", guide, re.DOTALL | re.MULTILINE)[0]
    expect(first.folder, f"{local}{export}skein acl export >fleet.acl")
    including = 'include "fleet/fleet.conf"\nauthorization.sources = [{ type = file, path = fleet/fleet.acl }]\n'

    second, folder = idle, idle.folder
    (folder / "fleet").symlink_to(first.folder)
    file = second.config_file()
    file.write_text(including + file.read_text())
    second.command = lambda: ["sh", "-c", f"set -a; . fleet/secrets.env; exec {binary()} run --config skein.conf"]
    second.start()
    assert ok(second, "GET", "/rules/r")["sql"] == 'SELECT * FROM "a"'
    assert second.client().publish("a", "", 1).code < 0x80
    assert second.client("eve").publish("a", "", 1).code == NOT_AUTHORIZED
    assert second.client().publish("b", "", 1).code == NOT_AUTHORIZED

    # The file is all that these commands have.
    for command in ("status", "why eve", "data backup make", "config diff", f"plugins allow {'0' * 64}"):
        expect(folder, f"skein {command} --config skein.conf")
    expect(folder, "skein config check skein.conf", 1, "SKEIN_SECRET_")
    expect(first.folder, local + "skein acl delete all; skein acl export >fleet.acl")
    exported = first.folder / "fleet.conf"
    exported.write_text(exported.read_text().replace("SELECT *", "SELECT qos"))
    expect(folder, "skein config diff --config skein.conf", 1, "SELECT qos")
    expect(folder, "skein config reload --config skein.conf; skein config diff --config skein.conf")
    assert second.client().publish("a", "", 1).code == NOT_AUTHORIZED

    # The first broker adopts its export, which its run-time changes override.
    expect(first.folder, local + "skein config export --node skein@127.0.0.1 >whole.conf")
    exported.write_text(exported.with_name("whole.conf").read_text().replace("SELECT *", "SELECT qos"))
    said = expect(first.folder, "skein config diff --config fleet.conf", 1, "config reset rule_engine.rules.r")
    assert said.count("is overridden") == 1
    assert first.terminate() == 0
    expect(first.folder, "skein config reset rule_engine.rules.r --config fleet.conf", words="changes.json")

    file.write_text(file.read_text() + "mqtt.max_inflite = 1\n")
    expect(folder, "skein config diff --config skein.conf", 1, "max_inflite")
    # Without its variable, the data directory is unknown, and the default one may be another broker's.
    file.write_text(file.read_text() + "node.data_dir = ${ELSEWHERE}\n")
    expect(folder, "skein status --config skein.conf", 2, "the configuration is invalid")
