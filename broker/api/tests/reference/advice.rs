//! What the diagnostics reference says about each alarm and discard reason, beyond its declaration.

use shard_engine::Discard;

/// The name of each alarm, with a placeholder for its subject, and what an operator can do about it.
pub(super) const ALARMS: &[(&str, &str)] = &[
    (
        "access_config_overridden",
        "A run-time change [overrides](configuring.md) the file's authentication or ACL.",
    ),
    (
        "action:<id>",
        "The [action](bridges.md#status-and-metrics) is disconnected, or its target rejects every message.",
    ),
    (
        "action_buffer:<id>",
        "Restore the target, or raise [`max_buffer_bytes`](bridges.md#full-buffers).",
    ),
    (
        "action_failing:<id>",
        "The action exceeds the [failure rate](alarms.md#failure-rates). Read its [dead letters](bridges.md#dead-letter-queue).",
    ),
    (
        "backend_down/<name>",
        "An [authentication backend](authentication-backends.md) does not answer.",
    ),
    ("certificate_expires/<listener>", "Renew the certificate."),
    (
        "clients_congested",
        "Clients have been reading too slowly for a minute. Run `skein slow`.",
    ),
    (
        "config_differs",
        "This node has [other access settings](cluster-reference.md#access-settings-that-differ) than its peers; the message names the sections. Correct its files and reload, or apply one file to all nodes.",
    ),
    (
        "config_not_applied",
        "This node cannot apply the [cluster's configuration](cluster-reference.md#shared-configuration); the message says why.",
    ),
    (
        "config_not_shared",
        "This node has joined a cluster, and [keeps values of its own](cluster-reference.md#when-two-configurations-meet).",
    ),
    (
        "connector:<id>",
        "The [connector](bridges.md#status-and-metrics) is disconnected.",
    ),
    (
        "connects_failing",
        "Connections exceed the [failure rate](alarms.md#failure-rates). Look at the [refusals](troubleshooting.md#a-client-cannot-connect).",
    ),
    (
        "copy_unconfirmed",
        "The broker is a [restored copy](restore.md#test-a-backup), and connects to no outside system. If it replaces the original, run `skein data confirm`.",
    ),
    (
        "crl_expires/<listener>",
        "Replace the CRL file. After its expiry, all certificates of its CA are refused.",
    ),
    (
        "dead_letters:<id>",
        "Replay or purge the dead letters of the [action](bridges.md#dead-letter-queue).",
    ),
    (
        "dead_letters:rule:<id>",
        "Replay or purge the dead letters of the [rule](rules.md#dead-letters).",
    ),
    (
        "deliveries_failing",
        "Deliveries exceed the [failure rate](alarms.md#failure-rates). Run `skein why CLIENT`.",
    ),
    (
        "exhook:<name>",
        "The [ExHook server](exhook.md#when-a-server-is-down) can't be reached.",
    ),
    (
        "exhook_unfiltered:<name>",
        "Within the last minute, a message bypassed a failing ExHook server.",
    ),
    (
        "file_changed/<owner>",
        "A user, ACL, ban or API key file differs from what is in effect. Reload, or [watch these files](rotating-credentials.md#users-acl-rules-and-api-keys).",
    ),
    (
        "file_unusable/<owner>",
        "Correct the [credential file](rotating-credentials.md#errors-and-expiry) that the message names. Its previous content is still in effect.",
    ),
    (
        "group_messages_dropped:<group>/<filter>",
        "Acknowledged messages reached no subscriber, because a shared subscription [had no member](backends.md#when-a-group-has-no-member). Run the command in the message to make it a queue. Another subscription to the same topics hides such a gap from this alarm.",
    ),
    ("high_cpu_usage", "Find the busy process, or add nodes."),
    (
        "high_process_memory_usage",
        "Check `mqtt_queued_messages` and `mqtt_sessions`. [Limit queues](delivery-reference.md#queue-limits), let sessions expire, or add memory.",
    ),
    (
        "high_system_memory_usage",
        "See `high_process_memory_usage`, unless another process uses the memory.",
    ),
    (
        "memory_limit",
        "The broker is near its [memory budget](delivery-reference.md#memory-budget) and refuses requests.",
    ),
    (
        "messages_dropped",
        "Acknowledged messages were dropped unintentionally. The alarm names the [reasons](#discard-reasons).",
    ),
    (
        "mq_dead_letters:<name>",
        "Replay or purge the queue's [dead letters](streams.md#dead-letters).",
    ),
    (
        "mq_full:<name>",
        "The queue [refuses publishers](stream-reference.md#full-queues). Add consumers, or raise its limits.",
    ),
    (
        "node_down/<name>",
        "A [cluster node](cluster.md#node-failure) is unreachable.",
    ),
    (
        "node_not_ready/<cause>",
        "The node is [out of service](cluster.md#unhealthy-nodes). Check its disk for `store_failed`, `store_stalled` and `map_stalled`, its network for `cut_off`, both for `commits_stalled`, and its clock for `wrong_clock`. For `no_majority` and `partitions_unavailable`, bring the other nodes back, or [recover](cluster-reference.md#recover-from-lost-core-nodes) if they are lost.",
    ),
    (
        "partitions_unavailable",
        "Partitions have been [out of service](cluster-reference.md#when-all-copies-of-a-partition-are-down) for 30 seconds. Start the missing nodes.",
    ),
    (
        "partitions_under_replicated",
        "Partitions have had too few copies for 30 seconds. Start, [replace](cluster.md#replace-a-node) or remove the missing node.",
    ),
    (
        "plugin:<name>",
        "A call of the [plugin](plugins.md#limits-and-failures) has failed within the last minute.",
    ),
    (
        "publishes_denied",
        "Publishes that the ACL denies exceed the [failure rate](alarms.md#failure-rates). Run `skein why CLIENT`.",
    ),
    (
        "publishes_failing",
        "Publishes exceed the [failure rate](alarms.md#failure-rates). Run `skein why CLIENT`.",
    ),
    (
        "queue_full",
        "A subscriber cannot keep up. Check `mqueue_len` in `skein clients list --json`.",
    ),
    (
        "ring_full",
        "One shard is too busy. Compare `skein_shard_messages_received_total{shard}`.",
    ),
    (
        "rule_failing:<id>",
        "The rule exceeds the [failure rate](alarms.md#failure-rates). Read its [dead letters](rules.md#dead-letters).",
    ),
    (
        "shard_overloaded",
        "See [overload protection](sizing-and-tuning.md#overload-protection).",
    ),
    (
        "shard_silent",
        "A shard is stuck or gets no CPU time. Check what else runs on its CPU.",
    ),
    (
        "source:<id>",
        "The [source](bridges.md#status-and-metrics) is disconnected.",
    ),
    (
        "store_damaged",
        "See [a damaged store](backup.md#a-damaged-store).",
    ),
    ("store_failed", "See [disk errors](storage.md#disk-errors)."),
    (
        "store_full",
        "Publishers are refused. [Free space](storage.md#a-full-disk).",
    ),
    (
        "store_nearly_full",
        "[Free space](storage.md#a-full-disk) before publishers are refused.",
    ),
    (
        "store_rolled_back",
        "The node started with older data than it had confirmed, and catches up by itself. Unless you restored its disk, check whether that loses writes.",
    ),
    (
        "store_slow",
        "See [disk sizing](sizing-and-tuning.md#disk).",
    ),
    (
        "stream_conflict:<name>",
        "Undo or confirm the [change of the declaration](stream-reference.md#change-or-remove-a-declaration).",
    ),
    (
        "stream_deletion_pending:<name>",
        "Undo or confirm the [change of the declaration](stream-reference.md#change-or-remove-a-declaration).",
    ),
    (
        "subscriptions_revoked",
        "The ACL [denies many existing subscriptions](security-reference.md#denied-subscriptions). Correct it, and they deliver again.",
    ),
    (
        "too_few_racks",
        "`node.rack` has fewer distinct values than a partition has copies, so one rack's failure takes several. Spread the nodes over more racks, or set `alarms.too_few_racks = false`.",
    ),
    (
        "too_many_open_files",
        "Raise the [open file limit](sizing-and-tuning.md#open-files).",
    ),
    (
        "waiting_full",
        "Too much is queued for offline clients. `skein clients list --longest` shows the [queues that lose messages](delivery-reference.md#when-all-queues-are-full).",
    ),
];

