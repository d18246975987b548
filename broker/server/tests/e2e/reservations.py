"""A pytest plugin that shares ports and cluster slots among all test processes of the machine.

A reservation is a bound abstract Unix socket, so it cannot outlive its process. It lasts until the end of the test,
or until the end of the module once a module-scoped fixture is set up.
"""

import errno
import itertools
import os
import random
import signal
import socket
import time
from collections.abc import Generator

import pytest

# Skein refuses a listener on this port in any configuration that leaves `api.bind` unset, such as a migrated one.
DEFAULT_API_PORT = 18083
# Below the range that the kernel gives to outgoing connections. The Rust tests reserve from the same range.
PORTS = [port for port in range(15000, 32000) if port != DEFAULT_API_PORT]
CLUSTERS_MAX = int(os.environ.get("E2E_CLUSTERS") or len(os.sched_getaffinity(0)))

# Each process has its own order, so that a released port is rarely reused soon.
_candidates = itertools.cycle(random.Random(os.getpid()).sample(PORTS, len(PORTS)))
_held: dict[str, socket.socket] = {}
_module_fixtures: set[pytest.FixtureDef[object]] = set()


def free_port() -> int:
    """Reserves a port that is free for both TCP and UDP."""
    for port in itertools.islice(_candidates, len(PORTS)):
        name = f"port-{port}"
        if reserve(name):
            if can_bind(port, socket.SOCK_STREAM) and can_bind(port, socket.SOCK_DGRAM):
                return port
            release(name)
    raise RuntimeError("no test port is free")


def wait_for_cluster_slot() -> None:
    """Takes a slot unless this process has one. The test's timeout is suspended meanwhile."""
    slots = [f"cluster-{number}" for number in range(CLUSTERS_MAX)]
    if any(slot in _held for slot in slots):
        return
    timer = signal.setitimer(signal.ITIMER_REAL, 0)
    try:
        # Without the turnstile, a process that runs one cluster after another would starve those that wait.
        while not reserve("cluster-turnstile"):
            time.sleep(0.05)
        while not any(map(reserve, slots)):
            time.sleep(0.05)
        release("cluster-turnstile")
    finally:
        signal.setitimer(signal.ITIMER_REAL, *timer)


def reserve(name: str) -> bool:
    lock = socket.socket(socket.AF_UNIX, socket.SOCK_STREAM)
    try:
        lock.bind(f"\0skein-test-{name}")
    except OSError as error:
        lock.close()
        if error.errno != errno.EADDRINUSE:
            raise
        return False
    _held[name] = lock
    return True


def release(name: str) -> None:
    _held.pop(name).close()


def can_bind(port: int, kind: socket.SocketKind) -> bool:
    with socket.socket(socket.AF_INET, kind) as probe:
        try:
            # The wildcard conflicts with every address, and cluster nodes use several on loopback.
            probe.bind(("", port))
        except OSError:
            return False
    return True


def pytest_collection_finish() -> None:
    """What a module has reserved on import stays reserved until the process ends."""
    while _held:
        _held.popitem()[1].detach()


@pytest.hookimpl(tryfirst=True)
def pytest_fixture_setup(fixturedef: pytest.FixtureDef[object]) -> None:
    if fixturedef.scope == "module":
        _module_fixtures.add(fixturedef)


def pytest_fixture_post_finalizer(fixturedef: pytest.FixtureDef[object]) -> None:
    _module_fixtures.discard(fixturedef)


@pytest.hookimpl(wrapper=True)
def pytest_runtest_teardown() -> Generator[None]:
    try:
        return (yield)
    finally:
        if not _module_fixtures:
            for name in list(_held):
                release(name)
