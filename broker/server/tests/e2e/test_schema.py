"""The API keeps to its own description, whatever it is sent: schemathesis asks what the document allows, and what it does not."""

import os
import re
import subprocess
import sys

import pytest

import wire
from broker import HOST
from seeds import SEED

pytestmark = [pytest.mark.skein, pytest.mark.slow]

# How long it may ask.
SECONDS = int(os.environ.get("E2E_SCHEMA_SECONDS", "60"))

CHECKS = [
    "content_type_conformance",
    "response_schema_conformance",
    "response_headers_conformance",
    "status_code_conformance",
]


SETTINGS = {
    "node.shards": 2,
    "api.max_request_rate": "infinity",
    "authentication": [{"backend": "built_in_database"}],
    "authentication_settings.allow_anonymous": True,
    "authorization.sources": [{"type": "built_in_database"}],
    "authorization.no_match": "allow",
}

# Shortens valid waits and keeps invalid ones. No device replies, so a request may time out, even before it is sent.
SHORT_WAITS = r"""
import re
import schemathesis

@schemathesis.hook
def before_call(context, case, kwargs):
    fields, name = (case.body, "timeout") if case.path == "/request" else (case.query, "duration")
    if hasattr(fields, "get") and (fields.get(name) in (None, [], {}) or re.search(r"\d\s*[dhmsw]", str(fields[name]), re.I)):
        fields[name] = "50ms"

@schemathesis.check
def only_timeouts(context, response, case):
    assert response.status_code < 500 or re.search("REPLY_TIMEOUT|response topic timed out", response.text), response.text
"""


@pytest.mark.config(SETTINGS)
def test_no_answer_is_an_error_of_ours_or_outside_the_description(broker):
    # So many requests at once are not all told in the log.
    broker.expect_log("log_throttled")
    # Changes of the configuration that can't be are told in the log, too.
    broker.expect_log("can't be applied")
    # It also invents query parameters.
    broker.expect_log("api_parameters_ignored")
    # Something to find.
    client = broker.client("c", wire.V5, props={"session_expiry": 100})
    client.subscribe(("a/#", 1))
    client.publish("kept/b", "x", 1, retain=True)
    broker.client("away", wire.V5, props={"session_expiry": 100}).disconnect()
    # The watches go on for as long as somebody reads: see test_api.py. The next test covers the other two.
    excluded = [f"--exclude-path={path}" for path in ("/watch", "/watch/topics", "/request", "/subscribe")]
    # A restore restarts the broker.
    excluded.append("--exclude-path=/data/import")
    fuzz(broker, 500, *excluded, "--max-time", str(SECONDS))


@pytest.mark.config(SETTINGS)
def test_requests_and_subscriptions_keep_to_the_description(broker):
    """They need a broker of their own, because a random ban or listener change can refuse their MQTT client."""
    broker.expect_log("log_throttled|api_parameters_ignored")
    (broker.folder / "hooks.py").write_text(SHORT_WAITS)
    (broker.folder / "schemathesis.toml").write_text('hooks = "hooks"\n')
    fuzz(
        broker,
        100,
        "--include-path=/request",
        "--include-path=/subscribe",
        "--max-examples=50",
        server_errors="only_timeouts",
    )


def fuzz(broker, minimum, *options, server_errors="not_a_server_error"):
    """Runs schemathesis, which must generate more than `minimum` requests."""
    key = (broker.folder / "data" / "api.key").read_text().strip()
    command = [
        sys.executable,
        "-m",
        "schemathesis.cli",
        "run",
        f"http://{HOST}:{broker.api_port}/api/v5/openapi.json",
        *options,
    ]
    command += [
        "--auth",
        key,
        "--checks",
        ",".join([server_errors, *CHECKS]),
        "--phases",
        "examples,coverage,fuzzing",
        "--seed",
        str(SEED),
    ]
    command += ["--continue-on-failure", "--no-color", "--generation-database", "none", "--warnings", "off"]
    # Some seeds draw many texts that can't stand in a path, and are drawn again.
    command += ["--suppress-health-check", "filter_too_much"]
    ran = subprocess.run(
        command, check=False, capture_output=True, text=True, cwd=broker.folder, timeout=SECONDS * 3 + 60
    )
    assert ran.returncode == 0, ran.stdout[-20_000:] + ran.stderr[-2_000:]
    asked = re.search(r"(\d+) generated", ran.stdout)
    assert asked and int(asked[1]) > minimum, ran.stdout[-3_000:]
    broker.get("/status")
