"""The broker's service and the load generator, as seen from inside the guest."""

import base64
import json
import re
import signal
import subprocess
from pathlib import Path
from typing import Any
from urllib.request import Request, urlopen

# How long a program may go without any progress.
STALL_S = 600
CGROUP = Path("/sys/fs/cgroup/system.slice/skein.service")
GENERATOR_METRICS = "127.0.0.1:9400"
CONNECT_ATTEMPTS = 20


def shell(command: str) -> str:
    return subprocess.check_output(command, shell=True, text=True).strip()


def number(text: str, name: str) -> int:
    """The integer after `name` at the start of a line."""
    found = re.search(rf"^{name}:?\s+(\d+)", text, re.MULTILINE)
    if not found:
        raise LookupError(f"there is no {name}")
    return int(found[1])


def unit(name: str) -> str:
    return shell(f"systemctl show --value --property {name} skein")


def api(path: str) -> bytes:
    key = base64.b64encode(Path("/var/lib/skein/api.key").read_bytes().strip()).decode()
    request = Request(f"http://127.0.0.1:18083{path}", headers={"Authorization": f"Basic {key}"})
    with urlopen(request, timeout=STALL_S) as response:
        return bytes(response.read())


def broker_metric(name: str) -> int:
    return number(api("/metrics").decode(), name)


def memory() -> dict[str, int]:
    """Bytes in use. The guest's slab holds both ends of each connection, and what no cgroup is charged for."""
    service = (CGROUP / "memory.stat").read_text()
    return {
        "broker": number(service, "anon"),
        "broker, peak resident": number(Path(f"/proc/{unit('MainPID')}/status").read_text(), "VmHWM") << 10,
        "kernel, charged to the service": number(service, "kernel"),
        "socket buffers of the service": number(service, "sock"),
        "kernel slab of the guest": number(Path("/proc/meminfo").read_text(), "Slab") << 10,
    }


def scenario(keep_alive_s: int) -> str:
    """Each repetition of the stage `connect` affects only the clients that are still offline."""
    head, *stages = Path("scenario.toml").read_text().split("[[stage]]")
    head = re.sub(r"keep_alive_s = \d+", f"keep_alive_s = {keep_alive_s}", head)
    attempts = [it.replace('name = "', f'name = "{n + 1}. ') for n in range(CONNECT_ATTEMPTS) for it in stages[:2]]
    return "[[stage]]".join([head, *attempts, *stages[2:]])


class Generator:
    """`loadgen` running `scenario.toml`."""

    def __init__(self, clients: int, keep_alive_s: int) -> None:
        Path("run.toml").write_text(scenario(keep_alive_s))
        # Real clients have processors of their own. These get priority, but do not preempt the broker for each packet.
        # With many source addresses, the kernel finds a free port at once.
        command = f"""
            prlimit --nofile={clients + 4096} nice -n -5 chrt --batch 0
            ./loadgen run run.toml --scale {clients / 1e6} --source 127.0.1.1-127.0.4.254 --io epoll
            --interval 5s --prometheus {GENERATOR_METRICS} --json report.json --quiet
        """.split()
        print(*command)
        self._process = subprocess.Popen(command)

    def _page(self) -> str:
        """The metrics, which are empty during the start. A scrape can time out on a busy processor."""
        if self._process.poll() is not None:
            raise RuntimeError(f"loadgen exited with {self._process.returncode}")
        with urlopen(f"http://{GENERATOR_METRICS}/metrics", timeout=STALL_S) as response:
            return str(response.read().decode())

    def metric(self, name: str) -> int:
        return number(self._page(), f"loadgen_{name}")

    def is_in(self, stage: str) -> bool:
        return f'stage="{stage}"' in self._page()

    def next_stage(self) -> None:
        self._process.send_signal(signal.SIGUSR1)

    def finish(self) -> Any:
        """Ends the last stage, and returns the report."""
        self.next_stage()
        self._process.wait(STALL_S)
        return json.loads(Path("report.json").read_text())
