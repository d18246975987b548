//! Bounds of the data plane, and what happens at each.

use core::time::Duration;

/// Entries in the ring from one shard to another. Full: publishing connections are parked until
/// there is room.
pub const RING_ENTRIES: usize = 4096;

/// The ring size in a process with many shards. Full: as above.
pub const RING_ENTRIES_MIN: usize = 1024;

/// Outstanding requests from one shard to another, and so the size of the reply ring. Full: as if
/// the message ring were full. The reply ring never overflows.
pub const REQUESTS_PER_PEER_MAX: usize = 1024;

/// Ring slots reserved for requests and handovers. Full: publishes are parked earlier.
pub const RING_RESERVE: usize = 256;

/// Bytes that a shard buffers in memory for one other node. Full: QoS 0 messages for it are dropped
/// and counted, and other publishes are parked.
pub const NODE_BYTES_MAX: usize = 64 << 20;

/// How long to wait for a disconnected node.
pub const NODE_WAIT_MAX: Duration = Duration::from_secs(3);

/// Frames from another node processed in one step. Full: continues in the next turn.
pub const FRAMES_PER_RUN_MAX: usize = 64;

/// Packets processed per connection and turn. A final batch may double this. Full: the rest waits
/// for the next turn.
pub const PACKETS_PER_TURN_MAX: usize = 256;

/// Filters and groups that messages may match before their source, such as a connection or a ring, yields. The last message may
/// exceed this. Full: its next messages wait for the next turn.
pub const MATCHES_PER_TURN_MAX: usize = 4096;

/// Subscribers on one shard that get a message in the turn in which it is routed. Full: it is a broadcast, and takes several turns.
pub const RECEIVERS_AT_ONCE_MAX: usize = 4096;

/// Bytes of a broadcast's payload that is stored in several turns, once for each. Full: stored sessions get it in one turn.
pub const STORED_BROADCAST_BYTES_MAX: usize = 16 << 10;

/// Stored sessions that get a broadcast in one turn. Full: the rest follows in the next turn.
pub const BROADCAST_STORED_PER_TURN_MAX: usize = 2048;

/// Other sessions that get their pending broadcasts in one turn. Full: the rest follows in the next turn.
pub const BROADCAST_SESSIONS_PER_TURN_MAX: usize = 256;

/// Unfinished broadcasts of a shard. Full: the oldest is finished at once.
pub const BROADCASTS_MAX: usize = 64;

/// Bytes of their messages and lists of receivers; a single one may exceed it. Full: the oldest is finished at once.
pub const BROADCAST_BYTES_MAX: usize = 64 << 20;

/// Sessions that a shutdown searches for wills in one turn. Full: the rest follows in the next turn.
pub const STOP_SESSIONS_PER_TURN_MAX: usize = 8192;

/// Unrouted wills and events during a shutdown. Full: it waits for them, unless they make no progress.
pub const STOP_BACKLOG_MAX: usize = 4096;

/// Matches of one message that are not counted, because the bounds on packets and entries cover them. Full: all of them count.
pub const MATCHES_FREE_MAX: usize = 16;

/// Bytes in the journal that are not yet durable. Full: retained publishes and those for stored
/// sessions are parked, on other shards too once they are notified. Messages already in the rings
/// still arrive.
pub const JOURNAL_BYTES_MAX: u64 = 64 << 20;

/// Operations in a batch that stays open for later turns. At the limit, it is submitted.
pub const OPEN_BATCH_OPERATIONS_MAX: usize = 1024;

/// How long a replicated batch of an idle shard stays open while an earlier one commits. At the limit, it is submitted too, so
/// distant replicas delay it no further.
pub(crate) const BEHIND_COMMIT_MAX: Duration = Duration::from_millis(1);

/// How much longer than a sync a batch waits for acknowledgements, so that one which wakes another shard is not late. At the limit, it is submitted.
pub(crate) const ACK_WAIT_SLACK: Duration = Duration::from_micros(200);

