"""A warning about a rule or a setting reaches `config check`, the start and `config apply` alike."""

import pytest

from bridges import ok
from commands import config

pytestmark = [pytest.mark.skein, pytest.mark.management]

BRIDGE = """
connectors.http.c { url = "http://127.0.0.1:1", enable = false }
actions.http.a { connector = c, enable = false, parameters.path = "/${%s}" }
rule_engine.rules.r { sql = "SELECT payload FROM \\"t\\"", actions = ["http:a"] }
"""
WARNING = "the action `http:a` gets no value for `topic`"


@pytest.mark.parametrize(("field", "warns"), [("topic", True), ("payload", False)])
def test_a_field_that_a_rule_in_the_file_does_not_select(start, field, warns):
    broker = start(text=BRIDGE % field)
    broker.expect_log("rule_warning")
    checked = broker.cli("config", "check", str(broker.config_file()))
    assert checked.returncode == 0
    assert (f"`rule_engine.rules.r`: {WARNING}" in checked.stdout) == warns
    assert (WARNING in broker.log()) == warns


def test_apply_warns_when_only_the_action_changes(broker):
    broker.expect_log("rule_warning")
    assert WARNING not in config(broker, "apply", BRIDGE % "payload")
    assert WARNING in config(broker, "apply", BRIDGE % "topic")
    assert WARNING in ok(broker, "GET", "/rules/r")["warnings"][0]


def test_config_check_names_a_listener_that_is_open_without_authentication(idle):
    idle.text = 'listeners.tcp.open { bind = "0.0.0.0:0", enable_authn = false }'
    checked = idle.cli("config", "check", str(idle.config_file()))
    assert "`listeners.tcp.open` is open to the network without authentication" in checked.stdout, checked


def test_a_short_secret_is_named_by_apply_and_by_the_check(broker):
    broker.expect_log("jwt_secret_short")
    warning = "`authentication[0].allow_short_secret`: whoever has one token"
    text = "authentication = [{ mechanism = jwt, secret = short, allow_short_secret = true }]"
    assert warning in config(broker, "apply", text)
    assert warning in broker.cli("config", "check", str(broker.config_file())).stdout
