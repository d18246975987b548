"""The API's description as people read it: in a browser."""

import shutil
import subprocess

import pytest

from broker import HOST
from test_browser import NAMES

pytestmark = [pytest.mark.skein, pytest.mark.management]


def test_a_browser_shows_the_reference_without_credentials(broker, tmp_path):
    program = next(filter(None, map(shutil.which, NAMES)), None)
    assert program, "a browser is missing: scripts/setup test installs the package chromium"
    command = [program, "--headless", "--no-sandbox", "--disable-gpu", "--disable-dev-shm-usage", f"--user-data-dir={tmp_path / 'profile'}", "--dump-dom"]
    ran = subprocess.run([*command, f"http://{HOST}:{broker.api_port}/api-docs"], capture_output=True, text=True, timeout=90)
    assert ran.returncode == 0, ran.stderr
    shown = ran.stdout
    assert "<title>Skein API</title>" in shown and "List connected clients and offline sessions" in shown
    assert shown.count("<h3>") > 50
