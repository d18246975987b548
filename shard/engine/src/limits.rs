//! Bounds of the data plane, and what happens at each.

use core::time::Duration;

/// Entries in the ring from one shard to another. Full: the engine holds the publishing
/// connections, which are not read until there is room.
pub const RING_ENTRIES: usize = 4096;

/// The same in a process of many shards. Full: as above.
pub const RING_ENTRIES_MIN: usize = 1024;

/// Requests of one shard to another that await an answer, and so entries in the ring of answers.
/// Full: as if the ring of entries were full; the ring of answers itself never is.
pub const REQUESTS_PER_PEER_MAX: usize = 1024;

/// Ring slots that publishes leave to requests and handovers. Full: publishes are held earlier.
pub const RING_RESERVE: usize = 256;

/// Bytes of messages that a shard keeps in memory for one other node. Full: QoS 0 messages for it are dropped and counted,
/// and those who publish others to it are held.
pub const NODE_BYTES_MAX: usize = 64 << 20;

/// How long a node may be without a connection before nobody waits for it any more.
pub const NODE_PATIENCE: Duration = Duration::from_secs(3);

/// Messages that may be left on the disk for a node that is back when those who publish to it are held, so that the last
/// ones can be read before more come. Full: the disk is read on while more is added.
pub const CATCH_UP_MAX: u64 = 256;

/// Messages for shared subscriptions that wait for a member to be known. Full: a further one is dropped and counted, as if there
/// were no subscribers.
pub const ALONE_MAX: usize = 4096;

/// Frames of another node that are taken on at once. Full: the next turn goes on.
pub const FRAMES_PER_RUN_MAX: usize = 64;

/// Packets taken from one connection before the next one gets its turn; the last ones may be as many again that go together.
/// Full: the rest waits for the next turn.
pub const PACKETS_PER_TURN_MAX: usize = 256;

/// Filters and groups that messages may match before their source, such as a connection or a ring, yields. The last message may
/// exceed this. Full: its next messages wait for the next turn.
pub const MATCHES_PER_TURN_MAX: usize = 4096;

/// Matches of one message that are not counted, because the bounds on packets and entries cover them. Full: all of them count.
pub const MATCHES_FREE_MAX: usize = 16;

/// Bytes of messages handed to the store and not durable yet. Full: publishes for stored sessions
/// and retained ones are held, by the other shards too as soon as they know; what is in their rings by then still comes.
pub const JOURNAL_BYTES_MAX: u64 = 64 << 20;

/// Deliveries that wait for streams which their client does not read, so that half of the packet ids stay free. Full: as if
/// the session's queue were full.
pub const STREAMS_ASIDE_MAX: u32 = 1 << 15;

/// Slow clients of which a shard remembers since when they are. Full: others are not counted among those that are slow for long.
pub const CONGESTED_MAX: usize = 10_000;

/// Packets that wait for the disk in the ack queue of one connection: half as many as there are packet ids. Full: the
/// client is not read until some have gone.
pub const LINE_PACKETS_MAX: usize = 1 << 15;

/// Connections looked at in one turn for those of a listener whose clients are to go. Full: the next turn
/// goes on.
pub const DISMISSED_PER_TURN_MAX: usize = 256;

/// Operations that stay in one batch because they are one change. Full: a programming error; a
/// message through more overlapping subscriptions of several filters may be cut.
pub const TRANSACTION_OPERATIONS_MAX: usize = 64;

/// Sessions and subscriptions to which new rules are applied in one turn. Full: the next tick of the timers, 8 ms
/// later, goes on. A million sessions take some ten seconds.
pub const REVIEWS_PER_TURN_MAX: usize = 1024;

/// Time after which is asked again about subscriptions of which nobody could tell whether they are allowed.
pub const SILENCE: Duration = Duration::from_secs(10);

/// Sessions of which arbiters are told at once when nodes came or went. Full: the next tick, 20 ms later, goes on. A
/// million sessions take some five seconds.
pub const REPORTS_PER_TICK_MAX: usize = 4096;

