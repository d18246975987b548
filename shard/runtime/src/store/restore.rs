//! A start: everything that is stored goes to the engines of those shards that own it now.
//!
//! Some threads read, this one deals, and one for each shard takes its share in. Shares come in rounds:
//! in each, a shard takes in its sessions, passes on to every other shard what that must know of
//! them, and waits for the same from all others. So what an engine sees, and in which order, is the
//! same at every start from the same store.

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

use super::ahead::Ahead;
use super::restored::Found;
use crate::limits::{PART_BYTES, READERS_MAX, ROUND_RECORDS, ROUNDS_AHEAD_MAX};
use crate::start_error::StartError;

/// What one shard takes in during a round.
#[derive(Debug, Default)]
struct Share {
    sessions: Vec<StoredSession>,
    retained: Vec<StoredRetained>,
    delayed: Vec<StoredDelayed>,
}

/// What is read, and how.
#[derive(Clone, Copy)]
pub(crate) struct Source<'a> {
    pub(crate) database: &'a Database,
    pub(crate) clock: WallClock,
    /// That of the process's hashes, which place everything.
    pub(crate) seed: Seed,
    /// Once it is set, the rest is not read.
    pub(crate) called_off: &'a AtomicBool,
}

impl Source<'_> {
    pub(super) fn read(&self, read: &Read) -> Answer {
        self.database.read(read, self.clock)
    }

    /// What is asked at a start: for sessions in parts, because they are many.
    fn questions(&self) -> Result<Vec<Read>, StartError> {
        let cuts = self.database.cut_sessions(PART_BYTES);
        let cuts = cuts.map_err(|error| StartError::Store(error.to_string()))?;
        let starts = [None].into_iter().chain(cuts.iter().copied().map(Some));
        let ends = cuts.iter().copied().map(Some).chain([None]);
        let part = |(from, until): (Option<Number>, _)| Read::Sessions {
            after: from.map(|from| Number(from.0 - 1)),
            until,
        };
        let rest = [
            Read::Retained { after: None },
            Read::Delayed { after: None },
        ];
        Ok(starts.zip(ends).map(part).chain(rest).collect())
    }
}

/// Reads everything and gives it to `engines`, which are those of all shards in their order.
pub(crate) fn restore(
    source: Source<'_>,
    engines: &mut [Engine],
    now: Instant,
) -> Result<Found, StartError> {
    let count = engines.len();
    let placement = engines.first().map(Engine::placement).unwrap_or_default();
    let questions = source.questions()?;
    let (deals, shares): (Vec<_>, Vec<_>) = engines
        .iter()
        .map(|_| mpsc::sync_channel(ROUNDS_AHEAD_MAX))
        .unzip();
    thread::scope(|scope| {
        for ((engine, shares), peers) in engines.iter_mut().zip(shares).zip(Peers::mesh(count)) {
            let name = format!("restore-{}", peers.own.0);
            thread::Builder::new()
                .name(name)
                .spawn_scoped(scope, move || take_in(engine, &shares, &peers, now))
                .map_err(|error| StartError::Thread(error.to_string()))?;
        }
        // Shards leave time, even where there is one processor for each.
        let readers = READERS_MAX.min(count + 1);
        let mut ahead = Ahead::start(scope, source, &questions, readers)?;
        let mut dealer = Dealer {
            called_off: source.called_off,
            seed: source.seed,
            placement,
            deals,
            round: (0..count).map(|_| Share::default()).collect(),
            records: 0,
            found: Found::default(),
        };
        while let Some(answer) = ahead.next()? {
            dealer.take(answer)?;
        }
        dealer.deal()?;
        Ok(dealer.found)
    })
}

/// The end of a round of one shard, towards all others.
struct Peers {
    own: ShardId,
    /// The other shards in their order.
    others: Vec<Peer>,
}

/// Another shard: what goes to it and what comes from it.
struct Peer {
    shard: ShardId,
    to: SyncSender<Vec<Restored>>,
    from: Receiver<Vec<Restored>>,
}

