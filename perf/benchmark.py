#!/usr/bin/env python3
"""Measures Skein beside the installed brokers, and builds the benchmark page in a folder.

Builds the programs first, unless SKEIN_PERF_PROGRAMS names a folder that has them. The exit code is 1 if a
measurement could not run, or if Skein violated a guarantee.
"""

import argparse
import json
import os
import re
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass
from pathlib import Path

ROOT = Path(__file__).resolve().parents[1]
# The history identifies a load by its scenario, so changing one makes a step in its charts.
LOADS = {
    "shared": "--publishers 1000 --subscribers 4 --groups 1 --qos 1 --size 200 --rate 2000 --schedule poisson",
    "fan-out": "--publishers 2 --subscribers 100 --qos 0 --size 200 --rate 100 --schedule poisson",
}
# Exit codes of loadgen that come with a report.
PASSED, VIOLATED, NO_RATE_PASSED = 0, 2, 4


@dataclass
class Benchmark:
    programs: Path
    reports: Path
    seconds: int
    has_failed: bool = False

    def installed(self, names: list[str]) -> dict[str, str]:
        """The product and version of those brokers that are installed, by name."""
        lines = output(self.programs / "perf", "brokers").splitlines()
        states = dict(line.split(maxsplit=1) for line in lines)
        if unknown := [name for name in names if name not in states]:
            sys.exit(f"unknown broker {unknown[0]}; choose from {', '.join(states)}")
        for name in names:
            print(f"{name}: {states[name]}", file=sys.stderr)
        return {name: states[name].split(" at ")[0] for name in names if not states[name].startswith("not installed")}

    @contextmanager
    def broker(self, name: str, cpu: int) -> Iterator[list[str]]:
        """Runs a fresh broker on one CPU, and yields the options that point loadgen at it."""
        command = ["taskset", "--cpu-list", str(cpu), str(self.programs / "perf"), "start", name]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as process:
            try:
                assert process.stdout
                for line in process.stdout:
                    if found := re.search(r"MQTT (?:5\.0 )?at (\S+)$", line):
                        options = ["--host", found[1]]
                    elif line.startswith("processes:"):
                        yield options + [f"--broker-pid={pid}" for pid in re.findall(r"\d+", line)]
                        return
                sys.exit(f"{name} did not start")
            finally:
                process.terminate()
                process.communicate()

    def measure(self, name: str, load: str, label: str, search: list[str]) -> Path:
        """Runs a load on the CPUs that the broker does not have, and returns the path of its report."""
        print(f"{load}, {label}: {name}", file=sys.stderr)
        *others, last = sorted(os.sched_getaffinity(0))
        cpus = [str(cpu) for cpu in others[:4] or [last]]
        report = self.reports / f"{load}.{name}.{label}.json"
        report.unlink(missing_ok=True)
        command = [str(self.programs / "loadgen"), *search, load, *LOADS[load].split(), "--name", name]
        command += ["--threads", str(len(cpus)), "--cpus", ",".join(cpus), "--warm-up", "1s"]
        command += ["--duration", f"{self.seconds}s", "--quiet", "--json", report.name]
        with self.broker(name, last) as options:
            code = subprocess.run(command + options, cwd=self.reports, check=False).returncode
        if code not in (PASSED, VIOLATED, NO_RATE_PASSED):
            sys.exit(f"loadgen exited with code {code}")
        self.has_failed |= name == "skein" and code == VIOLATED
        return report


def output(*command: str | Path) -> str:
    return subprocess.run(command, cwd=ROOT, check=True, stdout=subprocess.PIPE, text=True).stdout.strip()


def build() -> Path:
    """Returns the folder of the programs."""
    if prebuilt := os.environ.get("SKEIN_PERF_PROGRAMS"):
        return Path(prebuilt).resolve()
    output("cargo", "build", "--locked", "--profile", "dist", "-p", "broker-server", "-p", "loadgen-cli", "-p", "perf")
    metadata = json.loads(output("cargo", "metadata", "--no-deps", "--format-version", "1"))
    return Path(metadata["target_directory"]) / "dist"


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("folder", type=Path, help="gets index.html and reports/; its history.json is extended")
    parser.add_argument("--peers", default="mosquitto,flashmq,emqx", help="measured if installed: %(default)s")
    parser.add_argument("--rounds", type=int, default=3, help="runs at the fixed rate: %(default)s")
    parser.add_argument("--seconds", type=int, default=10, help="length of a run or a search step: %(default)s")
    parser.add_argument("--max-rate", type=int, help="highest rate that a search tries")
    parser.add_argument("--commit", help="label in the history; by default the checkout's commit")
    options = parser.parse_args()
    if min(options.rounds, options.seconds) < 1:
        parser.error("--rounds and --seconds must be at least 1")

    commit = options.commit or output("git", "describe", "--always", "--dirty", "--exclude=*", "--abbrev=10")
    benchmark = Benchmark(build(), options.folder.resolve() / "reports", options.seconds)
    os.environ["SKEIN_PERF_PROGRAMS"] = str(benchmark.programs)
    peers = benchmark.installed([name for name in options.peers.split(",") if name not in ("", "skein")])
    brokers = ["skein", *peers]
    benchmark.reports.mkdir(parents=True, exist_ok=True)
    search = ["search", *([f"--max-rate={options.max_rate}"] if options.max_rate else [])]
    reports = []
    for load in LOADS:
        for number in range(1, options.rounds + 1):
            reports += [benchmark.measure(name, load, f"round-{number}", []) for name in brokers]
        reports += [benchmark.measure(name, load, "search", search) for name in brokers]
    page, history = (benchmark.reports.with_name(name) for name in ("index.html", "history.json"))
    loadgen = benchmark.programs / "loadgen"
    note = f"--note=Each broker has one CPU. Peers: {', '.join(peers.values()) or 'none is installed'}."
    print(output(loadgen, "history", f"--commit={commit}", note, "--json", history, "--html", page, *reports))
    print(f"wrote {page}", file=sys.stderr)
    return int(benchmark.has_failed)


if __name__ == "__main__":
    try:
        sys.exit(main())
    except (OSError, subprocess.CalledProcessError) as error:
        sys.exit(str(error))
    except KeyboardInterrupt:
        sys.exit(130)
