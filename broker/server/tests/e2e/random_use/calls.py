"""What an operator does through the API. No call holds an address or a URL."""

from dataclasses import dataclass
from urllib.parse import quote

from . import settings
from .pools import CLIENTS, FILTERS, MOUNTS, NAMES, STARTS, UNUSUAL_CLIENTS, USERS, Pools
from .settings import BOOLEANS

WRONG_VALUES = (None, "", -1, 2**64, "infinity", [], {})
LISTS = (
    "alarms clients drops metrics mqtt/delayed/messages mqtt/retainer/tree queues stats streams subscriptions topics"
)
EVENTS = ("client_connected", "client_disconnected", "session_subscribed", "message_acked", "message_dropped")
KEYS = ("message.from", "message.topic", "message.headers.properties.User-Property.key")


@dataclass
class Call:
    node: int
    method: str
    path: str
    body: object = None


def escape(text):
    return quote(text[:1000], safe="")


class Operator:
    """Each subject's method returns some requests, of which `step` picks one."""

    def __init__(self, pools: Pools, nodes):
        self.pools, self.nodes = pools, nodes
        self.changed = []

    def step(self):
        pools = self.pools
        subjects = {self.streams: 6, self.sessions: 4, self.configuration: 3, self.messages: 2, self.rules: 3}
        subject = pools.weighted(subjects | {self.access: 1, self.inspection: 2})
        call = Call(pools.randrange(self.nodes), *pools.choice(subject()))
        if isinstance(call.body, dict) and call.body and pools.chance(0.05):
            call.body[pools.choice(list(call.body))] = pools.choice(WRONG_VALUES)
        return call

    def client(self):
        pool = UNUSUAL_CLIENTS if self.pools.chance(0.05) else CLIENTS
        return self.pools.pick("", "tenant:acme:") + self.pools.choice(pool)

    def topic(self):
        return self.pools.pick("", *MOUNTS) + self.pools.topic()

    def filter(self):
        pools = self.pools
        return pools.pick("#", "#", pools.choice(MOUNTS) + pools.choice(FILTERS), "tenants/+/t/#", pools.filter())

    def streams(self):
        pools = self.pools
        name = pools.choice(NAMES)
        kind = pools.pick("stream", "queue") if pools.chance(0.2) else "stream" if name == "s" else "queue"
        limits = {"max_shard_message_count": 5}, {"max_shard_message_bytes": "4KB"}
        fields = pools.some(0.3, data_retention_period=("1s", "infinity"), limits=limits)
        if kind == "queue":
            fields |= pools.some(
                0.4,
                ack_timeout=("1s",),
                is_ordered=BOOLEANS,
                max_deliveries=(1, 2),
                overflow=("drop_oldest", "drop_oldest", "refuse_publisher"),
                prefetch=(1, 256),
                retry_delay=("100ms",),
            ) | pools.some(0.15, dead_letter_topic=(self.topic(),), dead_letter_ttl=("1s",))
        immutable = pools.some(0.4, is_lastvalue=BOOLEANS, key_expression=KEYS)
        return [
            *[("POST", f"/{kind}s", {"name": name, "topic_filter": self.filter()} | immutable | fields)] * 4,
            ("PUT", f"/{kind}/{name}", fields),
            ("DELETE", f"/{kind}/{name}"),
            ("DELETE", f"/{kind}/{name}/messages"),
            ("GET", f"/{kind}/{name}/messages?start={pools.choice(STARTS)}"),
            (pools.pick("GET", "DELETE"), f"/queue/{name}/dead_letters"),
            ("POST", f"/queue/{name}/dead_letters/replay"),
        ]

    def sessions(self):
        pools, path = self.pools, f"/clients/{escape(self.client())}"
        options = pools.some(0.4, qos=(1, 2), nl=(0, 1), rh=(1, 2))
        return [
            pools.pick(("DELETE", path), ("POST", "/clients/kickout/bulk", [self.client(), self.client()])),
            ("GET", path + pools.pick("", "/subscriptions", "/mqueue_messages", "/inflight_messages")),
            ("GET", f"{path}/why?topic={escape(self.topic())}"),
            ("POST", f"{path}/subscribe", {"topic": pools.filter()} | options),
            ("POST", f"{path}/subscribe/bulk", [{"topic": each} | options for each in pools.filters()]),
            ("POST", f"{path}/unsubscribe/bulk", [{"topic": each} for each in pools.filters()]),
        ]

    def configuration(self):
        if self.pools.chance(0.15):
            return [
                ("POST", "/config/rollback", {"version": self.pools.randrange(30)}),
                ("PUT", "/config/reload"),
                ("POST", "/listeners/tcp:mounted/restart"),
            ]
        # If limits only accumulated, the broker would soon refuse almost everything.
        if len(self.changed) > self.pools.randrange(12):
            return [("PUT", "/configs", {self.changed.pop(0): None})]
        key, value = settings.live(self.pools)
        self.changed.append(key)
        return [("PUT", "/configs", {key: value})]

    def messages(self):
        message = {"topic": self.topic(), "payload": self.pools.pick("", "1")}
        message |= self.pools.some(0.6, qos=(1, 2), retain=BOOLEANS)
        return [
            ("POST", "/publish", message),
            ("POST", "/publish/bulk", [message | {"topic": self.topic()} for _ in range(10)]),
            (self.pools.pick("GET", "DELETE"), f"/mqtt/retainer/message/{escape(self.topic())}"),
            (self.pools.pick("GET", "DELETE"), f"/mqtt/retainer/messages?topic={escape(self.filter())}"),
        ]

    def rules(self):
        pools = self.pools
        source = pools.pick(self.filter(), self.filter(), f"$events/{pools.choice(EVENTS)}")
        republish = {"function": "republish", "args": {"topic": self.topic(), "qos": pools.randrange(3)}}
        rule = {"sql": f'SELECT * FROM "{source}"', "actions": [pools.pick(republish, "http:a")]}
        # The deployment's HTTP server responds with the status in the path.
        action = {"connector": "c", "parameters": {"path": pools.pick("/200", "/400", "/503")}}
        return [
            *[("POST", "/rules", rule | {"id": "r"}), ("POST", "/actions", action | {"type": "http", "name": "a"})] * 2,
            ("PUT", "/rules/r", rule),
            ("PUT", "/actions/http:a", action),
            ("DELETE", pools.pick("/rules/r", "/actions/http:a")),
            ("PUT", f"/actions/http:a/enable/{pools.pick('true', 'false')}"),
            ("POST", "/actions/http:a/dead_letters/replay"),
            ("POST", "/rules/r/replay", {"stream": pools.choice(NAMES)}),
        ]

    def access(self):
        pools, rules = self.pools, "/authorization/sources/built_in_database/rules"
        user = pools.choice(USERS)
        rule = {"permission": "deny", "action": pools.pick("all", "publish", "subscribe"), "topic": self.filter()}
        return [
            ("PUT", f"{rules}/users/{user}", {"username": user, "rules": [rule]}),
            ("DELETE", f"{rules}/users/{user}"),
            ("POST", "/banned", {"as": "clientid", "who": self.client()}),
            *[("DELETE", "/banned")] * 2,
        ]

    def inspection(self):
        return [
            *[("GET", f"/{each}") for each in LISTS.split()],
            ("POST", "/trace", {"name": "trace", "type": "topic", "topic": self.filter()}),
            ("DELETE", "/trace"),
            ("POST", "/mqtt/topic_metrics", {"topic": self.topic()}),
            ("POST", "/data/export"),
        ]
