"""Runs the guide's client programs and topic examples, taken from their pages."""

import os
import re
import subprocess
import sys
from pathlib import Path

import pytest

pytestmark = [pytest.mark.skein, pytest.mark.management]
GUIDE = Path(__file__).parents[3] / "docs/guide"


def block(page: str, language: str) -> str:
    """The page's only code block in this language."""
    (code,) = re.findall(rf"^```{language}\n(.*?)^```$", (GUIDE / page).read_text(), re.DOTALL | re.MULTILINE)
    return code


@pytest.fixture(params=["python", "js"])
def run_client(request, start, tmp_path):
    """Runs an example against a broker that has this password for `alice`, and these ACL rules."""
    if request.param == "js":
        # `import` does not search NODE_PATH.
        (tmp_path / "node_modules").symlink_to(os.environ["NODE_PATH"])
        interpreter, program = "node", tmp_path / "client.mjs"
    else:
        interpreter, program = sys.executable, tmp_path / "client.py"

    def run(password="open sesame", rules="allow user alice"):
        users = tmp_path / "users"
        users.write_text(f'alice:"$plain${password}"\n')
        users.chmod(0o600)
        acl = {"type": "file", "rules": rules}
        broker = start({"authentication": [{"file": str(users)}], "authorization.sources": [acl]})
        code = block("clients.md", request.param)
        assert code.count("1883") == 1
        program.write_text(code.replace("1883", str(broker.port)))
        return subprocess.run([interpreter, program], capture_output=True, text=True, timeout=60, check=False)

    return run


def test_a_client_example_prints_what_the_page_says(run_client):
    (expected,) = re.findall(r"and print `(.*?)`", (GUIDE / "clients.md").read_text())
    result = run_client()
    assert (result.returncode, result.stdout) == (0, expected + "\n"), result.stderr


def test_a_client_example_reports_a_wrong_password(run_client):
    result = run_client(password="another")
    assert result.returncode == 1
    assert "connection refused: bad user name or password" in result.stderr.lower()


def test_a_client_example_reports_a_denied_subscription(run_client):
    result = run_client(rules="deny all")
    assert result.returncode == 1
    assert "Subscribe error: Not authorized" in result.stderr


def test_the_example_of_topic_rewrite_and_auto_subscribe_works(start):
    broker = start(text=block("topics.md", "hocon"))
    lamp, publisher = broker.client("lamp"), broker.client("publisher")
    lamp.subscribe(("sensors/#", 1))
    for sent, received in [("old/kitchen", "sensors/kitchen"), ("commands/lamp", "commands/lamp")]:
        publisher.publish(sent, b"on", qos=1)
        assert lamp.message().topic == received
