"""Counts the tests in the logs of `scripts/test`, and lists the skipped ones with their reasons."""

import argparse
import re
import sys
from collections import defaultdict
from dataclasses import dataclass, field
from pathlib import Path

COLOUR = re.compile(r"\x1b\[[0-9;]*m")
# Closing lines of libtest, nextest and pytest. Their skipped tests are counted by name.
TOTALS = re.compile(r"test result: |\s+Summary \[|=+ .* in [\d.]+s")
# Closing lines of Vitest and Playwright, which do not name skipped tests.
JAVASCRIPT_TOTALS = re.compile(r"\s+Tests  \d|  \d+ (passed|failed|skipped)( \(.*\))?$")
COUNT = re.compile(r"(\d+) (passed|failed|errors?|timed out|skipped)\b")

RUST_IGNORED = re.compile(r"test (?P<name>\S+) \.\.\. ignored(?:, (?P<reason>.*))?$")
RUST_RAN = re.compile(r"test (\S+) \.\.\. (?:ok|FAILED)$|\s+(?:PASS|LEAK|FAIL|TIMEOUT) \[.* (\S+)$")
# Written by a Rust test that finds at run time that it cannot run, and then counts as passed.
RUST_SKIPPED = re.compile(r"\s*skipped: (?P<name>\S+): (?P<reason>.*)")
PYTEST_SKIPPED = re.compile(r"SKIPPED \[(?P<count>\d+)\] (?P<name>\S+): (?P<reason>.*)")
# Written by the step that would run an ignored Rust test, if only --all does so.
RUST_DEFERRED = re.compile(r"(?P<reason>left to --all): \S+ (?P<name>\S+)$")
SCRIPT_SKIPPED = re.compile(r"(?P<name>[\w-]+): skipped: (?P<reason>.*)")

NAMES_SHOWN = 3


@dataclass
class Summary:
    passed: int = 0
    failed: int = 0
    # Pairs of test and reason.
    skipped: list[tuple[str, str]] = field(default_factory=list)
    # An ignored Rust test counts as skipped unless another step runs it.
    ignored: dict[str, str] = field(default_factory=dict)
    deferred: dict[str, str] = field(default_factory=dict)
    ran: set[str] = field(default_factory=set)

    def read(self, line: str) -> None:
        line = COLOUR.sub("", line)
        if TOTALS.match(line) or JAVASCRIPT_TOTALS.match(line):
            self.read_totals(line)
        elif found := RUST_IGNORED.match(line):
            self.ignored[found["name"]] = found["reason"] or "no reason given"
        elif found := RUST_DEFERRED.match(line):
            self.deferred[found["name"]] = found["reason"]
        elif found := RUST_RAN.match(line):
            self.ran.add(found[1] or found[2])
        elif found := RUST_SKIPPED.match(line):
            self.passed -= 1
            self.skipped.append((found["name"], found["reason"]))
        elif found := PYTEST_SKIPPED.match(line):
            self.skipped += [(found["name"], found["reason"])] * int(found["count"])
        elif found := SCRIPT_SKIPPED.match(line):
            self.skipped.append((found["name"], found["reason"]))

    def read_totals(self, line: str) -> None:
        for count, outcome in COUNT.findall(line):
            if outcome == "passed":
                self.passed += int(count)
            elif outcome != "skipped":
                self.failed += int(count)
            elif JAVASCRIPT_TOTALS.match(line):
                self.skipped += [("dashboard", "see the output of that step")] * int(count)

    def skipped_by_reason(self) -> dict[str, list[str]]:
        reasons = {name: self.deferred.get(name, reason) for name, reason in self.ignored.items()}
        never_run = [(name, reason) for name, reason in reasons.items() if name not in self.ran]
        groups: dict[str, list[str]] = defaultdict(list)
        for name, reason in self.skipped + never_run:
            groups[reason].append(name)
        return groups


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--strict", action="store_true", help="fail if a test was skipped")
    parser.add_argument("--expect", metavar="PATTERN", help="reasons that --strict accepts")
    parser.add_argument("logs", nargs="+", type=Path)
    arguments = parser.parse_args()

    summary = Summary()
    for log in arguments.logs:
        for line in log.read_text(errors="replace").splitlines():
            summary.read(line)
    groups = summary.skipped_by_reason()
    unexpected = [
        reason
        for reason in groups
        if arguments.strict and not (arguments.expect and re.search(arguments.expect, reason))
    ]
    for reason, names in sorted(groups.items()):
        print(f"{len(names)} skipped{' unexpectedly' if reason in unexpected else ''}: {reason}")
        distinct = sorted(set(names))
        for name in distinct[:NAMES_SHOWN]:
            print(f"    {name}")
        if len(distinct) > NAMES_SHOWN:
            print(f"    and {len(distinct) - NAMES_SHOWN} more, see {arguments.logs[0].parent}")
    print(f"{summary.passed} passed, {summary.failed} failed, {sum(map(len, groups.values()))} skipped")
    return 1 if unexpected else 0


if __name__ == "__main__":
    sys.exit(main())
