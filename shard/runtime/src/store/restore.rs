//! Restores stored state at startup, into the engines of the shards that now own it.
//!
//! Reader threads scan the store, the calling thread dispatches the records, and one thread per shard applies them.
//! Work proceeds in rounds: each shard restores its sessions, sends the resulting updates to every other shard, and
//! waits for theirs. The order of an engine's inputs is therefore deterministic for a given store.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread;

use shard_engine::{Engine, Restored};
use shard_topics::TopicKey;
use store_model::{
    Answer, DelayedChunk, Number, Read, RetainedChunk, SessionsChunk, StoredDelayed,
    StoredRetained, StoredSession, WallClock,
};
use store_rocks::Database;
use wire_message::{Instant, Placement, Seed, ShardId};

use super::read_ahead::ReadAhead;
use super::restored::RestoreCounts;
use crate::limits::{RANGE_BYTES, READERS_MAX, ROUND_RECORDS, ROUNDS_AHEAD_MAX};
use crate::start_error::StartError;

/// One shard's records in one round.
#[derive(Debug, Default)]
struct RestoreBatch {
    sessions: Vec<StoredSession>,
    retained: Vec<StoredRetained>,
    delayed: Vec<StoredDelayed>,
}

/// The database to restore from, and the parameters of the restore.
#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    pub(crate) database: &'a Database,
    pub(crate) clock: WallClock,
    /// The hash seed that assigns records to shards.
    pub(crate) seed: Seed,
    /// Set to abort the restore.
    pub(crate) cancelled: &'a AtomicBool,
}

impl Source<'_> {
    pub(super) fn read(&self, read: &Read) -> Answer {
        self.database.read(read, self.clock)
    }

    /// The reads that cover all state. Sessions are numerous, so they are split into ranges.
    fn requests(&self) -> Result<Vec<Read>, StartError> {
        let boundaries = self.database.session_split_points(RANGE_BYTES);
        let mut boundaries = boundaries.map_err(|error| StartError::Store(error.to_string()))?;
        // The sessions of a partition are loaded when this node becomes its leader.
        let end = Number::FIRST_REPLICATED;
        boundaries.retain(|boundary| *boundary < end);
        let starts = [None]
            .into_iter()
            .chain(boundaries.iter().copied().map(Some));
        let ends = boundaries.iter().copied().map(Some).chain([Some(end)]);
        let range = |(from, until): (Option<Number>, _)| Read::Sessions {
            after: from.map(|from| Number(from.0 - 1)),
            until,
        };
        let rest = [
            Read::Retained { after: None },
            Read::Delayed { after: None },
        ];
        Ok(starts.zip(ends).map(range).chain(rest).collect())
    }
}

/// Loads all stored state into `engines`, which must be in shard order.
pub(crate) fn restore(
    source: Source<'_>,
    engines: &mut [Engine],
    now: Instant,
) -> Result<RestoreCounts, StartError> {
    let count = engines.len();
    let placement = engines.first().map_or_default(Engine::placement);
    let requests = source.requests()?;
    let (senders, batches): (Vec<_>, Vec<_>) = engines
        .iter()
        .map(|_| mpsc::sync_channel(ROUNDS_AHEAD_MAX))
        .unzip();
    thread::scope(|scope| {
        for ((engine, batches), peers) in engines.iter_mut().zip(batches).zip(Peers::mesh(count)) {
            let name = format!("restore-{}", peers.own.0);
            thread::Builder::new()
                .name(name)
                .spawn_scoped(scope, move || restore_shard(engine, &batches, &peers, now))
                .map_err(|error| StartError::Thread(error.to_string()))?;
        }
        // The restore threads do not saturate their CPUs, so readers can run beside them.
        let readers = READERS_MAX.min(count + 1);
        let mut read_ahead = ReadAhead::start(scope, source, &requests, readers)?;
        let mut dispatcher = Dispatcher {
            cancelled: source.cancelled,
            seed: source.seed,
            placement,
            senders,
            round: (0..count).map(|_| RestoreBatch::default()).collect(),
            records: 0,
            counts: RestoreCounts::default(),
        };
        while let Some(answer) = read_ahead.next()? {
            dispatcher.add_chunk(answer)?;
        }
        dispatcher.dispatch()?;
        Ok(dispatcher.counts)
    })
}

/// One shard's channels for the exchange at the end of a round.
struct Peers {
    own: ShardId,
    /// Sorted by shard.
    others: Vec<Peer>,
}

/// The channels to and from another shard.
struct Peer {
    shard: ShardId,
    to: SyncSender<Vec<Restored>>,
    from: Receiver<Vec<Restored>>,
}

