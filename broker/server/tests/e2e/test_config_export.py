"""`skein config export` writes a file that gives the same configuration."""

import json

import pytest

from bridges import ok
from broker import HOST, binary
from reservations import free_port
from test_api import api, run
from test_secrets import SECRET, key_lines, make_key, settings_with_secrets

pytestmark = [pytest.mark.skein, pytest.mark.management]

NODE = "skein@127.0.0.1"
AWKWARD = "a \"b\" \\ ${HOME} `c` 'd' # // 温度\n"
FILE = """
zones.small.mqtt.max_inflight = 3
listeners.tcp.default.mqtt_versions = [3.1.1, 5.0]
statsd.tags { "include" = "true", "a.b" = 1.50, "1" = "" }
rule_engine.rules.deleted.sql = "SELECT * FROM a"
rule_engine.rules.headers { sql = "SELECT * FROM a", enable = false }
rule_engine.rules.replaced { sql = "SELECT * FROM a", description = old }
"""


def values(rows):
    return {row["key"]: row["value"] for row in rows}


def test_an_export_gives_the_same_values_and_keeps_secrets_apart(start, tmp_path):
    broker = start(environment={"SKEIN__MQTT__MAX_INFLIGHT": "7"}, text=FILE)
    broker.expect_log("bridge_down|backend_down|monitoring_down|exhook|config_overridden")
    address = f"{HOST}:{free_port()}"
    headers = {"x-hook": SECRET, "x.hook": SECRET, "Content-Type": "text/plain"}
    changes = settings_with_secrets(address) | {
        "rule_engine.rules.replaced": {"sql": 'SELECT * FROM "b/#"', "description": AWKWARD},
        "alarms.webhooks.chat": {"url": f"http://{address}/{SECRET}", "enable": False},
        "connectors.http.chat": {"url": f"http://{address}/{SECRET}"},
        "actions.http.chat": {"connector": "chat", "parameters": {"path": f"/{SECRET}"}},
        "actions.http.pager": {"connector": "chat", "parameters": {"body": json.dumps({"routing_key": SECRET})}},
        "actions.http.plain": {
            "connector": "chat",
            "parameters": {"body": "It is ${payload.temp}", "headers": headers},
        },
        "connectors.mqtt.a-b": {"server": address, "username": "u", "password": SECRET + AWKWARD},
        "connectors.mqtt.a_b": {"server": address, "username": "u", "password": "0012"},
    }
    ok(broker, "PUT", "/configs", changes)
    ok(broker, "DELETE", "/rules/deleted")
    expected = values(ok(broker, "GET", "/configs"))
    shown = run(broker, "config", "show").splitlines()
    assert len(next(line for line in shown if line.startswith("log.level "))) < 100

    public, secrets, whole = (tmp_path / name for name in ("public.conf", "secrets.env", "whole.conf"))
    run(broker, "config", "export", "--node", NODE, "--output", public, "--secrets-file", secrets)
    run(broker, "config", "export", "--node", NODE, "--output", whole, "--with-secrets")
    assert [file.stat().st_mode & 0o777 for file in (secrets, whole)] == [0o600] * 2
    response = ok(broker, "POST", f"/config/export?node={NODE}")
    assert response["config"] == public.read_text()
    assert [each for each in (SECRET, *key_lines()) if each in json.dumps(response)] == []
    assert "It is ${payload.temp}" in response["config"] and "text/plain" in response["config"]
    assert whole.read_text().count(SECRET) == json.dumps(changes).count(SECRET)

    # Neither the run-time changes nor the environment remain.
    assert broker.terminate() == 0
    (broker.folder / "data/changes.json").unlink()
    assert "SKEIN_SECRET_" in broker.cli("config", "check", public).stdout
    assert broker.cli("config", "check", whole).returncode == 0
    assert values(json.loads(broker.cli("config", "show", "--json", "--config", whole).stdout)) == expected
    script = 'set -a; . "$1"; exec "$2" run --config "$3"'
    broker.command, broker.environment = lambda: ["sh", "-c", script, "sh", secrets, binary(), public], {}
    broker.start()
    assert values(ok(broker, "GET", "/configs")) == expected
    assert ok(broker, "POST", f"/config/export?secrets=inline&node={NODE}")["config"] == whole.read_text()


def test_only_the_local_key_exports_secrets(broker):
    viewer, administrator = (make_key(broker, role, role=role) for role in ("viewer", "administrator"))
    assert api(broker, "POST", "/config/export", key=viewer)[0] == 403
    for secrets, status in [("hidden", 200), ("inline", 403), ("separate", 403)]:
        assert api(broker, "POST", f"/config/export?secrets={secrets}", key=administrator)[0] == status


def test_an_export_overwrites_no_file(broker, tmp_path):
    file, secrets = broker.config_file(), tmp_path / "secrets.env"
    before = file.read_text()
    ran = broker.cli("config", "export", "--config", file, "--output", file, "--secrets-file", secrets)
    assert (ran.returncode, file.read_text(), secrets.exists()) == (2, before, False)
