//! Streams and queues: those that a shard leads, and the readers of its sessions. See `design/streams.md`.
//!
//! [`Streams`] has the state. [`StreamHandler`] changes it and the tables that it borrows, and returns a
//! [`StreamAction`] for what concerns other shards, nodes or clients.
//!
//! | File | Job |
//! | --- | --- |
//! | `declarations.rs` | creates and deletes streams as the catalog says |
//! | `leading.rs` | loads, purges and runs the streams of this shard |
//! | `reading.rs` | starts and stops the readers of sessions |
//! | `delivery.rs` | what a reader's client gets next; `properties.rs` builds it |
//! | `rpc.rs` | requests and replies between readers, operators and leaders |
//! | `depth.rs` | full queues, and the transfer of dead letters |
//!
//! `leaders.rs` and `readers.rs` are the two tables, and `leader.rs` and `reader.rs` one row of each. A leader stores its messages
//! with `log.rs`, answers readers and finds their gaps in `requests.rs`, and leases to consumers in `queue.rs`.

mod codec;
mod declarations;
mod delivery;
mod depth;
mod full;
mod indexer;
mod leader;
mod leaders;
mod leading;
mod lifecycle;
pub(crate) mod limits;
mod log;
mod matches;
mod properties;
mod queue;
mod reader;
mod readers;
mod reading;
mod requests;
mod rpc;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::sync::Arc;

use shard_replication::{Endpoint, PartitionId};
use shard_topics::SubscriptionId;
use store_model::stream_client;
use wire_message::{Instant, ShardId};

use self::full::FullQueues;
use self::leader::Leader;
use self::leaders::Leaders;
use self::lifecycle::Lifecycle;
use self::limits::TICK;
use self::log::Log;
use self::readers::Readers;
use crate::catalog::Catalog;
use crate::clients::{Connections, FilteredSessions, Sessions, TimerId, Timers};
use crate::interface::{
    BlockNotice, ControlRequestId, Interested, StreamBody, StreamMismatch, StreamReply, StreamRpc,
};
use crate::key::{ConnectionKey, SessionKey, SubscribeKey};
use crate::metrics::Counters;
use crate::persistence::Persistence;
use crate::rng::Rng;
use crate::routing::Router;
use crate::settings::{Settings, ShardInfo};

pub(crate) use self::delivery::NextDelivery;
pub(crate) use self::leading::DeadLetter;
pub(crate) use self::reader::StreamReader;

/// A shard's part in streams and queues.
#[derive(Debug, Default)]
pub(crate) struct Streams {
    leaders: Leaders,
    readers: Readers,
    full: FullQueues,
    /// Admin queries with their deadlines, by requester.
    queries: BTreeMap<u64, (ControlRequestId, Instant, StreamRpc)>,
    /// Announcements of filters that are not in force everywhere yet.
    unconfirmed: usize,
    /// When existing shared subscriptions become the consumers of new queues.
    convert_at: Option<Instant>,
    /// Whether a [`StreamAction::Wake`] has not been followed by its run yet.
    is_awake: bool,
    is_ticking: bool,
}

/// What the engine must do for streams, in the order in which they are returned.
#[derive(Debug)]
pub(crate) enum StreamAction {
    /// Run the leaders and readers at the end of this call.
    Wake,
    /// Pass a request or reply to another shard of this node.
    SendToShard(ShardId, StreamRpc),
    /// Send it on a channel, by default to the node that leads the stream.
    SendToNode(Option<Endpoint>, StreamRpc),
    /// Answer an operator.
    Reply(ControlRequestId, StreamReply),
    /// Announce a stream's filter to all nodes, and report the confirmations that this needs.
    AnnounceFilter(Interested),
    /// Announce a consumer that has become a member of a shared subscription.
    AnnounceMember(Interested),
    Withdraw(Interested),
    /// Tell all shards that a queue refuses publishers, or no longer does.
    Block(BlockNotice),
    /// A SUBACK need not wait for this reader any longer.
    Subscribed(SubscribeKey),
    /// Disconnect a client whose SUBACK has waited for its stream for `store.wait_max`.
    Disconnect(ConnectionKey),
    /// Check that these members of shared subscriptions may consume the queues that they now read.
    Authorize(Vec<(SessionKey, SubscriptionId)>),
}

