//! `tenants`: isolation and quotas.

use crate::field::section;
use crate::value::{Auto, ByteCount, ByteRate, Limit, Rate};

section! {
    /// Quotas shared by clients with the same tenant attribute, counted per node.
    pub struct TenantsConfig {
        /// Client attribute that identifies the tenant, such as `tenant`; see `mqtt.client_attrs_init`. The limits of this section apply to
        /// all clients of a tenant together, per node. Clients without the attribute are not limited. Empty: no tenants.
        attribute: String = "",
        /// Give each tenant its own client IDs, topics, retained and delayed messages, wills and shared subscriptions, on every listener
        /// and gateway. Clients without a tenant are refused, except superusers. `auto`: `false`, with a warning if `attribute` is set.
        isolate: Auto<bool> = "auto",
        /// Maximum number of concurrent connections per tenant. Further ones get 0x97, Quota exceeded.
        max_connections: Limit<u32> = "infinity"; in "1..infinity",
        /// Maximum number of sessions per tenant, connected or offline. A client that needs another gets 0x97, Quota exceeded. Requires
        /// `isolate`.
        max_sessions: Limit<u32> = "infinity"; in "1..infinity",
        /// Maximum bytes of a tenant's session queues on disk. Beyond that, its messages are dropped as at `store.max_waiting_bytes`.
        /// Requires `isolate`.
        max_waiting_bytes: Limit<ByteCount> = "infinity"; in "1KB..infinity",
        /// Maximum number of retained messages per tenant, in the whole cluster. A client that publishes to a further topic gets 0x97, Quota
        /// exceeded. Requires `isolate`.
        max_retained_messages: Limit<u32> = "infinity"; in "1..infinity",
        /// Maximum bytes of a tenant's retained messages, in the whole cluster. Requires `isolate`.
        max_retained_bytes: Limit<ByteCount> = "infinity"; in "1KB..infinity",
        /// Maximum number of delayed messages per tenant, in the whole cluster. Further ones get 0x97, Quota exceeded. Requires `isolate`.
        max_delayed_messages: Limit<u32> = "infinity"; in "1..infinity",
        /// Connection rate limit per tenant. Excess attempts get 0x9F, Connection rate exceeded.
        max_conn_rate: Limit<Rate> = "infinity",
        /// Burst size for `max_conn_rate`. `auto`: the amount of one period of that rate, at least 1.
        max_conn_burst: Auto<u32> = "auto"; in "1..4294967295",
        /// Maximum number of subscriptions of a tenant's connected clients. Further ones get 0x97, Quota exceeded. A resumed session keeps
        /// its subscriptions.
        max_subscriptions: Limit<u32> = "infinity"; in "1..infinity",
        /// Publish rate limit per tenant, in messages. Above it, the broker pauses reading from the tenant's clients.
        messages_rate: Limit<Rate> = "infinity",
        /// Burst size for `messages_rate`. `auto`: the amount of one period of that rate.
        messages_burst: Auto<u32> = "auto"; in "1..4294967295",
        /// Publish rate limit per tenant, in bytes, including topics and properties. Above it, the broker pauses reading from the tenant's
        /// clients.
        bytes_rate: Limit<ByteRate> = "infinity",
        /// Burst size for `bytes_rate`. `auto`: the amount of one period of that rate.
        bytes_burst: Auto<ByteCount> = "auto"; in "1B..1024GB",
        /// Subscribe rate limit per tenant. Above it, the broker pauses reading from the tenant's clients.
        subscribes_rate: Limit<Rate> = "infinity",
        /// Burst size for `subscribes_rate`. `auto`: the amount of one period of that rate.
        subscribes_burst: Auto<u32> = "auto"; in "1..4294967295",
        /// Delivery rate limit per tenant, in messages. Excess messages are queued, and clients are served in turn.
        delivery_messages_rate: Limit<Rate> = "infinity",
        /// Burst size for `delivery_messages_rate`. `auto`: the amount of one period of that rate.
        delivery_messages_burst: Auto<u32> = "auto"; in "1..4294967295",
        /// Delivery rate limit per tenant, in bytes, including topics and properties. Excess messages are queued.
        delivery_bytes_rate: Limit<ByteRate> = "infinity",
        /// Burst size for `delivery_bytes_rate`. `auto`: the amount of one period of that rate.
        delivery_bytes_burst: Auto<ByteCount> = "auto"; in "1B..1024GB",
    }
}
