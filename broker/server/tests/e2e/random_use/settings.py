"""Random settings. None is an address, a URL or a file: `deployment` sets those, to what the test owns."""

from .pools import LISTENERS, Pools

BOOLEANS = (True, False)
DURABILITIES = ("memory", "relaxed", "strict")
MOUNT_POINTS = ("", "m/", "${username}/", "${clientid}/", "$queue/", "$share/q/", "$delayed/1/", "$SYS/")
STRATEGIES = ("hash_clientid", "hash_topic", "least_inflight", "local", "random", "round_robin", "sticky")

# The keys of `mqtt`. A zone can override some of them.
MQTT = {
    "await_rel_timeout": ("1s",),
    "exclusive_subscription": BOOLEANS,
    "ignore_loop_deliver": BOOLEANS,
    "max_awaiting_rel": (1, 8),
    "max_inflight": (1, 4),
    "max_mqueue_bytes": ("1KB", "64KB"),
    "max_mqueue_len": (1, 20),
    "max_packet_size": ("1KB", "16MB"),
    "max_qos_allowed": (0, 1, 2),
    "max_receive": (1, 50),
    "max_session_expiry_interval": ("0s", "2s", "1h"),
    "max_subscriptions": (2, 30),
    "max_topic_levels": (2, 5),
    "message_expiry_interval": ("1s",),
    "mqueue_overflow": ("drop_newest", "drop_oldest", "refuse", "refuse_publisher"),
    "mqueue_store_qos0": BOOLEANS,
    "overlapping_subscriptions": ("each", "one"),
    "retain_available": BOOLEANS,
    "retry_interval": ("1s",),
    "session_expiry_interval": ("0s", "1s", "infinity"),
    "shared_subscription": BOOLEANS,
    "slow_consumer_timeout": ("100ms",),
    "subscribe_wait": ("cluster", "node"),
    "upgrade_qos": BOOLEANS,
    "validate_payload_format": BOOLEANS,
    "wildcard_subscription": BOOLEANS,
}
LISTENER = {
    "delivery_messages_rate": ("200/s",),
    "durability": DURABILITIES,
    "messages_rate": ("100/s",),
    "mountpoint": MOUNT_POINTS,
    "zone": ("", "z"),
}
OTHERS = {
    "authorization.deny_action": ("disconnect", "ignore"),
    "authorization.filter_subscriptions": ("all", "exceptions", "never"),
    "broker.shared_subscription_strategy": STRATEGIES,
    "delayed.enable": BOOLEANS,
    "delayed.max_delayed_messages": (2,),
    "retainer.enable": BOOLEANS,
    "retainer.max_retained_messages": (2,),
    "retainer.msg_clear_interval": ("1s",),
    "retainer.msg_expiry_interval": ("1s",),
    "retainer.sparkplug_aware": BOOLEANS,
    "rule_engine.ignore_sys_message": BOOLEANS,
    "slow_subs.enable": BOOLEANS,
    "store.durability": DURABILITIES,
    "sys_topics.sys_event_messages.client_subscribed": BOOLEANS,
    "sys_topics.sys_heartbeat_interval": ("1s",),
}


def live(pools: Pools):
    """One key that applies without a restart, and a value for it."""
    rewrite = {"source_topic": pools.pick("t/#", "u/#"), "re": "^(.+)$"}
    topics = {
        "auto_subscribe.topics": [[{"topic": each, "qos": pools.randrange(3)} for each in pools.filters()]],
        "rewrite": [[rewrite | {"dest_topic": each}] for each in (pools.topic(), pools.filter(), "m/$1")],
    }
    section, keys = pools.pick(
        ("mqtt.", MQTT),
        ("zones.z.mqtt.", MQTT),
        (f"listeners.tcp.{pools.choice(LISTENERS)}.", LISTENER),
        ("", OTHERS),
        ("", topics),
    )
    key = pools.choice(list(keys))
    return section + key, pools.choice(keys[key])


def initial(pools: Pools):
    """The settings that need a restart, and are the same on all nodes."""
    isolate = pools.chance(0.7)
    keys = {
        "authorization.include_mountpoint": BOOLEANS,
        "mqtt.mqueue_priorities": ({"t/a": 9},),
        "store.max_waiting_bytes": ("1MB",),
        "tenants.max_subscriptions": (100,),
    }
    quotas = {"tenants.max_sessions": (4,), "tenants.max_waiting_bytes": ("64KB",)} if isolate else {}
    return {"tenants.isolate": isolate} | pools.some(0.2, **keys, **quotas)