impl Peers {
    /// Connects all pairs of shards. A capacity of one suffices, because a shard drains its channels in every round.
    fn mesh(count: usize) -> Vec<Self> {
        let shards = (0..=u8::MAX).map(ShardId).take(count);
        let mut peers: Vec<_> = shards
            .map(|own| Self {
                own,
                others: Vec::new(),
            })
            .collect();
        for low in 0..count {
            for high in low + 1..count {
                let (up, from_low) = mpsc::sync_channel(1);
                let (down, from_high) = mpsc::sync_channel(1);
                let (lower, higher) = (peers[low].own, peers[high].own);
                peers[low].others.push(Peer {
                    shard: higher,
                    to: up,
                    from: from_high,
                });
                peers[high].others.push(Peer {
                    shard: lower,
                    to: down,
                    from: from_low,
                });
            }
        }
        for one in &mut peers {
            one.others.sort_by_key(|peer| peer.shard);
        }
        peers
    }
}

/// Applies one shard's batches until there are no more, or another restore thread exits early.
fn restore_shard(
    engine: &mut Engine,
    batches: &Receiver<RestoreBatch>,
    peers: &Peers,
    now: Instant,
) {
    for batch in batches {
        let mut updates: Vec<Vec<Restored>> = peers.others.iter().map(|_| Vec::new()).collect();
        for session in batch.sessions {
            for (to, restored) in engine.restore_session(&session, now) {
                match peers.others.binary_search_by_key(&to, |peer| peer.shard) {
                    Ok(index) => updates[index].push(restored),
                    Err(_) => engine.restore_for(peers.own, &restored),
                }
            }
        }
        for (peer, updates) in peers.others.iter().zip(updates) {
            if peer.to.send(updates).is_err() {
                return;
            }
        }
        for peer in &peers.others {
            let Ok(updates) = peer.from.recv() else {
                return;
            };
            for restored in updates {
                engine.restore_for(peer.shard, &restored);
            }
        }
        for retained in batch.retained {
            engine.restore_retained(retained, now);
        }
        for delayed in batch.delayed {
            engine.restore_delayed(delayed, now);
        }
    }
}

/// Assigns records to the shards that own them.
struct Dispatcher<'a> {
    cancelled: &'a AtomicBool,
    seed: Seed,
    placement: Placement,
    senders: Vec<SyncSender<RestoreBatch>>,
    /// The current round's batches, indexed by shard.
    round: Vec<RestoreBatch>,
    /// The number of records in `round`.
    records: usize,
    counts: RestoreCounts,
}

impl Dispatcher<'_> {
    fn add_chunk(&mut self, answer: Answer) -> Result<(), StartError> {
        match answer {
            Answer::Sessions(chunk) => self.add_sessions(chunk),
            Answer::Retained(chunk) => self.add_retained(chunk),
            Answer::Delayed(chunk) => self.add_delayed(chunk),
            Answer::Unreadable => {
                let reason = "the store can't be read, see the log";
                return Err(StartError::Store(reason.into()));
            }
            Answer::Flights(_)
            | Answer::Log(_)
            | Answer::LogState(_)
            | Answer::Snapshot(_)
            | Answer::Sequences(_)
            | Answer::Stream(_)
            | Answer::Measured { .. }
            | Answer::Oldest(_)
            | Answer::Queue(_)
            | Answer::Receipts(_) => unreachable!("restore issues no such read"),
        }
        self.dispatch_if_full()
    }

    fn add_sessions(&mut self, chunk: SessionsChunk) {
        self.counts.damaged += chunk.damaged;
        for session in chunk.sessions {
            self.counts.sessions += 1;
            self.counts.subscriptions += session.subscriptions.len() as u64;
            self.records += 1 + session.subscriptions.len();
            let home = self
                .placement
                .home(session.client.as_str(), self.round.len(), self.seed);
            self.round[home.index()].sessions.push(session);
        }
    }

    fn add_retained(&mut self, chunk: RetainedChunk) {
        self.counts.damaged += chunk.damaged;
        for retained in chunk.messages {
            self.counts.retained += u64::from(!retained.message.payload().is_empty());
            self.records += 1;
            let topic = TopicKey::new(retained.message.topic(), self.seed);
            let owner = topic.owner(self.round.len());
            self.round[owner.index()].retained.push(retained);
        }
    }

    fn add_delayed(&mut self, chunk: DelayedChunk) {
        self.counts.damaged += chunk.damaged;
        for delayed in chunk.messages {
            self.counts.delayed += 1;
            self.records += 1;
            // Use the original shard, which keeps each publisher's messages in order.
            let owner = delayed.key.number.shard().index() % self.round.len();
            self.round[owner].delayed.push(delayed);
        }
    }

    fn dispatch_if_full(&mut self) -> Result<(), StartError> {
        if self.records < ROUND_RECORDS {
            return Ok(());
        }
        self.dispatch()
    }

    /// Sends every shard its batch, even an empty one, because all take part in the exchange.
    fn dispatch(&mut self) -> Result<(), StartError> {
        if self.cancelled.load(Ordering::Relaxed) {
            return Err(StartError::Cancelled);
        }
        self.records = 0;
        for (batch, sender) in self.round.iter_mut().zip(&self.senders) {
            let batch = core::mem::take(batch);
            sender
                .send(batch)
                .map_err(|_| StartError::Thread("a store reader ended early".into()))?;
        }
        Ok(())
    }
}
