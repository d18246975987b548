//! Session migration: when a client connects whose session may be on another node, that is found and fetched.
//!
//! ```text
//! Claiming ---> Asking ---> Arriving ---> Admitted
//!     ^           |  ^  (import.rs)           ^
//!     |           |  |                        |
//!     |           |  +-- Ceding <- an older session is here
//!     +-- a later claim is needed             |
//!                 +-- nobody has one: Confirming, if somebody had the client id before
//! ```
//!
//! An offline session migrates the same way, without a connection, when its node is evacuated (`evacuation/offers.rs`).
//! Such a migration yields to any other: the source still has the session, and offers it again.
//!
//! Claims are ordered, and an earlier one never blocks a later one for long: it is refused what it asks for, or it
//! completes and its session moves on. So two migrations cannot deadlock.

mod export;
mod import;
mod merge;
mod metadata;
mod relay;
mod select;
mod table;

use core::time::Duration;

use cluster_link::NodeId;
use cluster_link::link::{Claim, Fetch, Found, Letter, Older, Part, Piece, Verdict};
use store_model::StoredSession;
use wire_message::{ClientId, Instant};

use self::import::{Import, ImportNeeds, RemoteSession};
use crate::clients::Claimed;
use crate::engine::Engine;
use crate::interface::{Address, Outputs};
use crate::key::ConnectionKey;

pub(super) use self::relay::RecoveredObligation;
pub(super) use self::table::Migrations;

/// When a question is asked again that was not answered.
pub(super) const AGAIN: Duration = Duration::from_secs(1);

/// When a node is asked again that had to do something first.
pub(super) const BUSY: Duration = Duration::from_millis(20);

/// The migration of one session to this shard; its client waits to be connected, or is offline.
#[derive(Debug)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "each is a question of its own"
)]
pub(crate) struct Migration {
    client: ClientId,
    /// The connection whose CONNECT waits; `None`: the client is away.
    connection: Option<ConnectionKey>,
    /// Whether the client wants nothing of what was before.
    is_clean: bool,
    /// The claim; 0: the coordinator has not answered.
    epoch: u64,
    /// An earlier claim, which the coordinator may not know; not below the present one: a later one is to follow.
    above: u64,
    voters: u64,
    /// Nodes that had the client id, or may have had it, as any of its claims has told.
    sources: Vec<NodeId>,
    /// Somebody had the client id, perhaps this node.
    was_held: bool,
    /// All nodes are asked, for a session may be where nobody expects it.
    asks_all: bool,
    /// Nodes that were asked and waited for in vain.
    silent: Vec<NodeId>,
    /// Somebody who may have a session has not answered.
    is_unsure: bool,
    /// Another connection has come since the claim, which must be a later one.
    is_renewed: bool,
    /// That claim, and the nodes to be asked by it when what is under way is done.
    renewal: Option<(u64, Vec<NodeId>)>,
    stage: Stage,
    /// Sessions that other nodes have.
    found: Vec<RemoteSession>,
    /// When the wait began.
    begun_at: Instant,
    /// When somebody answered last.
    heard_at: Instant,
    /// When to ask again.
    again_at: Instant,
}

/// How far a migration has come.
#[derive(Debug)]
enum Stage {
    /// Nothing is waited for any more: the CONNECT is about to be taken.
    Admitted,
    /// The session comes.
    Arriving(Box<Import>),
    /// These nodes have not said whether they have a session.
    Asking(Vec<NodeId>),
    /// This node has an older session than that one, which takes over what waits here first.
    Ceding(NodeId),
    /// The coordinator is asked.
    Claiming,
    /// Nobody has a session, though somebody had the client id: the coordinator is asked whether another claim has come
    /// since, to whose node the session may be on its way.
    Confirming,
}

impl Migration {
    pub(crate) const fn new(
        client: ClientId,
        connection: Option<ConnectionKey>,
        is_clean: bool,
        now: Instant,
    ) -> Self {
        Self {
            client,
            connection,
            is_clean,
            epoch: 0,
            above: 0,
            voters: 0,
            sources: Vec::new(),
            was_held: false,
            asks_all: false,
            silent: Vec::new(),
            is_unsure: false,
            is_renewed: false,
            renewal: None,
            stage: Stage::Claiming,
            found: Vec::new(),
            begun_at: now,
            heard_at: now,
            again_at: now,
        }
    }