/// In the last tenth of its time, a batch that nothing waits for ends this long after an offered entry, if its action has confirmed that.
/// Otherwise it lingers for the whole time.
pub(crate) const OFFER_PAUSE: Duration = Duration::from_millis(1);

/// Entries in flight of a batch that waits for their acknowledgements. A batch with more is written.
pub(crate) const AWAITED_ENTRIES_MAX: usize = 256;

/// Batches in a row whose consumers must have been quicker than the sync before a batch waits for them.
pub(crate) const QUICK_BATCHES_MIN: u8 = 8;

/// Quick batches that count as credit, of which a late one costs [`QUICK_BATCHES_MIN`]. Full: further ones do not count, so
/// consumers that become slow delay at most four batches.
pub(crate) const QUICK_BATCHES_MAX: u8 = 32;

/// Batches in a row that have waited for their consumers, and are written all the same. At the limit, batches stop waiting.
pub(crate) const WASTED_WAITS_MAX: u8 = 3;

/// Bytes of such a batch. At the limit, it is submitted.
pub const OPEN_BATCH_BYTES_MAX: u64 = 1 << 20;

/// Deliveries blocked on streams that the client does not read. Leaves half of the packet IDs free.
/// Full: as if the session's queue were full.
pub const STREAM_BLOCKED_MAX: u32 = 1 << 15;

/// Congested connections tracked per shard. Full: further ones are not counted as persistently
/// congested.
pub const CONGESTED_MAX: usize = 10_000;

/// Packets in one connection's ack queue: half of the packet ID space. Full: reading from the
/// client pauses.
pub const ACK_QUEUE_PACKETS_MAX: usize = 1 << 15;

/// Connections scanned per turn to end those of a stopped listener, a lost channel or a shutdown, and wills that a shutdown
/// publishes per turn. Full: continues in the next turn.
pub const DRAINED_PER_TURN_MAX: usize = 256;

/// Operations in one transaction, which share a batch. Full: a programming error, except that a
/// message matching more overlapping subscriptions may be split.
pub const TRANSACTION_OPERATIONS_MAX: usize = 64;

/// Sessions and subscriptions rechecked per turn after an ACL change. Full: continues at the next
/// timer tick, 8 ms later. A million sessions take about ten seconds.
pub const RECHECKS_PER_TURN_MAX: usize = 1024;

/// Filtered subscriptions that are remembered per connection. With more, every message to the client is checked.
pub const FILTERED_SUBSCRIPTIONS_MAX: usize = 64;

/// The retry interval for subscriptions that an ACL recheck left undecided.
pub const RECHECK_RETRY_INTERVAL: Duration = Duration::from_secs(10);

/// Connections scanned per tick during an evacuation. Full: continues at the next tick, 20 ms later.
pub const EVACUATION_SCAN_MAX: usize = 1024;

/// Connections evicted per shard and tick, regardless of the configured rate. Full: as above.
pub const EVACUATIONS_PER_TICK_MAX: u64 = 256;

/// Retained messages pushed to other nodes per tick. Full: continues at the next tick, 20 ms later.
pub const PUSHES_PER_TICK_MAX: usize = 2048;

/// Retained messages in one RPC to another node. Full: the next RPC takes the rest.
pub const REPLICAS_PER_RPC_MAX: usize = 256;

/// Bytes of retained messages in one RPC to another node; a single message may be larger. Full: as above.
pub const REPLICAS_BYTES_MAX: usize = 256 << 10;

/// Topics scanned for one anti-entropy reply. Full: the peer requests the rest.
pub const REPLICA_SCAN_MAX: usize = 4096;

/// Known topics listed in one anti-entropy request. A slice is never split. Full: the rest goes in
/// a later request.
pub const KNOWN_PER_RPC_MAX: usize = 4096;

