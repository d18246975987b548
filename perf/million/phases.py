"""The phases of `perf million`, which run inside the guest. Arguments: the clients, and their keep-alive."""

import json
import re
import sys
import time
import traceback
from collections.abc import Callable
from contextlib import suppress
from http.client import HTTPException
from pathlib import Path
from urllib.parse import quote

import wills
from programs import STALL_S, Generator, api, broker_metric, memory, number, shell, unit

POLL_S = 5
PROGRESS_S = 60
WARNINGS_SHOWN = 30
BEGAN = time.monotonic()


class Checks:
    """Prints each count, and remembers the wrong ones."""

    def __init__(self, status: Callable[[], str]) -> None:
        self.failed: list[str] = []
        self._status = status

    def equal(self, what: str, found: object, expected: object) -> None:
        print(f"  {what}: {found}" + ("" if found == expected else f", FAILED: expected {expected}"))
        if found != expected:
            self.failed.append(what)

    def each_once(self, what: str, found: list[int], expected: range) -> None:
        self.equal(what, len(found), len(expected))
        self.equal(f"{what}, missing", len(set(expected).difference(found)), 0)

    def reaches(self, what: str, read: Callable[[], int], expected: int) -> None:
        """Polls a count for as long as it changes. A busy program may fail to answer a poll."""
        found = None
        changed = shown = time.monotonic()
        # One lost connection makes all later counts wrong, so they get less time.
        stall_s = STALL_S / 5 if self.failed else STALL_S
        while (now := time.monotonic()) < changed + stall_s:
            with suppress(OSError, HTTPException, LookupError):
                if (latest := read()) != found:
                    found, changed = latest, time.monotonic()
            if found == expected:
                break
            if now > shown + PROGRESS_S:
                print(f"    {elapsed()} {what}, so far: {found}; {self._status()}")
                shown = now
            time.sleep(POLL_S)
        self.equal(what, found, expected)