    /// Another connection waits: its claim is later than that of the one before. Returns that connection, and the
    /// epoch that the claim must exceed.
    pub(super) fn renew(&mut self, key: ConnectionKey) -> (Option<ConnectionKey>, u64) {
        self.above = self.above.max(self.epoch);
        match self.stage {
            Stage::Arriving(_) | Stage::Ceding(_) => self.is_renewed = true,
            Stage::Admitted | Stage::Asking(_) | Stage::Claiming | Stage::Confirming => {
                self.found.clear();
                self.stage = Stage::Claiming;
            }
        }
        (self.connection.replace(key), self.above)
    }

    /// The last claim.
    fn last_epoch(&self) -> u64 {
        let renewal = self.renewal.as_ref().map_or(0, |(epoch, _)| *epoch);
        self.epoch.max(renewal)
    }

    /// The last claim, if its answer is not awaited.
    fn last_answered(&self) -> Option<u64> {
        (!matches!(self.stage, Stage::Claiming)).then(|| self.last_epoch())
    }

    pub(crate) const fn claimed(&self) -> Claimed {
        Claimed {
            epoch: self.epoch,
            voters: self.voters,
            is_unsure: self.is_unsure,
        }
    }

    /// Begins to ask who may have a session, by a claim that has told of some.
    fn begin_asking(&mut self, epoch: u64, holders: &[NodeId]) {
        self.epoch = epoch;
        // What an earlier claim has told may be the only trace.
        let new = holders.iter().filter(|node| !self.sources.contains(node));
        let new: Vec<NodeId> = new.copied().collect();
        self.sources.extend(new);
        (self.asks_all, self.is_unsure) = (false, false);
        self.silent.clear();
        self.found.clear();
        self.stage = Stage::Asking(self.sources.clone());
    }

    fn fetch(&self, part: Part) -> Letter {
        Letter::Fetch(Fetch {
            client: self.client.as_str().into(),
            epoch: self.epoch,
            is_late: false,
            part,
        })
    }
}

impl Engine {
    pub(super) fn migration_of(&mut self, client: u64) -> Option<&mut Migration> {
        self.cluster.migrations.active.get_mut(&client)
    }

    pub(super) fn take_migration(&mut self, client: u64) -> Option<Migration> {
        self.cluster.migrations.active.remove(&client)
    }

    pub(super) fn put_migration(&mut self, client: u64, one: Migration) {
        self.cluster.migrations.active.insert(client, one);
    }

    /// Asks for what a migration waits for, perhaps again.
    pub(super) fn drive_migration(&mut self, client: u64, now: Instant, out: &mut Outputs) {
        let Some(own) = self.cluster.members.set().map(|members| members.own) else {
            return;
        };
        let Some(one) = self.migration_of(client) else {
            return;
        };
        one.again_at = now + AGAIN;
        let above = one.above;
        let confirms = if matches!(one.stage, Stage::Confirming) {
            one.epoch
        } else {
            0
        };
        let (nodes, letter) = match &one.stage {
            Stage::Admitted => return,
            Stage::Arriving(import) => match import.wants {
                ImportNeeds::Piece(part) => (vec![import.from], one.fetch(part)),
                ImportNeeds::Durable | ImportNeeds::Known(_) => return,
            },
            Stage::Asking(nodes) => {
                let is_clean = one.is_clean;
                (nodes.clone(), one.fetch(Part::Head { is_clean }))
            }
            Stage::Ceding(node) => {
                one.again_at = now + BUSY;
                let (nodes, node) = (vec![*node], own.0);
                (nodes, Letter::Older(Older { client, node }))
            }
            Stage::Claiming | Stage::Confirming => {
                if self.is_warming_up(now) {
                    if let Some(one) = self.migration_of(client) {
                        one.again_at = now + BUSY;
                    }
                } else {
                    let claim = Claim {
                        client,
                        above,
                        confirms,
                    };
                    self.send_claim(claim, now, out);
                }
                return;
            }
        };
        for node in nodes {
            if let Some(to) = self.cluster.members.home_on(node, client) {
                if let Letter::Fetch(fetch) = &letter {
                    self.begin_part(to, fetch.part, now, out);
                }
                self.send_rpc(to, letter.clone(), now, out);
            }
        }
    }