/// Concurrent remote lookups of retained messages by a shard that has not caught up. Full: other
/// subscriptions retry.
pub const LOOKUPS_MAX: usize = 64;

/// Filters that such a shard records as fetched: about 1 MB. Full: the set is cleared, and they are
/// fetched again.
pub const LOOKED_UP_MAX: usize = 1 << 16;

/// Tombstones of retained messages across all shards: about 50 MB. Full: the oldest is dropped,
/// unless an absent node may have its message.
pub const REMOVALS_MAX: usize = 1 << 18;

/// Further tombstones for absent nodes, each in place of a message that was retained when one left. Full: a returning
/// node may resurrect its message.
pub const PINNED_REMOVALS_MAX: usize = 1 << 24;

/// Live-delivered topics that a retained replay tracks. Full: the replay may repeat a message, or in a cluster send an
/// older one from another node's disk.
pub const SUPERSEDED_MAX: usize = 4096;

/// ACL decisions cached per shard. Full: those not recently used are evicted.
pub const DECISIONS_MAX: usize = 1 << 16;

/// ACL decisions cached per client within the lifetime of the first. Full: further ones are not
/// cached, so that one client cannot evict those of others.
pub const DECISIONS_PER_CLIENT_MAX: u32 = 1 << 13;

/// Attributes per client. Full: further ones are not set.
pub const ATTRIBUTES_MAX: usize = 16;

/// Bytes of an attribute's name. Full: the attribute is not set.
pub const ATTRIBUTE_NAME_BYTES_MAX: usize = 64;

/// Bytes of an attribute's value. Full: the attribute is not set, because a truncated value could
/// equal another client's.
pub const ATTRIBUTE_BYTES_MAX: usize = 256;

/// Values of one attribute. Full: the client is refused, because a deny rule could need any of them.
pub const ATTRIBUTE_VALUES_MAX: usize = 256;

/// Bytes of CONNECT user properties available for deriving attributes. Full: the rest is omitted.
pub const USER_PROPERTY_BYTES_MAX: usize = 4096;

/// Refused clients that a shard remembers per cause. Beyond it, the oldest is forgotten.
pub const REFUSALS_PER_CAUSE_MAX: usize = 256;

/// Refusals per cause in a shard's answer to one query. Older ones are left out.
pub const REFUSALS_LISTED_MAX: usize = 20;

/// Length of the client ID, the user name and the detail of a refusal. The rest is cut.
pub const REFUSAL_TEXT_BYTES_MAX: usize = 256;

/// Denials that a shard reports per second. Full: the rest is only counted.
pub const DENIALS_PER_S_MAX: u64 = 50;

/// Clients tracked per shard for flapping detection. Full: the least recently seen is evicted.
pub const FLAPPING_CLIENTS_MAX: usize = 1 << 16;

/// Slot groups in the table of connect rates per client and address: 1 MB for each listener with
/// such a limit. Full: a bucket in the group is evicted.
pub const CONNECT_RATE_GROUPS: usize = 1 << 13;

/// Slots in each of the [`CONNECT_RATE_GROUPS`]. Full: one is evicted.
pub const CONNECT_RATES_PER_GROUP: usize = 8;

/// Work per admin query, 0.1 to 0.4 ms. A session costs one unit, and a connection or subscription
/// more. Full: the caller resumes from the returned cursor.
pub const ADMIN_WORK_MAX: usize = 4096;

/// Rows in the reply to one admin query. Full: as above.
pub const ADMIN_ROWS_MAX: usize = 256;

/// Revocations of users that a shard remembers. Full: a login that began before the oldest is refused, and can be repeated.
pub const REVOCATIONS_MAX: usize = 1024;

/// User names in those revocations. Full: the oldest revocations are forgotten, but never the newest.
pub const REVOKED_NAMES_MAX: usize = 1 << 16;