/// Sessions looked at in one tick for those that leave a node that gives its clients away. Full: the next tick, 20 ms later,
/// goes on.
pub const DEPARTURE_LOOKS_MAX: usize = 1024;

/// Sessions that leave a shard in one tick at the most, whatever rate is wanted. Full: as above.
pub const DEPARTURES_PER_TICK_MAX: u64 = 256;

/// Sessions of absent clients that a shard has offered to other nodes and still has. Full: no more leave until some have
/// arrived, or were not taken.
pub const OFFERS_MAX: usize = 256;

/// Retained messages of which other nodes are told at once. Full: the next tick, 20 ms later, goes on.
pub const NEWS_PER_TICK_MAX: usize = 2048;

/// Retained messages in one RPC to another node. Full: the next RPC takes the rest.
pub const REPLICAS_PER_LETTER_MAX: usize = 256;

/// Bytes of retained messages in one RPC to another node; a single message may be larger. Full: as above.
pub const REPLICAS_BYTES_MAX: usize = 256 << 10;

/// Topics that are looked at for one RPC with what another node has missed. Full: it asks for the rest.
pub const REPLICA_LOOKS_MAX: usize = 4096;

/// Topics that a node says to know when it asks for what it has missed; those of one slice go together. Full: it asks
/// about others later.
pub const KNOWN_PER_LETTER_MAX: usize = 4096;

/// Filters for which a shard that has not caught up fetches retained messages at once. Full: other subscriptions ask again.
pub const LOOKUPS_MAX: usize = 64;

/// Filters of which such a shard remembers that their messages are here: some 1 MB. Full: it forgets them, and fetches again.
pub const LOOKED_UP_MAX: usize = 1 << 16;

/// Topics that have no retained message any more and are remembered, on all shards together: some 50 MB. Full: the oldest
/// is forgotten, and a node that was away may bring back what was removed.
pub const REMOVALS_MAX: usize = 1 << 18;

/// Topics of retained messages delivered as they were published that a subscription's replay remembers in a cluster. Full: an
/// older message that is on its way from another node's disk may follow.
pub const SUPERSEDED_MAX: usize = 4096;

/// Messages that all sessions of a shard remember while older sessions of their clients may bring the same: some 25 MB. Full:
/// further ones may come twice.
pub const TWINS_MAX: usize = 1 << 20;

/// Those of them that a session takes along to another node, 8 bytes each. Full: further ones may come twice.
pub const TWINS_GIVEN_MAX: usize = 1 << 14;

/// Sessions, and messages that they remember, that are forgotten at once when no older session can be found any more. Full: the
/// next tick, 20 ms later, goes on. A million take some five seconds.
pub const TWINS_FORGOTTEN_MAX: usize = 4096;

/// Messages for a session that is on its way from another node, kept in memory until it is here. Full: further
/// ones come before them. As many again that are passed on to it: further ones come only if it is known by then that they are meant.
pub const ASIDE_MAX: usize = 4096;

/// Numbers kept for what comes last of a session from another node, so that it stands before what the session got by
/// itself. Full: the rest stands behind that.
pub const TAIL_NUMBERS: u64 = 1 << 16;

/// Answers of the control side about rights that a shard remembers. Full: those that nobody needed lately are asked for again.
pub const DECISIONS_MAX: usize = 1 << 16;

/// Those about one client within the time for which the first of them holds. Full: what else it does is asked about each time,
/// so that nobody can have forgotten what is known of others.
pub const DECISIONS_PER_CLIENT_MAX: u32 = 1 << 13;

/// Attributes of one client. Full: it does not get another one.
pub const ATTRIBUTES_MAX: usize = 16;

/// Bytes of an attribute's name. Full: the client does not have it.
pub const ATTRIBUTE_NAME_BYTES_MAX: usize = 64;

/// Bytes of an attribute's text. Full: the client does not have it, as a part of it may be another's.
pub const ATTRIBUTE_BYTES_MAX: usize = 256;