    /// The coordinator has answered a claim.
    pub(super) fn handle_verdict(&mut self, verdict: &Verdict, now: Instant, out: &mut Outputs) {
        let holders = verdict.holders.iter().map(|node| NodeId(*node));
        // Nobody can ask a node to which there has been no link.
        let holders = holders.filter(|node| {
            let home = self.cluster.members.home_on(*node, verdict.client);
            home.is_some_and(|home| home.node.is_some())
        });
        let holders: Vec<NodeId> = holders.collect();
        if self.migration_of(verdict.client).is_none() {
            // It is the answer to a claim that was under way for long, and the coordinator names the others only once.
            for node in holders {
                self.merge(verdict.client, node, now, out);
            }
            return;
        }
        let Some(members) = self.cluster.members.set() else {
            return;
        };
        let Some(one) = self.cluster.migrations.active.get_mut(&verdict.client) else {
            return;
        };
        if matches!(one.stage, Stage::Confirming) && verdict.epoch <= one.epoch {
            let (epoch, above) = (one.epoch, one.above);
            if verdict.epoch == 0 {
                self.give_way(verdict.client, now, out);
            } else if verdict.epoch == epoch && above >= epoch {
                self.claim_again(verdict.client, above, now, out);
            } else if verdict.epoch == epoch
                && let Some(one) = self.take_migration(verdict.client)
            {
                self.admit(verdict.client, one, out);
            }
            return;
        }
        if verdict.epoch <= one.above {
            return;
        }
        if matches!(one.stage, Stage::Arriving(_) | Stage::Ceding(_)) && one.is_renewed {
            one.renewal = Some((verdict.epoch, holders));
            return;
        }
        // If the claim was made twice, it is the second one that the coordinator remembers.
        let is_claim = match one.stage {
            Stage::Asking(_) | Stage::Confirming => verdict.epoch > one.epoch,
            Stage::Claiming => true,
            Stage::Admitted | Stage::Arriving(_) | Stage::Ceding(_) => false,
        };
        if !is_claim {
            return;
        }
        (one.voters, one.heard_at) = (members.digest, now);
        one.was_held |= !verdict.holders.is_empty();
        one.begin_asking(verdict.epoch, &holders);
        if one.sources.is_empty() {
            self.choose(verdict.client, now, out);
        } else {
            self.drive_migration(verdict.client, now, out);
        }
    }

    /// A node has answered what it was asked about a session.
    pub(super) fn handle_piece(
        &mut self,
        from: Address,
        piece: Piece,
        now: Instant,
        out: &mut Outputs,
    ) {
        let client = piece.client;
        let node = from.node.and_then(|peer| self.cluster.members.node(peer));
        let Some(node) = node else { return };
        if piece.is_late {
            self.take_late_piece(node, piece, now, out);
            return;
        }
        let clock = self.info.clock;
        let Some(one) = self.migration_of(client) else {
            return;
        };
        let nodes = match &mut one.stage {
            Stage::Asking(nodes) => nodes,
            Stage::Arriving(import)
                if import.from == node && import.wants == ImportNeeds::Piece(piece.part) =>
            {
                if one.epoch == piece.epoch {
                    one.heard_at = now;
                    self.take_part(client, piece.found, now, out);
                }
                return;
            }
            Stage::Admitted
            | Stage::Arriving(_)
            | Stage::Ceding(_)
            | Stage::Claiming
            | Stage::Confirming => return,
        };
        if one.epoch != piece.epoch || !nodes.contains(&node) {
            return;
        }
        one.heard_at = now;
        match piece.found {
            Found::Busy => {
                one.again_at = now + BUSY;
                return;
            }
            Found::Later(epoch) => return self.claim_again(client, epoch, now, out),
            Found::Superseded => return self.give_way(client, now, out),
            Found::Nothing => {}
            Found::Records { records, after } => {
                let records = records.iter().map(|(key, value)| (&key[..], &value[..]));
                if let Some(session) = StoredSession::from_records(records, clock) {
                    let next = after.map_or(0, |(_, next)| next);
                    one.found.push(RemoteSession {
                        node,
                        next,
                        session,
                    });
                }
            }
        }
        nodes.retain(|other| *other != node);
        if nodes.is_empty() {
            self.choose(client, now, out);
        }
    }
}