/// Retained topics that one admin query counts. Full: as above.
pub const ADMIN_BRANCH_ENTRIES_MAX: usize = 1 << 16;

/// Slot groups in the diagnostics table: about 120 KB per shard, allocated on first use, and the client IDs of drops. Full: the
/// oldest entry in the client's group is evicted.
pub const DIAGNOSTIC_GROUPS: usize = 256;

/// Slots in each of the [`DIAGNOSTIC_GROUPS`]. Full: the oldest entry is evicted.
pub const DIAGNOSTICS_PER_GROUP: usize = 8;

/// Examples that are listed for each cause of drops. Full: older ones are omitted.
pub const DROP_EXAMPLES_MAX: usize = 5;

/// Time between two samples of a frequent reason for drops. Full: the drop is only counted.
pub const DROP_SAMPLE_INTERVAL: Duration = Duration::from_secs(1);

/// Time for which a CONNACK waits for automatic subscriptions. Full: it is sent before they are in force on all nodes.
pub const CONNACK_HOLD_MAX: Duration = Duration::from_secs(5);

/// Shared subscriptions that are watched for gaps. Full: the one that was seen longest ago is forgotten.
pub const KNOWN_GROUPS_MAX: usize = 1024;

/// Bytes of the name and filter of such a subscription. Full: it is not watched.
pub const KNOWN_GROUP_BYTES_MAX: usize = 1024;

/// Bytes of a topic or a client ID stored with a diagnostic. Full: it is truncated.
pub const DIAGNOSTIC_TOPIC_BYTES_MAX: usize = 256;

/// Bytes of traced packets reported per second. Full: further packets in that second are only
/// counted.
pub const TRACE_BYTES_PER_S_MAX: usize = 1 << 20;

/// The in-memory queue length at which a stored session's next page is read. Full: new messages are
/// disk-only as long as earlier ones are.
pub const PAGE_LOW: usize = 64;

/// Bytes in that queue above which the next page is not read yet. Full: as above.
pub const PAGE_LOW_BYTES: u64 = 256 << 10;

/// Subscriptions of a session through which it pauses or refuses publishers. Full: publishers to its other subscriptions go on
/// until the queue's hard bound.
pub const BLOCKING_FILTERS_MAX: usize = 1024;

/// Bytes of a session's queue in memory while memory is short. Full: as at the configured bound.
pub const SHORT_QUEUE_BYTES_MAX: u64 = 256 << 10;

/// Size of a packet that may arrive in parts while memory is short. Full: its client is disconnected with 0x97.
pub const SHORT_PACKET_BYTES_MAX: usize = 64 << 10;

/// Sessions and in-flight deliveries that the memory sweep scans per turn. Full: continues in the
/// next turn.
pub const SWEEP_WORK_MAX: usize = 8192;

/// Concurrent measurements of recovered queues. Full: the next starts when one completes.
pub const COUNTS_MAX: usize = 16;

/// Isolated tenants that are measured and can have their own limits, since the start. Full: further ones have the default
/// limits, except on retained and delayed messages, and each shard may apply those on sessions and queues by itself.
pub const COUNTED_TENANTS_MAX: usize = 100_000;

/// Sessions searched per turn for the longest offline queues. The next turn continues the search.
pub const EVICTION_STEPS_MAX: usize = 4096;

/// The longest queues that one search keeps. Shorter ones wait for the next search.
pub const EVICTION_QUEUES_MAX: usize = 4096;

/// The queues that give up messages at the same time, each with one read of the store. The others wait.
pub const EVICTION_READS_MAX: usize = 8;

/// Short queues may exceed the limit for all queues by this fraction of it, and always by 64 MB, until the longest ones
/// have made room. Beyond that, their new messages are dropped too.
pub const BORROWED_FRACTION_MAX: u64 = 8;

/// If the longest queues cannot make room, shorter ones may exceed the limit for all queues by this fraction of it. Beyond that, their
/// new messages are dropped too.
pub const RESERVE_FRACTION_MAX: u64 = 4;

