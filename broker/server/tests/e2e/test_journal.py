"""Log lines carry a syslog priority exactly if standard error is the stream that `JOURNAL_STREAM` names."""

import json
import re

import pytest

pytestmark = [pytest.mark.skein, pytest.mark.management]


def name_as_journal(broker, path):
    path.touch()
    broker.environment["JOURNAL_STREAM"] = f"{path.stat().st_dev}:{path.stat().st_ino}"


@pytest.mark.parametrize("log_format", ["text", "json"])
def test_each_record_has_the_priority_of_its_level(idle, log_format):
    name_as_journal(idle, idle.log_path)
    idle.settings |= {"log.format": log_format, "log.file.enable": True, "log.file.path": str(idle.folder / "file.log")}
    idle.environment["EMQX_NODE__NAME"] = "ignored"
    idle.expect_log("emqx_variables_ignored")
    # Standard output has the login link, which is not a log record.
    command = ["sh", "-c", 'exec "$@" >/dev/null', "sh", *idle.command()]
    idle.command = lambda: command
    idle.start().stop()
    records = [(line[:3], line[3:]) for line in idle.log().splitlines()]
    levels = {(prefix, json.loads(it)["level"] if log_format == "json" else it.split()[1]) for prefix, it in records}
    assert levels == {("<6>", "INFO"), ("<4>", "WARN")}
    assert not re.search(r"(?m)^<", (idle.folder / "file.log").read_text())


@pytest.mark.parametrize("is_journal", [True, False])
def test_each_line_of_a_startup_error_has_a_priority_only_in_the_journal(idle, is_journal):
    name_as_journal(idle, idle.log_path if is_journal else idle.folder / "another stream")
    idle.settings["mqtt.misspelt"] = 1
    idle.spawn()
    assert idle.process.wait(60) == 1
    lines = idle.log().splitlines()
    assert len(lines) > 1 and {line.startswith("<3>") for line in lines} == {is_journal}
