"""The host's side of `perf million`: installs the package in a guest, tunes it, and runs `phases.py` there."""

import argparse
import os
import re
import signal
import subprocess
import sys
import time
from pathlib import Path
from tempfile import TemporaryDirectory

from guest import Guest, boot, has_kvm

HERE = Path(__file__).resolve().parent
ROOT = HERE.parents[1]
GUIDE = ROOT / "broker/docs/guide/sizing-and-tuning.md"

# Both ends of a connection, in the kernel and in the two programs, with a broadcast in flight.
CLIENT_KIB = 12
POLL_S = 20
# The keep-alive grows with the clients, so that their pings leave time for the rest.
KEEP_ALIVE_MIN_S = 60
CLIENTS_PER_KEEP_ALIVE_S = 5000
CLIENTS_PER_KEEP_ALIVE_S_EMULATED = 500


def package_of(skein: Path) -> bytes:
    with TemporaryDirectory() as folder:
        environment = os.environ | {"SKEIN_BIN": str(skein), "SKEIN_PACKAGE_FAST": "1"}
        subprocess.run([ROOT / "scripts/package", folder], env=environment, stdout=sys.stderr, check=True)
        return next(Path(folder).glob("*.deb")).read_bytes()


def recipe(heading: str) -> str:
    """The first commands below a heading of the guide."""
    section = GUIDE.read_text().split(f"\n## {heading}\n")[1]
    return str(re.findall(r"```sh\n(.*?)\n```", section, re.DOTALL)[0])


def tune(guest: Guest) -> None:
    """Applies and prints every change to the default settings."""
    changes = {
        "The clients share the broker's kernel, and loopback must not drop their packets": (
            "sysctl -w net.core.netdev_max_backlog=1000000"
        )
    }
    if not has_kvm():
        changes["Emulation makes the pauses of a shutdown ten times as long"] = (
            "echo 'shutdown.grace_period = 100s' >>/etc/skein/skein.conf"
        )
    # The last recipe starts the service.
    for heading in ("Kernel settings", "More than a million connections"):
        changes[f"From the guide: {heading}"] = recipe(heading)
    for reason, commands in changes.items():
        print(f"# {reason}\n{commands}", flush=True)
        guest.run(commands)


def run_phases(guest: Guest, clients: int) -> int:
    """Relays the output of `phases.py` as it appears, and returns its exit code."""
    for name in ("phases.py", "programs.py", "wills.py", "scenario.toml"):
        guest.write(name, (HERE / name).read_bytes())
    per_second = CLIENTS_PER_KEEP_ALIVE_S if has_kvm() else CLIENTS_PER_KEEP_ALIVE_S_EMULATED
    keep_alive_s = max(KEEP_ALIVE_MIN_S, clients // per_second)
    print(f"Keep-alive: {keep_alive_s} s", flush=True)
    guest.run(f"touch output code; (set +e; python3 -u phases.py {clients} {keep_alive_s} &>output; echo $? >code) &")
    shown, code = 0, ""
    while not code:
        time.sleep(POLL_S)
        code, output = guest.run('echo "$(<code)"; exec cat output', timeout_s=3600).split("\n", 1)
        print(output[shown:], end="", flush=True)
        shown = len(output)
    return int(code)


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--clients", type=int, required=True)
    parser.add_argument("--cpus", type=int, required=True)
    parser.add_argument("--loadgen", type=Path, required=True)
    broker = parser.add_mutually_exclusive_group(required=True)
    broker.add_argument("--package", type=Path)
    broker.add_argument("--skein", type=Path)
    options = parser.parse_args()
    if options.clients % 10:
        parser.error("--clients must be a multiple of ten")
    # Exiting by an exception stops the guest.
    for number in (signal.SIGINT, signal.SIGTERM, signal.SIGHUP):
        signal.signal(number, lambda *_: sys.exit("interrupted"))

    package = options.package.read_bytes() if options.package else package_of(options.skein)
    memory_mib = 1536 + options.clients * CLIENT_KIB // 1024
    hash_table = f"thash_entries={2 * options.clients}"
    with boot(memory_mib=memory_mib, cpus=options.cpus, kernel_arguments=hash_table) as guest:
        guest.write("skein.deb", package)
        guest.write("loadgen", options.loadgen.read_bytes(), 0o755)
        guest.run("dpkg --install skein.deb")
        print(f"Guest: {memory_mib} MiB, {options.cpus} CPU(s), {'KVM' if has_kvm() else 'emulated'}")
        print(guest.run("skein --version; uname -sr; cat /proc/cmdline"), end="")
        tune(guest)
        return run_phases(guest, options.clients)


if __name__ == "__main__":
    sys.exit(main())
