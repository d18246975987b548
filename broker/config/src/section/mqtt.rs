//! `mqtt`: the protocol's limits and defaults.

use crate::field::section;
use crate::value::{
    Auto, ByteCount, DefaultPriority, Interval, Limit, Overlapping, Priorities, QueueOverflow,
    ServerKeepAlive, SubscribeWait,
};

section! {
    /// Protocol limits and defaults, for all listeners.
    pub struct MqttConfig {
        /// Maximum size of a packet from a client. A larger one gets 0x95, Packet too large.
        max_packet_size: ByteCount = "1MB"; in "1KB..268435455B",
        /// Maximum length of a client ID, in bytes. A longer one gets 0x85, Client Identifier not valid.
        max_clientid_len: u16 = "65535"; in "23..65535",
        /// Maximum number of levels in a topic name or filter.
        max_topic_levels: u16 = "128"; in "1..128",
        /// Maximum length of a topic name or filter, in bytes.
        max_topic_length: u16 = "65535"; in "1..65535",
        /// Maximum QoS. A publish above it gets 0x9B, QoS not supported.
        max_qos_allowed: u8 = "2"; in "0..2",
        /// Topic Alias Maximum for packets from a client; 0 disables aliases. A higher alias gets 0x94, Topic Alias invalid.
        max_topic_alias: u16 = "65535"; in "0..65535",
        /// Maximum number of topic aliases that the broker uses towards a client that allows them. Each costs memory per connection; the
        /// least recently used is reassigned.
        max_topic_alias_out: u16 = "64"; in "0..65535",
        /// Accept retained messages. If `false`, they get 0x9A, Retain not supported.
        retain_available: bool = "true",
        /// Accept wildcard subscriptions. If `false`, they get 0xA2, Wildcard Subscriptions not supported.
        wildcard_subscription: bool = "true",
        /// Accept shared subscriptions (`$share/`). If `false`, they get 0x9E, Shared Subscriptions not supported.
        shared_subscription: bool = "true",
        /// Accept exclusive subscriptions (`$exclusive/`). If `false`, they get 0x8F, Topic Filter invalid.
        exclusive_subscription: bool = "false",
        /// Maximum number of subscriptions per client. Further ones get 0x97, Quota exceeded.
        max_subscriptions: Limit<u32> = "infinity"; in "1..infinity",
        /// Maximum number of wildcard and shared subscriptions per client. Further ones get 0x97, Quota exceeded. All of them can match
        /// one topic, so this bounds the work that one client adds to a publish. A resumed session keeps its subscriptions.
        max_wildcard_subscriptions: Limit<u32> = "10000"; in "1..infinity",
        /// In-flight window: the maximum number of unacknowledged QoS 1 and 2 messages to one client, even if its Receive Maximum is
        /// higher. The window is also full when it holds 16MB. For a client that names no Receive Maximum it starts at 32, and follows
        /// the pace of acknowledgements up to this limit.
        max_inflight: u16 = "1024"; in "1..65535",
        /// The broker's Receive Maximum: the maximum number of unacknowledged QoS 1 and 2 messages from one client. Exceeding it gets 0x93,
        /// Receive Maximum exceeded.
        max_receive: u16 = "1024"; in "1..65535",
        /// Maximum number of QoS 2 messages from one MQTT 5.0 client that await PUBREL. Further ones get 0x97, Quota exceeded. A 3.1 or
        /// 3.1.1 client may use all 65,535 packet identifiers.
        max_awaiting_rel: Limit<u32> = "1024"; in "1..infinity",
        /// Timeout for an awaited PUBREL. It restarts when the client reconnects.
        await_rel_timeout: Interval = "300s"; in "1s..30d",
        /// Maximum number of messages in one session's queue. Beyond that, `mqueue_overflow` applies.
        max_mqueue_len: Limit<u32> = "infinity"; in "1..infinity",
        /// Maximum bytes in one session's queue. Beyond that, `mqueue_overflow` applies. `auto`: only `store.max_waiting_bytes` limits
        /// a persistent session on disk. A session in memory holds up to 1GB, and QoS 0 messages in memory up to 16MB.
        max_mqueue_bytes: Auto<Limit<ByteCount>> = "auto"; in "1KB..infinity",
        /// What happens to a message for a session whose queue is full. `auto`: `drop_oldest`, except that a session in
        /// memory pauses its publishers at 16MB and is then disconnected as a slow consumer, unless `max_mqueue_bytes` is set.
        mqueue_overflow: Auto<QueueOverflow> = "auto",
        /// How long a slow consumer may pause its publishers at a time before it is disconnected with 0x97, Quota exceeded.
        slow_consumer_timeout: Interval = "5s"; in "100ms..1h",
        /// Queue QoS 0 messages for offline clients.
        mqueue_store_qos0: bool = "true",
        /// Queue priorities by topic. Messages with a higher number are delivered first.
        mqueue_priorities: Priorities = "disabled",
        /// Queue priority of topics that are not in `mqueue_priorities`.
        mqueue_default_priority: DefaultPriority = "lowest",
        /// Keep-alive timeout, as a multiple of the client's Keep Alive. The MQTT standard specifies 1.5.
        keepalive_multiplier: f64 = "1.5"; in "1.0..10.0",
        /// Server Keep Alive, which overrides the Keep Alive of MQTT 5.0 clients. Older versions do not support it.
        server_keepalive: ServerKeepAlive = "disabled",
        /// Timeout from accepting a connection to a complete CONNECT. Also the longest allowed pause within a later packet.
        /// `auto`: 15 seconds for CONNECT, and keep-alive decides about later pauses.
        idle_timeout: Auto<Interval> = "auto"; in "1s..1h",
        /// Session expiry interval for MQTT 3.x clients with Clean Session 0.
        session_expiry_interval: Limit<Interval> = "14d"; in "0s..infinity",
        /// Upper limit for the Session Expiry Interval of MQTT 5.0 clients.
        max_session_expiry_interval: Limit<Interval> = "infinity"; in "0s..infinity",
        /// Upper limit for the expiry interval of every message.
        message_expiry_interval: Limit<Interval> = "infinity"; in "1s..infinity",
        /// Interval for resending unacknowledged messages to a connected MQTT 3.x client; MQTT 5.0 forbids this. `infinity` is recommended.
        /// A change applies to clean sessions when they reconnect.
        retry_interval: Limit<Interval> = "infinity"; in "1s..infinity",
        /// Deliver messages at the subscription's QoS even if they were published with a lower one.
        upgrade_qos: bool = "false",
        /// Response Information for MQTT 5.0 clients that request it. Empty: none.
        response_information: String = "",
        /// Validate payloads whose Payload Format Indicator says UTF-8. An invalid one gets 0x99, Payload format invalid.
        validate_payload_format: bool = "false",
        /// Delivery when several subscriptions of a client match a message: `one` copy with all subscription identifiers, or a copy for
        /// `each` subscription.
        overlapping_subscriptions: Overlapping = "one",
        /// Do not deliver messages back to the MQTT 3.x client that published them, like No Local in MQTT 5.0.
        ignore_loop_deliver: bool = "false",
        /// When SUBACK is sent: once all nodes of the `cluster` have the subscription, or already when the client's `node` has it. With
        /// `node`, the client can miss messages that other nodes get in the next milliseconds.
        subscribe_wait: SubscribeWait = "cluster",
        /// Client attributes, computed at connect and kept for the connection; at most 16. They can be used in ACL rules, backend requests,
        /// mount points and `tenants`.
        client_attrs_init: Vec<ClientAttributeConfig>,
    }
}

section! {
    /// One attribute of clients.
    pub struct ClientAttributeConfig {
        /// Expression that computes the value, such as `"nth(1, tokens(username, '-'))"`. The attribute stays unset if an input is missing
        /// or the value exceeds 256 bytes. Required.
        expression: String = "",
        /// Name of the attribute: letters, digits, `_` and `-`. Required.
        set_as_attr: String = "",
    }
}
