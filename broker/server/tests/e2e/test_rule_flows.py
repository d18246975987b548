"""The rules of a flow change together."""

import pytest

from bridges import call

pytestmark = [pytest.mark.skein, pytest.mark.integration]


def rule(name, sql='SELECT * FROM "t"', **fields):
    return {"id": name, "sql": sql} | fields


def test_a_flow_is_replaced_as_a_whole_or_not_at_all(broker):
    broker.expect_log("config_refused.*rule_engine.rules.c")
    assert call(broker, "POST", "/rules", rule("other"))[0] == 200
    status, saved = call(broker, "PUT", "/flows/f", [rule("a"), rule("b", enable=False)])
    assert status == 200
    for refused, named in [
        (rule("c", "SELECT no_such(1) FROM t"), "rule_engine.rules.c"),
        (rule("c", actions=[{"function": "console"}, "http:missing"]), "rule_engine.rules.c"),
        (rule("other"), "`other` exists already"),
        (rule("a"), "`id`"),
    ]:
        status, error = call(broker, "PUT", "/flows/f", [rule("a", 'SELECT 1 AS a FROM "u"'), refused])
        assert status == 400 and named in error["message"], error
        assert call(broker, "GET", "/flows/f")[1] == saved
    [kept] = call(broker, "PUT", "/flows/f", [rule("b")])[1]
    assert (kept["id"], kept["enable"]) == ("b", False)
    assert [it["id"] for it in call(broker, "GET", "/rules")[1]["data"]] == ["b", "other"]


def test_the_versions_of_a_flow_outlive_its_first_rule(broker):
    first = rule("a", metadata={"flow": {"versions": "[1]"}})
    assert call(broker, "PUT", "/flows/f", [first, rule("b", metadata={"flow": {"route": 1}})])[0] == 200
    assert call(broker, "DELETE", "/rules/a")[0] == 200
    assert call(broker, "GET", "/rules/b")[1]["metadata"]["flow"] == {"id": "f", "route": 1, "versions": "[1]"}


def test_the_statement_of_a_filter_before_a_transform_reads_the_input(broker):
    sql = 'FOREACH [1] DO payload.t * 10 AS payload.t FROM "t" WHERE payload.t < 5'
    context = {"event_type": "message_publish", "topic": "t", "payload": '{"t": 3}'}
    assert call(broker, "POST", "/rule_test", {"sql": sql, "context": context}) == (200, [{"payload": {"t": 30}}])