/// Bytes of the user properties with which a client connects that attributes can be made from. Full: the rest is left out.
pub const USER_PROPERTY_BYTES_MAX: usize = 4096;

/// Denials that a shard tells operators of in a second. Full: the rest is counted.
pub const DENIALS_PER_S_MAX: u64 = 50;

/// Clients of which a shard remembers that they have gone lately. Full: the one that was not seen for longest begins anew.
pub const DEPARTURES_MAX: usize = 1 << 16;

/// Groups of places for clients and addresses that have connected through a listener lately, and places in each: 1 MB for a listener
/// that limits how often each may. Full: one of the group begins anew.
pub const CONNECT_RATE_GROUPS: usize = 1 << 13;

/// See [`CONNECT_RATE_GROUPS`]. Full: one of them begins anew.
pub const CONNECT_RATES_PER_GROUP: usize = 8;

/// Work for one inquiry of an operator, 0.1 to 0.4 ms: sessions looked at, and more for what lies further away, such as a
/// connection or a subscription. Full: who asks goes on from there.
pub const INQUIRY_WORK_MAX: usize = 4096;

/// Rows in the answer to one inquiry. Full: as above.
pub const INQUIRY_ROWS_MAX: usize = 256;

/// Groups of places for diagnostics of clients, and places in each: some 120 KB for a shard, once there was one. Full: the
/// oldest in the client's group makes place.
pub const TROUBLE_GROUPS: usize = 256;

/// See [`TROUBLE_GROUPS`]. Full: the oldest makes place.
pub const TROUBLES_PER_GROUP: usize = 8;

/// Examples that are listed for each cause of drops. Full: older ones are omitted.
pub const DROP_EXAMPLES_MAX: usize = 5;

/// Bytes of a topic that are noted with a diagnostic. Full: the rest is cut off.
pub const TROUBLE_TOPIC_BYTES_MAX: usize = 256;

/// Bytes of packets of watched clients that are told in a second. Full: the rest of the second is not shown, and counted.
pub const SIGHT_BYTES_PER_S_MAX: usize = 1 << 20;

/// Messages in a stored session's queue in memory at which the next page is read. Full: what comes
/// is on the disk only, as long as something before it is.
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

/// Sessions, and deliveries in flight, looked at in one turn for those that hold much memory. Full: the next turn goes on.
pub const SWEEP_WORK_MAX: usize = 8192;

/// Sessions of earlier runs whose queues are measured at once. Full: the next when one is.
pub const COUNTS_MAX: usize = 16;

/// Sessions looked at in one turn for one whose queue is to be measured. Full: the next turn goes on.
pub const COUNT_STEPS_MAX: usize = 1024;

/// Bytes of frames that nobody waits for, of which their node has not been told that they have come. Full: it is told; otherwise that
/// takes until the next tick.
pub const UNTOLD_BYTES_MAX: usize = 64 * 1024;

/// Bytes of simple publishes that go to another shard as one entry. Full: the next entry takes the
/// rest.
pub const PACKETS_BYTES_MAX: usize = 16 * 1024;

/// Packets of a connection whose routes are requested, or whose retained messages are stored, in one round trip. Full: the next
/// ones take another.
pub const LOOKAHEAD_PACKETS_MAX: usize = 128;

/// Messages taken from a session's queue for its client at once. Full: the rest goes out when the
/// client acknowledges or the driver has sent what it holds.
pub const PUMP_MESSAGES_MAX: usize = 256;

/// Payload bytes from which receivers share one copy instead of having their own. Full: shared.
pub const SHARED_PAYLOAD_MIN: usize = 4096;

/// Publishes of the engine itself (wills, delayed messages, redispatched ones) that wait for a
/// route or for room in a ring. Full: timers that would make more are put off.
pub const BACKLOG_MAX: usize = 65_536;

/// Republish actions in a row. Full: the next is discarded and counted, which ends a cycle of rules.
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
pub const DELAYED_UNDER_WAY_BYTES_MAX: usize = 16 << 20;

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

/// Memory that a remembered route may take on average. Full: the least used routes are forgotten.
pub const ROUTE_BYTES_PER_TOPIC: usize = 1024;

