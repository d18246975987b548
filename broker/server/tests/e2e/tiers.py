"""A pytest plugin that marks tests as `slow` (run by `scripts/test --all` only) or `serial`."""

import pytest

# Prefixes of `file::test`.
SLOW = (
    "test_containers.py::test_a_rolling_update_with_the_chart_keeps_sessions[2-",
    "test_package.py",
    "test_plugin_examples.py",
    "test_replication_import.py::test_an_interrupted_upgrade",
    "test_replication_import.py::test_the_copies_return",
    "test_replication_import.py::test_the_directories_of_a_released_cluster_open_whole[defaults]",
    "test_replication_import.py::test_two_recovered_sides",
    "test_schema.py",
)

# These bind a fixed port, or depend on how fast the broker runs: no other test runs beside them.
SERIAL = (
    "test_disk.py::test_a_slow_disk",
    "test_limits.py::test_messages_rate_holds_back",
    "test_listeners.py::test_the_rate_of_connections_is_kept",
    "test_managed.py::test_nobody_waits_for_passwords_that_are_hashed",
    "test_overload.py",
    "test_process.py::test_runs_without_any_configuration",
)


def pytest_configure(config: pytest.Config) -> None:
    config.addinivalue_line("markers", "slow: left out unless scripts/test is given --all")
    config.addinivalue_line("markers", "serial: not run in parallel with other tests")


@pytest.hookimpl(tryfirst=True)
def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        name = f"{item.path.name}::{item.name}"
        if name.startswith(SLOW):
            item.add_marker(pytest.mark.slow)
        if name.startswith(SERIAL):
            item.add_marker(pytest.mark.serial)
