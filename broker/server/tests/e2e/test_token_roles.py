"""Roles from tokens, with the recipes of the guide, and the causes of refused tokens."""

import json
import re
from pathlib import Path

import pytest

import replicated
from backends import Http
from bridges import ok
from broker import until
from replicated import PERSISTENT
from test_access import NOT_AUTHORIZED, token
from test_published_keys import BAD_USER_NAME_OR_PASSWORD, Issuer

pytestmark = [pytest.mark.skein, pytest.mark.access]
PAGE = (Path(__file__).parents[3] / "docs/guide/token-roles.md").read_text()
SECRET = "s" * 32
JWT = {"mechanism": "jwt", "secret": SECRET, "verify_claims": {"aud": "mqtt"}}
ROLE = {"set_as_attr": "role", "expression": "jwt_values(password, 'roles')"}
ROLES = {"authentication": [JWT], "mqtt.client_attrs_init": [ROLE]}
PROVIDERS = {
    "Keycloak": lambda roles: {
        "iss": "https://id.example.org/realms/plant",
        "aud": ["account", "mqtt"],
        "realm_access": {"roles": roles},
    },
    "Microsoft Entra ID": lambda roles: {
        "iss": "https://login.microsoftonline.com/TENANT_ID/v2.0",
        "aud": "APPLICATION_ID",
        "roles": roles,
    },
    "Amazon Cognito": lambda roles: {
        "iss": "https://cognito-idp.REGION.amazonaws.com/POOL_ID",
        "client_id": "APP_CLIENT_ID",
        "token_use": "access",
        "cognito:groups": roles,
    },
    "Auth0": lambda roles: {
        "iss": "https://TENANT.auth0.com/",
        "aud": ["https://mqtt.example.org", "https://TENANT.auth0.com/userinfo"],
        "https://example.org/roles": roles,
    },
}


def example(heading):
    return PAGE.split(f"## {heading}\n")[1].split("```hocon\n")[1].split("```")[0]


def login(roles, **claims):
    return {"user": "u", "password": token(SECRET.encode(), aud="mqtt", roles=roles, **claims)}


def granted(client, *filters):
    return [it for it in filters if client.subscribe(it).code != NOT_AUTHORIZED]


def assert_refused(broker, name, cause, **credentials):
    broker.dial().connect(name, code=BAD_USER_NAME_OR_PASSWORD, **credentials)
    until(lambda: cause in broker.cli("why", name, "--config", str(broker.config_file())).stdout, cause)


@pytest.fixture
def issuer():
    issuer = Issuer()
    issuer.change("known")
    keys = issuer.published()
    server = Http(lambda _: keys)
    issuer.url = server.url("/keys")
    yield issuer
    server.stop()


@pytest.mark.parametrize("provider", PROVIDERS)
def test_the_recipe_of_each_provider(issuer, start, provider):
    recipe, count = re.subn('endpoint = ".*"', f'endpoint = "{issuer.url}"', example(provider))
    assert count == 1
    broker, claims = start(text=example("ACL rules") + recipe), PROVIDERS[provider]
    for roles, expected in [
        (["a", "operator"], ["plant/#", "teams/a/#"]),
        (["a"], ["teams/a/#"]),
        (["a", "operator", "suspended"], []),
        (["+", "#", "b/c", "a"], ["teams/a/#"]),
        (["a,operator", "a operator", 'a","operator'], []),
        ([], []),
    ]:
        client = broker.client(user="u", password=issuer.token(**claims(roles)))
        assert granted(client, "plant/#", "teams/a/#", "teams/+/#", "teams/#", "teams/b/c/d") == expected, roles
    foreign = issuer.token(**claims(["operator"]) | {"iss": "other"})
    broker.dial().connect(code=BAD_USER_NAME_OR_PASSWORD, user="u", password=foreign)


def test_deny_rules_and_bans_see_every_member(start, tmp_path):
    (tmp_path / "bans").write_text("attribute role stolen\n")
    rules = {"type": "file", "rules": "deny all publish t/${client_attrs.role}\nallow all"}
    both = [ROLE, ROLE | {"expression": "jwt_values(password, 'apps.a.b.roles')"}]
    broker = start(
        ROLES
        | {"authorization.sources": [rules], "mqtt.client_attrs_init": both, "banned.file": str(tmp_path / "bans")}
    )
    for credentials, expected in [
        (login(["a", None, "", 7, "b"]), "c"),
        (login("a", apps={"a.b": {"roles": ["c"]}}), "b"),
        (login(["b"], client_attrs={"role": "a"}), "c"),
        (login([*range(255), "c"]), "ab"),
        (login(["a", "x/y"]), ""),
        (login([]), ""),
    ]:
        client = broker.client(**credentials)
        assert "".join(it for it in "abc" if client.publish(f"t/{it}", qos=1).code != NOT_AUTHORIZED) == expected
    broker.dial().connect(code=0x8A, **login(["a", "stolen"]))
    broker.client("shown", **login(['"\\', "a"]))
    assert json.loads(ok(broker, "GET", "/clients/shown")["client_attrs"]["role"]) == ['"\\', "a"]


def test_a_list_that_cannot_be_read_completely_refuses_the_token(start):
    more = [ROLE | {"expression": f"jwt_values(password, '{path}')"} for path in ("a.b", "groups")]
    jwt = JWT | {"claims_contain": {"roles": "a"}}
    broker = start({"authentication": [jwt], "mqtt.client_attrs_init": [ROLE, *more]})
    cases = [
        (login(["b"]), "`claims_contain`"),
        (login(["a", *range(256)]), "exceed a limit"),
        (login(["a", "b\x1foperator"]), "exceed a limit"),
        (login(["a", {"name": "b"}]), "neither a value nor a list"),
        (login("a", a={"b": "x"}, **{"a.b": "y"}), "several claims"),
        (login("a", _claim_names={"groups": "src1"}), "overage"),
        (login("a", is_superuser="true"), "`is_superuser` is invalid"),
    ]
    for number, (credentials, cause) in enumerate(cases):
        assert_refused(broker, f"c{number}", cause, **credentials)
    broker.client(**login(["b", "a"], is_superuser=0))