/// Retained messages asked for at once on behalf of a new subscription. Full: the next chunk is
/// asked for when this one has gone out.
pub const RETAINED_CHUNK_MAX: usize = 128;

/// Retained topics that wildcard searches skip in one turn, for all subscriptions together: about 2 ms. Full: they go on
/// after a short pause.
pub const RETAINED_SKIPS_PER_TURN_MAX: usize = 2048;

/// Filters of one SUBSCRIBE that are registered in one turn. Full: the next tick of the timers, 8 ms later, goes on.
pub const FILTERS_PER_TURN_MAX: usize = 4096;

/// Messages taken from an absent member of a shared subscription at once. Full: the next page follows when a connected
/// member's queue is empty.
pub const GROUP_BACKLOG_PAGE_MAX: usize = 256;

/// Longest time after a pause of the process in which no connection times out. Full: timeouts apply again.
pub const PAUSE_GRACE_MAX: Duration = Duration::from_secs(10);

/// Filters that are looked at in one call to find what another node has asked for: less than a millisecond. Full: the
/// search goes on in the next turn.
pub const SURVEYED_FILTERS_MAX: usize = 4096;

/// Shards of other nodes whose answers are collected at the same time, each some 16 MB, and the texts of filters with
/// wildcards. Full: further ones wait until one has all, or has asked for nothing for a second.
pub const SURVEYS_MAX: usize = 4;

/// Tickets of QoS 2 messages that are kept for one link, about 150 bytes each; fewer than there are packet ids. Full: the oldest is
/// forgotten, and its message comes twice if it comes again.
pub const TICKETS_MAX: usize = 60_000;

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
    "an entry has room for more than one usual publish"
);
const _: () = assert!(
    NEWS_PER_TICK_MAX >= REPLICAS_PER_LETTER_MAX,
    "a tick has a RPC"
);
const _: () = assert!(
    RING_RESERVE * 4 <= RING_ENTRIES_MIN,
    "most of a ring is for publishes"
);

/// For how long tickets of QoS 2 messages are remembered, and where sessions came from. Full: what is repeated later can come twice.
pub const TICKET_AGE_MAX: Duration = Duration::from_hours(1);

/// Sessions of a shard of which it is remembered where they came from, about 200 bytes each. Full: the one that came first is
/// forgotten: a QoS 2 message from before that time can come twice, and what is passed on does not come.
pub const STAYS_MAX: usize = 1 << 17;

/// Those of them that are forgotten at once for their age. Full: more are half a minute later.
pub const STAYS_FORGOTTEN_MAX: usize = 4096;

/// Nodes that a session remembers to have left. Full: the first is forgotten, and what it has got there can come twice.
pub const FORMER_STAYS_MAX: usize = 4;

/// Further ones that it remembers because messages may be passed on from there. Full: the first is forgotten, and those do not come.
pub const OWED_STAYS_MAX: usize = 28;

/// Filters that a shard goes on wanting for sessions that have left while a node was out of reach, about 80 bytes each. Full: what
/// that node publishes in the moment when it comes back may not reach further ones.
pub const FILTERS_LEFT_MAX: usize = 1 << 20;

/// Those of them that are withdrawn at once. Full: the next tick, 20 ms later, goes on.
pub const FILTERS_WITHDRAWN_MAX: usize = 1024;

/// Packet ids that a client can release on its new node before it repeats a QoS 2 message there. Full: that can come twice.
pub const RELEASED_MAX: usize = 256;

/// Tickets that a shard has sought at once. Full: further publishes wait for the next round, 20 ms later.
pub const SOUGHT_MAX: usize = 1024;

/// Places of which it is known that they have a QoS 2 message that comes again. Full: sessions of others get it twice.
pub const WITNESSES_MAX: usize = 1024;

/// Shared subscriptions of a topic among which several are told apart that one place has served. Full: further ones can get a
/// QoS 2 message twice that comes again.
pub const GROUPS_SEARCHED_MAX: usize = 10;