/// Sessions scanned per turn for unmeasured queues. Full: continues in the next turn.
pub const COUNT_STEPS_MAX: usize = 1024;

/// Bytes of received frames whose acknowledgement is being delayed. Full: they are acknowledged
/// immediately instead of at the next tick.
pub const LAZY_ACK_BYTES_MAX: usize = 64 * 1024;

/// Bytes of simple publishes that go to another shard as one entry. Full: the next entry takes the
/// rest.
pub const PACKETS_BYTES_MAX: usize = 16 * 1024;

/// Packets of a connection whose routes are requested, or whose retained messages are stored, in one round trip. Full: the next
/// ones take another.
pub const LOOKAHEAD_PACKETS_MAX: usize = 128;

/// Messages taken from a session's queue for its client at once. Full: the rest goes out when the
/// client acknowledges or the driver has sent what it holds.
pub const PUMP_MESSAGES_MAX: usize = 256;

/// Unsent bytes of a connection whose link is slow or not yet known; the last packet may exceed it. Full: messages wait in the
/// session's queue.
pub const SEND_LIMIT_MIN: u32 = 32 << 10;

/// How long a client without a longer keep-alive may stall in a packet or read nothing, by default. Full: it is disconnected.
pub const STALL_TIMEOUT_MIN: Duration = Duration::from_mins(5);

/// Payload bytes from which receivers share one copy instead of having their own. Full: shared.
pub const SHARED_PAYLOAD_MIN: usize = 8192;

/// Internal publishes (wills, delayed and redispatched messages) that wait for a route or a ring
/// slot. Full: timers that would add more are postponed.
pub const BACKLOG_MAX: usize = 65_536;

/// Republish actions in a row. Full: the input of the next is a dead letter, which ends a cycle of rules.
pub const RULE_DEPTH_MAX: u8 = 16;

/// Messages that rules republish for one input, or that wait for all events of a shard. Full: more are discarded and
/// counted.
pub const RULE_JOB_MESSAGES_MAX: usize = 10_000;

/// Bytes of those messages. Full: more are discarded and counted.
pub const RULE_JOB_BYTES_MAX: usize = 64 << 20;

/// Bytes by which outputs of accepted messages may exceed the size of a refusing buffer, or that size if it is more. Full:
/// more are dropped and counted.
pub const BUFFER_RESERVE_BYTES_MIN: u64 = 64 << 20;

/// Estimated bytes of the internal publishes when a delayed message joins them on its way to a buffer, whose level does not
/// include them yet. Full: it waits for the next turn.
pub const DELAYED_QUEUED_BYTES_MAX: usize = 16 << 20;

/// Errors of rules that a shard reports in one second. Full: more are only counted.
pub const RULE_ERRORS_PER_SECOND_MAX: u32 = 100;

/// Bytes of the input that is reported with an error. Full: the rest is cut off.
pub const RULE_INPUT_SHOWN_BYTES_MAX: usize = 4096;

/// Bytes of console outputs and dry-run samples that a shard reports in one second, each counting 1 KiB more than its
/// size. Full: more are discarded and counted.
pub const RULE_REPORT_BYTES_PER_SECOND_MAX: usize = 2 << 20;

/// Publishers whose names a node remembers for delivery events. Full: one replaces another, whose events then have an
/// empty `from_clientid` on other shards.
pub const PUBLISHER_NAMES_MAX: usize = 1 << 18;

/// The average memory per cached route. Full: the least used routes are evicted.
pub const ROUTE_BYTES_PER_TOPIC: usize = 1024;

/// Retained messages per chunk of a replay. Full: the next chunk is requested once this one is
/// sent.
pub const RETAINED_CHUNK_MAX: usize = 128;

