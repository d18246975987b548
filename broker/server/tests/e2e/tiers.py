"""A pytest plugin that puts each test into exactly one tier and an area, and groups tests for `--dist loadgroup`.

pytest.ini describes the markers. This plugin adds those that a test gets by default.
"""

import os
from collections.abc import Callable, Generator
from fnmatch import fnmatchcase
from itertools import chain
from pathlib import Path

import pytest

from broker import differential
from reservations import CLUSTERS_MAX

TIERS = {"core", "extended", "variant", "slow", "timing", "packages"}
AREAS = {"access", "cluster", "integration", "management", "mqtt", "storage", "transports"}
# A test does the same with each value of these, so their combinations need not all run in CI.
DIMENSIONS = {"version", "protocol", "qos", "shards", "shard_count", "listeners", "listening", "timed"}
HANG_DEADLINE_S = 60


@pytest.fixture(
    params=[pytest.param(False, id=pytest.HIDDEN_PARAM), pytest.param(True, id="timed", marks=pytest.mark.timing)]
)
def timed(request: pytest.FixtureRequest) -> bool:
    """Runs a test twice: in its own tier, and as `[timed]` in the tier `timing`."""
    # Some of Mosquitto's listed divergences are late timers.
    return request.param or differential()


@pytest.fixture
def at_most(timed: bool) -> Callable[[float], float]:
    """`at_most(seconds)` is that bound in the timed form of a test, and a hang deadline in the other."""
    return lambda seconds: seconds if timed else HANG_DEADLINE_S


def pytest_ignore_collect(collection_path: Path, config: pytest.Config) -> bool | None:
    """With `-m core`, saves each worker the import of the files that have no such test."""
    if config.option.markexpr == "core" and collection_path.match("test_*.py"):
        return "mark.core" not in collection_path.read_text() or None
    return None


@pytest.hookimpl(wrapper=True)
def pytest_pycollect_makeitem() -> Generator[None, object, object]:
    """Applies `core_case` here, where all cases of a function are known, even if only one was asked for."""
    cases = yield
    if isinstance(cases, list) and cases and (marker := cases[0].get_closest_marker("core_case")):
        [pattern] = marker.args
        chosen = [case for case in cases if fnmatchcase(case.name, f"{case.originalname}[[]{pattern}]")]
        if not chosen:
            pytest.fail(f"{cases[0].originalname} has no case {pattern}", pytrace=False)
        for case in chosen:
            case.add_marker("core")
    return cases


@pytest.hookimpl(wrapper=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> Generator[None]:
    for item in items:
        resolve_tier(item)
        assign_areas(item)
    mark_repeated_parameters(items)
    for item in items:
        if not tier_of(item):
            item.add_marker("extended")
    yield
    assign_groups(items)


def markers_of(node: pytest.Item | pytest.Collector) -> set[str]:
    return {marker.name for marker in node.iter_markers()}


def tier_of(item: pytest.Item) -> str | None:
    return next(iter(markers_of(item) & TIERS), None)


def parameters_of(item: pytest.Item) -> dict[str, object]:
    return item.callspec.params if hasattr(item, "callspec") else {}


def function_of(item: pytest.Item) -> str:
    return item.name.partition("[")[0]


def resolve_tier(item: pytest.Item) -> None:
    """Takes the timed form of a test out of its function's tier, and refuses any other conflict."""
    if parameters_of(item).get("timed"):
        item.own_markers = [marker for marker in item.own_markers if marker.name not in TIERS - {"timing"}]
    markers = markers_of(item)
    if len(markers & TIERS) > 1 or {"core", "serial"} <= markers:
        raise pytest.UsageError(f"{item.nodeid} has conflicting markers: {', '.join(sorted(markers))}")


def assign_areas(item: pytest.Item) -> None:
    if item.get_closest_marker("stable_cluster"):
        item.add_marker("cluster")
    if not markers_of(item.parent) & {*AREAS, "stable_cluster"}:
        item.add_marker("mqtt")


def mark_repeated_parameters(items: list[pytest.Item]) -> None:
    """CI runs one case of each test, and every case with parameters that are new to its file. The rest are variants.

    The last case of a test is preferred, which has the latest MQTT version and the highest QoS.
    """
    cases: dict[tuple[Path, str], list[pytest.Item]] = {}
    for item in items:
        cases.setdefault((item.path, function_of(item)), []).insert(0, item)
    covered: set[tuple[Path, str]] = set()
    # Cases of the core tier run anyway, so they count first.
    for item in sorted(chain(*cases.values()), key=lambda item: tier_of(item) != "core"):
        if tier_of(item) not in (None, "core") or item.get_closest_marker("serial"):
            continue
        parameters = parameters_of(item)
        traits = [function_of(item)]
        traits += [repr(pair) for pair in parameters.items() if pair[0] in DIMENSIONS]
        traits += [repr([pair for pair in parameters.items() if pair[0] not in DIMENSIONS])]
        new = {(item.path, trait) for trait in traits} - covered
        covered |= new
        if not new and not tier_of(item):
            item.add_marker("variant")


def assign_groups(items: list[pytest.Item]) -> None:
    """Deals the cluster tests to one worker per cluster slot, so that no worker waits for a slot.

    They take longest, so they come first. If every worker can have a slot, whichever is free takes the next test.
    Tests that share a module-scoped fixture stay on one worker.
    """
    has_slot_each = int(os.environ.get("PYTEST_XDIST_WORKER_COUNT", "1")) <= CLUSTERS_MAX
    items.sort(key=lambda item: not item.get_closest_marker("cluster"))
    slots: dict[str, int] = {}
    for item in items:
        shares_fixture = any(it[-1].scope == "module" for it in item._fixtureinfo.name2fixturedefs.values())
        if item.get_closest_marker("cluster") and not has_slot_each:
            slot = slots.setdefault(item.path.name if shares_fixture else item.nodeid, len(slots) % CLUSTERS_MAX)
            item.add_marker(pytest.mark.xdist_group(f"cluster-{slot}"))
        elif shares_fixture:
            item.add_marker(pytest.mark.xdist_group(item.path.stem))
