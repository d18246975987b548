"""Attributes of clients: who is asked about them, and what the clients of a tenant share."""

import pytest

import wire
from broker import until

pytestmark = [pytest.mark.skein, pytest.mark.access]
BAD_USER_NAME_OR_PASSWORD, QUOTA_EXCEEDED, CONNECTION_RATE_EXCEEDED = 0x86, 0x97, 0x9F
SITE = [{"set_as_attr": "site", "expression": "user_property.site"}]


def test_an_attribute_sends_a_client_to_those_who_know_it(start, tmp_path):
    (tmp_path / "north").write_text("alice:$plain$n\n")
    (tmp_path / "others").write_text("alice:$plain$o\n")
    north = {"file": str(tmp_path / "north"), "precondition": "client_attrs.site == 'north'"}
    broker = start({"mqtt.client_attrs_init": SITE, "authentication": [north, {"file": str(tmp_path / "others")}]})
    for site, right, wrong in (("north", b"n", b"o"), ("south", b"o", b"n")):
        props = {"user": [("site", site)]}
        broker.client(site, user="alice", password=right, props=props)
        broker.dial().connect(site, code=BAD_USER_NAME_OR_PASSWORD, user="alice", password=wrong, props=props)


def test_an_attribute_that_nobody_makes_is_told_at_the_start(idle, tmp_path):
    (tmp_path / "users").write_text("alice:$plain$x\n")
    idle.settings["authentication"] = [{"file": str(tmp_path / "users"), "precondition": "client_attrs.site == 'north'"}]
    idle.spawn()
    assert idle.process.wait(20) == 1
    assert "`authentication[0].precondition`: `client_attrs.site` is not defined in `mqtt.client_attrs_init`" in idle.log()
    idle.process = None


def test_clients_of_a_tenant_share_subscriptions_and_the_rate_at_which_they_come(start):
    limits = {"tenants.attribute": "site", "tenants.isolate": False, "tenants.max_subscriptions": 2, "tenants.max_conn_rate": "3/1h"}
    broker = start({"node.shards": 2, "mqtt.client_attrs_init": SITE} | limits)

    def of(site):
        return {"props": {"user": [("site", site)]}}

    one, other = broker.client("a", **of("acme")), broker.client("b", **of("acme"))
    assert list(one.subscribe(("x", 0)).codes) == [0]
    assert list(other.subscribe(("x", 0), ("y", 0), ("x", 0)).codes) == [0, QUOTA_EXCEEDED, 0]
    one.close()
    until(lambda: list(other.subscribe(("y", 0)).codes) == [0], "its place is free")
    broker.client("c", **of("acme"))
    broker.dial().connect("d", code=CONNECTION_RATE_EXCEEDED, **of("acme"))
    broker.client("d", **of("globex"))
    broker.client("e", wire.V311)
