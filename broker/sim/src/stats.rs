//! Coverage counters: a run that never fills a ring proves nothing about full rings.

use core::ops::AddAssign;

macro_rules! stats {
    ($name:ident: $($(#[doc = $help:literal])+ $field:ident,)+) => {
        /// Coverage counters for the events that the properties depend on.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct $name {
            $($(#[doc = $help])+ pub $field: u64,)+
        }

        impl $name {
            /// Each name with its number.
            pub fn iter(&self) -> impl Iterator<Item = (&'static str, u64)> {
                [$((stringify!($field), self.$field),)+].into_iter()
            }
        }

        impl AddAssign for $name {
            fn add_assign(&mut self, other: Self) {
                $(self.$field += other.$field;)+
            }
        }
    };
}

stats! {
    Stats:
    /// Events.
    steps,
    /// Messages that clients published.
    published,
    /// Messages that arrived at clients.
    delivered,
    /// Messages that arrived once more with DUP.
    redelivered,
    /// Messages that clients sent once more.
    resent,
    /// CONNACKs without an error.
    connected,
    /// Sessions that were resumed.
    resumed,
    /// Connections whose client id was taken over.
    taken_over,
    /// Connections that moved to another shard.
    handed_over,
    /// Connections that were not read for a while.
    paused,
    /// Connections that broke.
    broken,
    /// Publishes that met a full ring.
    ring_full,
    /// Messages pushed to a ring between shards.
    ring_messages,
    /// Ring entries that batch several messages outside the fast path.
    batched_entries,
    /// Ring entries with a message that was routed speculatively, without a known subscriber.
    speculative_entries,
    /// Queries for several routes.
    batched_route_queries,
    /// Ring entries with retained messages that took the fast path after being stored.
    retained_fast_path,
    /// Deliveries dropped because a queue was full.
    queue_full,
    /// Deliveries dropped at the global limit for offline clients.
    waiting_full,
    /// Shared deliveries that went to another member.
    redispatched,
    /// Wills that arrived.
    wills,
    /// Retained messages that arrived at new subscriptions.
    retained,
    /// Required deliveries that the oracle checked.
    required_deliveries,
    /// Messages that a group had to get, and that the oracle checked.
    required_group_messages,
    /// Pods that exited with unacknowledged deliveries.
    busy_exits,
    /// Required rule outputs that the oracle checked.
    required_rule_outputs,
    /// Rule outputs that the action confirmed before the store had them, so that they were never written.
    unwritten_outputs,
    /// Those for which a batch that a publisher waited for was kept from the store.
    awaited_outputs,
    /// Rule outputs that the action confirmed after the store had them.
    released_outputs,
    /// Rule outputs that the action found in the store after a restart.
    recovered_outputs,
    /// Times that a shard found that the wall clock had jumped.
    clock_jumps,
    /// Processes that were killed.
    killed,
    /// Processes that lost their power.
    power_lost,
    /// Processes that were stopped and followed by another one.
    stopped,
    /// Restarts with a different shard count.
    shards_changed,
    /// Sessions recovered at startup.
    restored,
    /// Sessions resumed after a restart.
    resumed_after_restart,
    /// Batches for the store.
    batches,
    /// Store reads.
    store_reads,
    /// Durability watermarks sent between shards.
    watermarks,
    /// Commit groups that found the disk full.
    disk_full,
    /// Messages that went from client to client while the disk had failed.
    without_disk,
    /// Messages that were refused because the store did not take them.
    refused,
    /// Connections that were refused because of the disk.
    refused_connects,
    /// Connections refused by overload protection.
    overloaded,
    /// Times that the injected defect took effect.
    defects_injected,
}

stats! {
    TenancyStats:
    /// Messages that arrived at the clients of tenants.
    tenant_deliveries,
    /// Those that were wills.
    tenant_wills,
    /// Those that were delayed.
    tenant_delayed,
    /// Those that were retained.
    tenant_retained,
    /// Outputs of the rule that arrived.
    alerts,
    /// Messages that a stored session had to get, and got.
    required_deliveries,
    /// Publishes that the ACL refused.
    denied_publishes,
    /// Subscriptions that it refused.
    denied_subscribes,
    /// Wills that it denied when they were due.
    denied_wills,
    /// Messages that a denied subscription did not get.
    withheld,
    /// Responses of the API with the state `queued`.
    shown_queued,
    /// With `sent`.
    shown_sent,
    /// With `delivered`.
    shown_delivered,
    /// With `answered`.
    shown_answered,
    /// With `expired`.
    shown_expired,
    /// With `withdrawn`.
    shown_withdrawn,
    /// With `dropped`, or with none.
    shown_dropped,
    /// Responses after a crash or a change of a leader since the command.
    shown_after_interruption,
}
