"""The demo and the Grafana panels on a cluster."""

import re

import pytest

from bridges import ok
from replicated import form
from test_demo import assert_no_demo
from test_monitoring import SHIPPED

pytestmark = [pytest.mark.skein, pytest.mark.stable_cluster]


@pytest.mark.variant
def test_any_node_removes_the_demo_and_has_the_metrics_for_grafana(start, tmp_path, idle):
    first, second = form(start, tmp_path, idle, shards=(1, 1))
    assert ok(first, "POST", "/demo") == {"installed": True, "clients": 13}
    wanted = set(re.findall(r"skein_cluster_\w+", (SHIPPED / "grafana-dashboard.json").read_text()))
    assert wanted and wanted <= second.metrics().keys()
    ok(second, "DELETE", "/demo")
    assert_no_demo(first)