/// The streams, with what they may touch during one call.
pub(crate) struct StreamHandler<'a> {
    pub(crate) streams: &'a mut Streams,
    pub(crate) catalog: &'a Catalog,
    pub(crate) sessions: &'a mut Sessions,
    pub(crate) connections: &'a Connections,
    pub(crate) filtered: &'a FilteredSessions,
    pub(crate) router: &'a mut Router,
    pub(crate) store: &'a mut Persistence,
    pub(crate) timers: &'a mut Timers,
    pub(crate) counters: &'a mut Counters,
    pub(crate) rng: &'a mut Rng,
    pub(crate) settings: &'a Settings,
    pub(crate) info: &'a ShardInfo,
    /// The number of partitions, in a cluster.
    pub(crate) partitions: Option<u16>,
    /// Whether this shard leads a partition and has loaded it. True for `None`.
    pub(crate) serves: &'a dyn Fn(Option<u16>) -> bool,
    pub(crate) now: Instant,
    pub(crate) actions: Vec<StreamAction>,
}

/// The sender of a request, as its leader sees it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Requester {
    /// The channel to its node; `None` on this node.
    channel: Option<Endpoint>,
    shard: ShardId,
    id: u64,
}

/// Replies to send, each with the sequence number of its request.
type Replies = Vec<(Requester, u64, StreamBody)>;

impl Streams {
    /// Whether any stream is declared, stored, read or queried here.
    pub(crate) const fn is_in_use(&self) -> bool {
        self.is_ticking
    }

    /// Arms the timer for [`StreamHandler::tick`], unless it is armed.
    pub(crate) fn arm(&mut self, timers: &mut Timers, at: Instant) {
        if !core::mem::replace(&mut self.is_ticking, true) {
            timers.schedule(at, TimerId::Streams);
        }
    }

    /// Begins the run that follows a [`StreamAction::Wake`].
    pub(crate) const fn begin_run(&mut self) {
        self.is_awake = false;
    }

    /// The streams with messages that differ from the configuration.
    pub(crate) fn mismatches(&self) -> Vec<(Arc<str>, StreamMismatch)> {
        self.leaders.mismatches()
    }

    /// Asserts what holds between turns.
    pub(crate) fn check_invariants(&self, sessions: &Sessions) {
        self.leaders.check_invariants();
        self.readers.check_invariants(|key, id| {
            let session = sessions.get(key);
            session.is_some_and(|it| it.subscriptions.contains(id.to_bits()))
        });
    }
}

impl StreamHandler<'_> {
    /// Does the periodic work: declarations, retention, timeouts and heartbeats.
    pub(crate) fn tick(&mut self) {
        let now = self.now;
        self.reconcile_all();
        if self.streams.convert_at.take_if(|at| *at <= now).is_some() {
            self.convert_groups(true);
        }
        self.watch_full_queues();
        let mut is_used = self.streams.readers.tick(now) || self.catalog.names().next().is_some();
        for index in self.streams.leaders.indices() {
            if let Some(leader) = self.streams.leaders.touch(index) {
                leader.tick(now, self.store);
                is_used = true;
            }
        }
        is_used |= !self.streams.queries.is_empty();
        self.repeat_queries();
        for (name, requester, body) in self.streams.readers.report_offline(now) {
            self.ask_leader(name, (requester, 0), body);
        }
        self.streams.is_ticking = is_used;
        if is_used {
            self.timers.schedule(now + TICK, TimerId::Streams);
            self.wake();
        }
    }

    fn wake(&mut self) {
        if !core::mem::replace(&mut self.streams.is_awake, true) {
            self.actions.push(StreamAction::Wake);
            self.streams.arm(self.timers, self.now + TICK);
        }
    }

    fn home(&self, name: &str) -> (ShardId, Option<PartitionId>) {
        stream_home(name, self.partitions, self.settings, self.info)
    }

    /// Whether this shard would have loaded the stream if it were stored.
    fn leads(&self, name: &str) -> bool {
        let (shard, partition) = self.home(name);
        shard == self.info.shard && (self.serves)(partition.map(|it| it.0))
    }
}

/// The shard of a stream on this node, and its partition in a cluster with that many `partitions`.
pub(crate) fn stream_home(
    name: &str,
    partitions: Option<u16>,
    settings: &Settings,
    info: &ShardInfo,
) -> (ShardId, Option<PartitionId>) {
    let client = stream_client(name);
    let partition = partitions.map(|it| PartitionId::of(client.as_str(), it));
    let placed = || {
        settings
            .placement()
            .home(client.as_str(), info.shards, info.seed)
    };
    (
        partition.map_or_else(placed, |it| it.shard(info.shards)),
        partition,
    )
}