impl Peers {
    /// Channels between all shards, with room for one round: all of a shard's are empty when it comes
    /// to its next one.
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

/// One shard's thread: takes in what it is dealt, until there is no more or another shard's thread has
/// ended early.
fn take_in(engine: &mut Engine, shares: &Receiver<Share>, peers: &Peers, now: Instant) {
    for share in shares {
        let mut told: Vec<Vec<Restored>> = peers.others.iter().map(|_| Vec::new()).collect();
        for session in share.sessions {
            for (to, restored) in engine.restore_session(&session, now) {
                match peers.others.binary_search_by_key(&to, |peer| peer.shard) {
                    Ok(place) => told[place].push(restored),
                    Err(_) => engine.restore_for(peers.own, &restored),
                }
            }
        }
        for (peer, told) in peers.others.iter().zip(told) {
            if peer.to.send(told).is_err() {
                return;
            }
        }
        for peer in &peers.others {
            let Ok(told) = peer.from.recv() else {
                return;
            };
            for restored in told {
                engine.restore_for(peer.shard, &restored);
            }
        }
        for retained in share.retained {
            engine.restore_retained(retained, now);
        }
        for delayed in share.delayed {
            engine.restore_delayed(delayed, now);
        }
    }
}

/// Deals what was read to the owners.
struct Dealer<'a> {
    called_off: &'a AtomicBool,
    seed: Seed,
    placement: Placement,
    deals: Vec<SyncSender<Share>>,
    /// What the shards get next.
    round: Vec<Share>,
    /// Records in it.
    records: usize,
    found: Found,
}

impl Dealer<'_> {
    fn take(&mut self, answer: Answer) -> Result<(), StartError> {
        match answer {
            Answer::Sessions(chunk) => self.take_sessions(chunk),
            Answer::Retained(chunk) => self.take_retained(chunk),
            Answer::Delayed(chunk) => self.take_delayed(chunk),
            Answer::Unreadable => {
                let reason = "the store can't be read, see the log";
                return Err(StartError::Store(reason.into()));
            }
            Answer::Flights(_)
            | Answer::Measured { .. }
            | Answer::Oldest(_)
            | Answer::Queue(_)
            | Answer::Receipts(_) => unreachable!("nobody asked that"),
        }
        self.deal_if_enough()
    }

    fn take_sessions(&mut self, chunk: SessionsChunk) {
        self.found.damaged += chunk.damaged;
        for session in chunk.sessions {
            self.found.sessions += 1;
            self.found.subscriptions += session.subscriptions.len() as u64;
            self.records += 1 + session.subscriptions.len();
            let home = self
                .placement
                .home(session.client.as_str(), self.round.len(), self.seed);
            self.round[home.index()].sessions.push(session);
        }
    }

    fn take_retained(&mut self, chunk: RetainedChunk) {
        self.found.damaged += chunk.damaged;
        for retained in chunk.messages {
            self.found.retained += u64::from(!retained.message.payload().is_empty());
            self.records += 1;
            let topic = TopicKey::new(retained.message.topic(), self.seed);
            let owner = topic.owner(self.round.len());
            self.round[owner.index()].retained.push(retained);
        }
    }

    fn take_delayed(&mut self, chunk: DelayedChunk) {
        self.found.damaged += chunk.damaged;
        for delayed in chunk.messages {
            self.found.delayed += 1;
            self.records += 1;
            // Other nodes know a message that comes again if it comes from the same shard.
            let owner = delayed.key.number.shard().index() % self.round.len();
            self.round[owner].delayed.push(delayed);
        }
    }

    fn deal_if_enough(&mut self) -> Result<(), StartError> {
        if self.records < ROUND_RECORDS {
            return Ok(());
        }
        self.deal()
    }

    /// Gives every shard its share of the round, an empty one too.
    fn deal(&mut self) -> Result<(), StartError> {
        if self.called_off.load(Ordering::Relaxed) {
            return Err(StartError::CalledOff);
        }
        self.records = 0;
        for (share, deal) in self.round.iter_mut().zip(&self.deals) {
            let share = core::mem::take(share);
            deal.send(share)
                .map_err(|_| StartError::Thread("a store reader ended early".into()))?;
        }
        Ok(())
    }
}