/// Retained topics that wildcard searches skip in one turn, for all subscriptions together: about 2 ms. Full: they go on
/// after a short pause.
pub const RETAINED_SKIPS_PER_TURN_MAX: usize = 2048;

/// Filters of one SUBSCRIBE that are registered in one turn. Full: the next tick of the timers, 8 ms later, goes on.
pub const FILTERS_PER_TURN_MAX: usize = 4096;

/// Bytes taken from a member of a shared subscription at once. The next page follows when another member has room.
pub const GROUP_BACKLOG_PAGE_BYTES_MAX: usize = 1 << 20;

/// Messages taken from a member of a shared subscription at once. The next page follows when another member has room.
pub const GROUP_BACKLOG_PAGE_MAX: usize = 256;

/// Longest time after a pause of the process in which no connection times out. Full: timeouts apply again.
pub const PAUSE_GRACE_MAX: Duration = Duration::from_secs(10);

/// Filters scanned per call for another node's interest repair: less than a millisecond.
/// Full: continues in the next turn.
pub const SCANNED_FILTERS_MAX: usize = 4096;

/// Concurrent interest scans for remote shards, each about 16 MB plus the wildcard filters.
/// Full: further ones wait until one completes or is idle for a second.
pub const INTEREST_SCANS_MAX: usize = 4;

/// Expired timers handled in one call. Full: the rest follows in the next turn.
pub const TIMERS_PER_TURN_MAX: usize = 1024;

/// Subscriptions given to every client. Full: refused when the configuration is checked.
pub const AUTO_SUBSCRIPTIONS_MAX: usize = 30;

/// Rewrite rules. Full: refused when the configuration is checked.
pub const REWRITE_RULES_MAX: usize = 30;

/// Longest delay of `$delayed`, seconds; more is read as a Unix time, at most this far from now. Full: refused with 0x90.
pub const DELAY_S_MAX: u64 = 42_949_670;

const _: () = assert!(
    PACKETS_PER_TURN_MAX * 4 <= RING_ENTRIES_MIN,
    "one turn cannot fill a ring"
);
const _: () = assert!(
    SHARED_PAYLOAD_MIN * 2 <= PACKETS_BYTES_MAX,
    "an entry has room for more than one simple publish"
);
const _: () = assert!(
    PUSHES_PER_TICK_MAX >= REPLICAS_PER_RPC_MAX,
    "a tick can fill an RPC"
);
const _: () = assert!(
    RING_RESERVE * 4 <= RING_ENTRIES_MIN,
    "most of a ring is for publishes"
);

/// Shared subscriptions per topic that deduplication can distinguish when one location has served
/// several. Full: further ones may get a retransmitted QoS 2 message twice.
pub const GROUPS_SEARCHED_MAX: usize = 10;

/// Ended connections that a shard remembers. Full: the oldest is forgotten.
pub const RECENT_DISCONNECTS_MAX: usize = 1024;

/// Ended connections that wait for the control plane to read them, 200 bytes each. Full: the oldest is forgotten.
pub const UNREAD_DISCONNECTS_MAX: usize = 65_536;

/// Length of a client ID whose activity is reported. Full: a client with a longer one is left out.
pub const ACTIVITY_ID_BYTES_MAX: usize = 128;

/// Addresses of offline clients that a shard keeps. Full: one replaces another, which is then unknown.
pub const LAST_ADDRESSES_MAX: usize = 4096;

/// Declared streams and queues together. Full: a further declaration is refused.
pub const STREAMS_MAX: usize = 1000;

/// The size of a stream or queue while the disk budget is nearly used up. A larger one refuses its publishers,
/// and a larger dead-letter queue of a rule drops new inputs.
pub const PRESSURED_STREAM_BYTES_MAX: u64 = 16 << 20;

/// Levels of the mount point in front of a Sparkplug birth. A birth under a longer one gets no certificate.
pub(crate) const SPARKPLUG_MOUNT_LEVELS_MAX: usize = 8;