class Run:
    """The devices are numbered, and the first tenth of them drop. The publisher is one more connection."""

    def __init__(self, clients: int, keep_alive_s: int) -> None:
        self.clients, self.dropping, self.staying = clients, range(clients // 10), range(clients // 10, clients)
        self.checks = Checks(self._status)
        self.keep_alive_s = keep_alive_s
        self.pid = unit("MainPID")
        wills.subscribe()
        self.empty = memory()
        self.generator = Generator(clients, keep_alive_s)

    def connect(self) -> None:
        files = number(Path(f"/proc/{self.pid}/limits").read_text(), "Max open files")
        self.checks.equal("open file limit", files, 4_194_304)
        self._await_generator("connections", self.clients + 1)
        self.checks.reaches("all subscribed", lambda: self.generator.is_in("hold"), True)
        print(f"  connects refused and repeated: {self.generator.metric('connections_refused_total')}")
        self._await_broker(self.clients)

    def broadcast(self) -> None:
        self.generator.next_stage()
        self._await_generator("messages_delivered_total", self.clients)
        self._await_broker(self.clients)

    def list_clients(self) -> None:
        listed: list[int] = []
        cursor, shown = "", 0
        while True:
            page = api(f"/api/v5/clients?conn_state=connected&limit=10000{cursor}")
            # Parsing all of the JSON would take longer than the listing.
            listed += map(int, re.findall(rb'"clientid":"device-(\d+)"', page))
            meta = json.loads(b"{" + page[page.rindex(b'"meta":') :])["meta"]
            if not meta["hasnext"]:
                break
            if len(listed) // 100_000 > shown:
                shown += 1
                print(f"    {elapsed()} devices listed, so far: {len(listed)}")
            cursor = f"&cursor={quote(meta['cursor'])}"
        self.checks.each_once("devices listed", listed, range(self.clients))
        self._await_broker(self.clients)

    def hold(self) -> None:
        """Waits for as many pings as devices. Those of the earlier phases count."""
        # The first ping can take longer than a stall.
        while pings() == 0 and time.monotonic() < BEGAN + self.keep_alive_s:
            print(f"    {elapsed()} no ping is due yet")
            time.sleep(PROGRESS_S)
        self.checks.reaches("pings, up to the number of devices", lambda: min(pings(), self.clients), self.clients)
        self._await_generator("connections_lost_total", 0)
        self._await_broker(self.clients)

    def drop(self) -> None:
        self.generator.next_stage()
        self._await_generator("connections_closed_total", len(self.dropping))
        self.checks.reaches("wills queued", queued_wills, len(self.dropping))
        self.checks.each_once("wills of dropped devices", wills.drain(), self.dropping)
        self._await_broker(len(self.staying))
        self._await_generator("connections_lost_total", 0)

    def stop(self) -> None:
        self.checks.equal("same process as at the start", unit("MainPID") == self.pid, True)
        print(f"  {self._status()}")
        shell("systemctl stop skein")
        print(f"    {elapsed()} stopped")
        self.checks.equal("result of the service", unit("Result"), "success")
        self._await_generator("connections", 0)
        report = self.generator.finish()
        warnings = "\n".join(report["warnings"])
        print(re.sub(r"(?m)^", "    loadgen: ", warnings))
        told = sum(map(int, re.findall(r"\(0x8b\) \((\d+) times\)", warnings)))
        self.checks.equal("DISCONNECT with Server shutting down", told, len(self.staying) + 1)
        self.checks.equal("violations found by loadgen", report["checks"]["violations"], [])
        for name, expected in (("delivered", self.clients), ("duplicates", 0), ("duplicates_allowed", 0)):
            self.checks.equal(f"broadcast, {name}", report["checks"][name], expected)

    def restart(self) -> None:
        shell("systemctl start skein")
        self.checks.each_once("wills published by the stop", wills.drain(), self.staying)

    def _status(self) -> str:
        try:
            refused, lost = (self.generator.metric(f"connections_{it}_total") for it in ("refused", "lost"))
            available = number(Path("/proc/meminfo").read_text(), "MemAvailable") >> 10
            return f"{refused} refused, {lost} lost, {pings()} pings, {available} MiB available"
        except (OSError, HTTPException, LookupError) as error:
            return f"no status: {error}"

    def _await_generator(self, name: str, expected: int) -> None:
        self.checks.reaches(f"loadgen_{name}", lambda: self.generator.metric(name), expected)

    def _await_broker(self, devices: int) -> None:
        """Checks the broker's own counts, and prints its memory."""
        self.checks.reaches("broker's connections", lambda: broker_metric("mqtt_live_connections"), devices + 1)
        self.checks.reaches("broker's subscriptions", lambda: broker_metric("mqtt_subscriptions"), 2 * devices + 1)
        for name, used in memory().items():
            print(f"  {name}: {used / 2**20:.1f} MiB, {(used - self.empty[name]) // devices} B more per device")


def elapsed() -> str:
    return f"[{time.monotonic() - BEGAN:.0f} s]"


def print_new_warnings() -> None:
    lines = shell("journalctl -q -u skein -o cat -p warning --cursor-file cursor || true").splitlines()
    for line in lines[:WARNINGS_SHOWN]:
        print(f"    broker: {line}")
    print(f"  warnings of the broker: {len(lines)}")


def pings() -> int:
    return broker_metric("mqtt_packets_pingreq_received_total")


def queued_wills() -> int:
    return int(json.loads(api("/api/v5/clients/wills"))["mqueue_len"])


def main() -> int:
    run = Run(int(sys.argv[1]), int(sys.argv[2]))
    for phase in (run.connect, run.broadcast, run.list_clients, run.hold, run.drop, run.stop, run.restart):
        print(f"{elapsed()} {phase.__name__}")
        try:
            phase()
        except Exception:  # noqa: BLE001 - The connections took long to make, so the other phases still run.
            traceback.print_exc()
            run.checks.failed.append(phase.__name__)
        print_new_warnings()
    print(f"{elapsed()} warnings of the kernel")
    print(shell("dmesg | grep -iE 'TCP:|out of memory' | tail"))
    print("The order of silent shards and of the stop:")
    print(shell("journalctl -u skein -o short-precise | grep -E 'shard_silent|(shard|broker)_stop' | tail -n 40"))
    print(f"FAILED: {'; '.join(run.checks.failed)}" if run.checks.failed else "ok")
    return int(bool(run.checks.failed))


if __name__ == "__main__":
    sys.exit(main())