/// The sentences that follow the reason's own description.
pub(super) const fn of_discard(reason: Discard) -> &'static str {
    match reason {
        Discard::SessionQueueFull => {
            "It exceeded a [limit](delivery-reference.md#queue-limits) that you have set, or 1 GB with `store.enabled = false`."
        }
        Discard::DiskBudget => {
            "This means the share of all session queues, `store.max_waiting_bytes`. The [longest queues](delivery-reference.md#when-all-queues-are-full) lose messages."
        }
        Discard::TenantQuota => "See `tenants.max_waiting_bytes` under [tenants](tenants.md).",
        Discard::SlowConsumer => "See [slow consumers](delivery-reference.md#slow-consumers).",
        Discard::MemoryLimit => {
            "It was kept only in memory, near the [memory budget](delivery-reference.md#memory-budget)."
        }
        Discard::SessionEnded => {
            "In a cluster, a session that is kept only in memory also ends when its partition moves."
        }
        Discard::SessionExpired => {
            "An MQTT 5.0 client has chosen the interval. The metric includes `session_timeout`."
        }
        Discard::SessionTimeout => "See [session expiry](delivery-reference.md#session-expiry).",
        Discard::Expired => "The publisher has set a Message Expiry Interval.",
        Discard::Revoked => {
            "It [denies the subscription](security-reference.md#denied-subscriptions) of a connected client, or cannot check a message for a filtered one. The subscription delivers again once it is allowed."
        }
        Discard::NotSubscribed => "With an ACL, a resumed session drops such queued messages.",
        Discard::NodeUnreachable => "That node's clean sessions miss the message.",
        Discard::GroupQos2 => "See [QoS 2 for backends](backends.md#qos-2).",
        Discard::StreamRetention => {
            "See the [settings](stream-reference.md#settings). Messages that were read count too."
        }
        Discard::Superseded => "This happens in a last-value stream or queue.",
        Discard::QueueLimit => {
            "It has [`overflow = drop_oldest`](stream-reference.md#full-queues), the default of a last-value queue."
        }
        Discard::QueueRetention => "That is `data_retention_period`, by default 7 days.",
        Discard::BufferFull => {
            "It is [set to drop](bridges.md#full-buffers) or has used up its reserve, or a rule's [dead-letter queue](integration-reference.md#dead-letters-of-rules) takes no new input."
        }
        Discard::RequestTtl => {
            "No [fallback action](integration-reference.md#fallback-actions) took the message."
        }
        Discard::DeadLetterLimit => {
            "For a [bridge](bridges.md#dead-letter-queue) or a [rule](rules.md#dead-letters), that is 256 MB or 14 days. Near a full disk, a rule keeps 16 MiB."
        }
        Discard::Undeclared => {
            "A stream, queue, action or rule has been missing from it for 24 hours."
        }
        Discard::Restored => "A session had queued messages that the [archive](restore.md) lacks.",
        Discard::TooLarge | Discard::Undecodable | Discard::Purged | Discard::Deleted => "",
    }
}
