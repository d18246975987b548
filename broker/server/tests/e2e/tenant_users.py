"""Two isolated tenants with a user each, and their usage."""

from bridges import call, ok
from broker import until

USERS = "/authentication/password_based:built_in_database/users"


ISOLATED = {
    "mqtt.client_attrs_init": [{"set_as_attr": "tenant", "expression": "nth(1, regex_extract(username, '^([^-]+)-'))"}],
    "tenants.attribute": "tenant",
    "tenants.isolate": True,
    "authentication": [{"backend": "built_in_database"}],
}


def of(tenant):
    return {"user": f"{tenant}-1", "password": b"x"}


def add_users(nodes):
    for tenant in ("acme", "globex"):
        ok(nodes[0], "POST", USERS, {"user_id": f"{tenant}-1", "password": "x"})
    for node in nodes:
        until(lambda node=node: len(ok(node, "GET", USERS)["data"]) == 2, "the users are replicated")


def usage(node, tenant, *fields):
    found = call(node, "GET", f"/tenants/{tenant}")[1].get("usage", {})
    return [found.get(field) for field in fields]
