"""The program alone, away from the checkout: it delivers messages and passes the feature tour."""

import re
import shutil
import urllib.request

import pytest

from broker import DEADLINE, HOST, binary
from installation import installed_broker

pytestmark = [pytest.mark.skein, pytest.mark.packages]


def works(program, folder):
    """Runs an installed program in an empty folder."""
    broker, tour = installed_broker(program, folder)
    try:
        broker.start()
        serves(broker)
        tour.run()
        broker.stop()
    finally:
        broker.kill()


def serves(broker, **credentials):
    subscriber = broker.client("subscriber", clean=False, props={"session_expiry": 60}, **credentials)
    subscriber.subscribe(("a", 1))
    broker.client("publisher", **credentials).publish("a", "x", 1)
    assert subscriber.payloads(1) == [b"x"]
    files = re.findall(r'"\.(/assets/[^"]+)"', broker.ask("GET", "/", key=""))
    assert any(name.endswith(".js") for name in files)
    for name in files:
        with urllib.request.urlopen(f"http://{HOST}:{broker.api_port}{name}", timeout=DEADLINE) as answer:
            assert answer.read() and answer.headers.get_content_type() != "text/html"


def test_a_copy_of_the_program_needs_no_other_file(tmp_path):
    works(shutil.copy(binary(), tmp_path), tmp_path / "empty")
