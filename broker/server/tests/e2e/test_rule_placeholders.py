"""Placeholders of actions that their rule never selects."""

import pytest

from bridges import action, call, connector, ok, republish, rule
from broker import HOST, free_port
from test_api import run

pytestmark = [pytest.mark.skein, pytest.mark.integration]

SQL = 'SELECT clientid, payload.t AS t, payload.note AS note FROM "s/#"'


def test_an_unselected_field_is_named_and_the_row_is_shown(broker):
    connector(broker, "pgsql", {"server": f"{HOST}:{free_port()}", "database": "d", "username": "u", "enable": False})
    action(broker, "pgsql", {"sql": "INSERT INTO r VALUES (${t}, '${note}', ${timestamp}, ${celsius})"}, enable=False)
    warning = "the action `pgsql:a` gets no value for `celsius`, `timestamp`, which the rule does not select"
    assert warning in run(broker, "rule-engine", "add", "r", SQL, "--action", "pgsql:a")
    assert warning in run(broker, "rule-engine", "show", "r")
    sample = ["--topic", "s/1", "--payload", """{"t": 21.5, "note": "it's"}"""]
    shown = run(broker, "rule-engine", "test", SQL, *sample, "--action", "pgsql:a")
    assert "INSERT INTO r VALUES (21.5, 'it''s', NULL, NULL)" in shown and warning in shown

    ok(broker, "PUT", "/actions/pgsql:a", {"connector": "c", "enable": False, "parameters": {"sql": "SELECT ${t}"}})
    assert ok(broker, "GET", "/rules/r")["warnings"] == []
    test = {"sql": SQL, "context": {"event_type": "message_publish", "topic": "s/1"}, "actions": ["pgsql:b"]}
    assert call(broker, "POST", "/rule_test/actions", test)[1]["message"] == "there is no action `pgsql:b`"


def test_only_fields_that_can_never_have_a_value_are_named(broker):
    optional = {"retain": "${retain}", "mqtt_properties": {"Content-Type": "${none}"}}
    assert rule(broker, SQL, republish("a/${.clientid}", payload="${.} ${$} ${t.x}", **optional))["warnings"] == []
    (warning,) = rule(broker, 'SELECT * FROM "t"', republish("a/${topic}/${site}"), name="all")["warnings"]
    assert "for `site`, which" in warning
