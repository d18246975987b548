"""What the pages tell people to paste: a configuration with a listener of every kind, and a client for each."""

import os
import re
import subprocess
from pathlib import Path

import pytest

import transports
from broker import HOST, binary, free_port

pytestmark = [pytest.mark.skein, pytest.mark.management]
PAGES = ["broker/docs/guide/listeners.md"]
USUAL = {"tcp": 1883, "ssl": 8883, "ws": 8083, "wss": 8084, "quic": 14567}


def blocks(page) -> list:
    """The commands of a page, block by block."""
    return re.findall(r"^```sh\n(.*?)^```$", (transports.ROOT / page).read_text(), re.DOTALL | re.MULTILINE)


@pytest.mark.parametrize("page", PAGES)
def test_each_transport_has_a_client_that_works_as_pasted(idle, page):
    ports, certificates = {kind: free_port() for kind in USUAL}, transports.certificates()
    text = next(block for block in blocks(page) if "quic.default" in block)
    config = re.search(r"<<'END'\n(.*?)^END$", text, re.DOTALL | re.MULTILINE)[1]
    binds = "".join(f'listeners.{kind}.default.bind = "{HOST}:{port}"\n' for kind, port in ports.items())
    idle.settings = {key: value for key, value in idle.settings.items() if not key.startswith("listeners")}
    path = idle.config_file()
    path.write_text(path.read_text() + config.replace("certs/", f"{certificates}/") + binds)
    idle.config_file = lambda: path
    idle.port, idle.raw_port, idle.kind = ports["tcp"], None, "tcp"
    idle.start()
    watcher = idle.client("watcher")
    watcher.subscribe(("a/b", 1))

    lines = next(block for block in blocks(page) if "quic://" in block).splitlines()
    for kind, line in zip(list(USUAL)[-len(lines) :], lines):
        command = line.replace("certs/", f"{certificates}/")
        # Other tests use the machine at the same time, so everything has another port.
        if kind == "tcp":
            command += f" -p {ports[kind]}"
        else:
            assert str(USUAL[kind]) in command, line
            command = command.replace(str(USUAL[kind]), str(ports[kind]))
        # Built already; by default beside the broker.
        loadgen = os.environ.get("LOADGEN_BIN") or Path(binary()).with_name("loadgen")
        command = re.sub(r"^(cargo run .* --|loadgen) ", f"{loadgen} ", command)
        packages = Path(os.environ["NODE_PATH"]).parent
        ran = subprocess.run(["bash", "-c", command], cwd=packages, timeout=60, capture_output=True, text=True)
        assert ran.returncode == 0, line + "\n" + ran.stdout + ran.stderr
        if kind == "quic":
            # Other tests may have made the generator late: what counts is that all arrived.
            expected, delivered, lost = re.findall(r"^ +messages +(\d+) +(\d+) +(\d+)", ran.stdout, re.MULTILINE)[-1]
            assert int(expected) > 0 and (delivered, lost) == (expected, "0"), ran.stdout
        else:
            said = watcher.message().payload.decode()
            assert line.endswith((f"-m {said}", f"-m '{said}'"))
    idle.stop()