@pytest.mark.parametrize(
    "settings, code",
    [
        ({"tenants.attribute": "role", "tenants.isolate": True}, BAD_USER_NAME_OR_PASSWORD),
        ({"auto_subscribe.topics": [{"topic": "t/${client_attrs.role}"}]}, NOT_AUTHORIZED),
    ],
)
def test_a_namespace_needs_one_plain_member(start, settings, code):
    broker = start(ROLES | settings)
    broker.client("c", **login(["a"]))
    for roles in (["a", "b"], ["a/b"], ["#"]):
        broker.dial().connect("d", code=code, **login(roles, is_superuser=True))


def test_a_backend_is_not_asked_with_part_of_a_list(start, request):
    server = Http(lambda _: {"result": "allow"})
    request.addfinalizer(server.stop)
    source = {"type": "http", "http": {"url": server.url(), "body": {"role": "${client_attrs.role}"}}}
    broker = start(ROLES | {"authorization.sources": [source], "authorization.no_match": "allow"})
    assert [granted(broker.client(**login(roles)), "t") for roles in (["a"], ["a", "b"])] == [["t"], []]
    assert [fields for _, _, fields in server.asked] == [{"role": "a"}]


def test_jwt_value_and_verify_claims_do_not_search_lists(start):
    jwt = JWT | {"verify_claims": {"aud": "mqtt", "sub": "${username}"}}
    single = ROLE | {"expression": "jwt_value(password, 'roles')"}
    broker = start({"authentication": [jwt], "mqtt.client_attrs_init": [single]}, text=example("ACL rules"))
    assert granted(broker.client(**login("operator", sub="u")), "plant/#")
    assert not granted(broker.client(**login(["operator"], sub="u")), "plant/#")
    broker.dial().connect(code=BAD_USER_NAME_OR_PASSWORD, **login("operator", sub=["u"]))


def test_no_expression_can_use_a_list(idle):
    derived = {"set_as_attr": "other", "expression": "lower(client_attrs.role)"}
    nested = ROLE | {"expression": f"lower({ROLE['expression']})"}
    for attributes in ([ROLE, derived], [derived, ROLE], [nested]):
        idle.settings["mqtt.client_attrs_init"] = attributes
        checked = idle.cli("config", "check", str(idle.config_file()))
        assert checked.returncode != 0 and "`jwt_values`" in checked.stdout + checked.stderr


def test_why_names_the_key_or_the_signature(issuer, start):
    broker = start({"authentication": [{"mechanism": "jwt", "endpoint": issuer.url, "verify_claims": {"aud": "mqtt"}}]})
    for name, key, cause in [
        ("a", "other", "key ID `other`"),
        ("b", "\x1b[2J", "key ID `...`"),
        ("c", "known", "signature (`ES256`)"),
    ]:
        issuer.change(key)
        assert_refused(broker, name, cause, user="u", password=issuer.token(aud="mqtt"))
    assert_refused(broker, "d", "no well-formed JWT", user="u", password=b"opaque")


def test_a_short_secret_needs_its_setting(start, idle):
    short = JWT | {"secret": "short"}
    (idle.folder / "empty").write_text("\n")
    empty = {"mechanism": "jwt", "secret_file": "empty", "allow_short_secret": True}
    for jwt, cause in [(short, "allow_short_secret"), (empty, "is empty")]:
        idle.settings["authentication"] = [jwt]
        checked = idle.cli("config", "check", str(idle.config_file()))
        assert checked.returncode != 0 and cause in checked.stdout + checked.stderr
    broker = start({"authentication": [short | {"allow_short_secret": True}]})
    broker.expect_log("jwt_secret_short")
    until(lambda: "jwt_secret_short" in broker.log(), "the warning")
    broker.client(user="u", password=token(b"short", aud="mqtt"))


def test_a_stored_session_keeps_what_its_new_token_allows(start):
    broker = start(ROLES | {"node.shards": 2}, text=example("ACL rules"))
    reader = broker.client("reader", **login(["a", "b", "operator"]), **PERSISTENT)
    assert max(reader.subscribe(("plant/#", 1), ("teams/b/#", 1)).codes) == 1
    broker.kill()
    broker.start()
    writer = broker.client(**login([], is_superuser=True))
    writer.publish("plant/x", b"revoked", 1)
    writer.publish("teams/b/x", b"kept", 1)
    reader = broker.client("reader", **login(["a", "b"]), **PERSISTENT)
    assert reader.payloads(1) == [b"kept"]
    reader.quiet()


@pytest.mark.variant
@pytest.mark.stable_cluster
def test_roles_hold_through_every_node(start, tmp_path, idle):
    nodes = replicated.form(start, tmp_path, idle, ROLES, text=example("ACL rules"))
    credentials = login(["a", "operator"])
    replicated.store_session(nodes[0], "reader", ("plant/#", 1), **credentials)
    for node in nodes:
        client = replicated.connect(node, "reader", **credentials)
        assert client.resumed and granted(client, "teams/a/#", "teams/b/#") == ["teams/a/#"]
        client.publish("plant/x", b"kept")
        assert client.payloads(1) == [b"kept"]
        client.disconnect()
