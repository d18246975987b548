//! Merges whose source does not answer, and the end of deduplication once nothing more can come.

use core::time::Duration;

use cluster_link::NodeId;
use cluster_link::link::Part;
use store_model::{Number, Record, StoredSession};
use wire_message::Instant;

use super::Merge;
use crate::engine::Engine;
use crate::engine::cluster::barrier::AfterBarrier;
use crate::engine::cluster::migration::Stage;
use crate::engine::cluster::migration::import::Import;
use crate::engine::cluster::migration::metadata::MigrationMetadata;
use crate::engine::cluster::migration::table::Migrations;
use crate::interface::Outputs;
use crate::key::SessionKey;
use crate::limits::TWINS_FORGOTTEN_MAX;

/// How long a client that has gone on to another node may wait there until all nodes know its subscriptions here.
const UNKNOWN_MAX: Duration = Duration::from_secs(30);

/// What a session has of an older one already, because it has come from there: a cut or the end of a node has left that behind.
#[derive(Clone, Copy, Debug)]
pub(super) struct AlreadyMerged {
    /// All under lower numbers.
    below: Number,
    /// And all else, but for what has come there for groups: all nodes knew that it had left.
    pub(super) is_whole: bool,
}

impl AlreadyMerged {
    pub(crate) const NOTHING: Self = Self {
        below: Number(0),
        is_whole: false,
    };

    /// Whether it has what waits there under a number.
    pub(crate) fn has(self, number: Number, is_plain: bool) -> bool {
        number < self.below || self.is_whole && is_plain
    }
}

impl Migrations {
    /// Takes up a merge where it was halted.
    pub(super) fn take_halted(&mut self, client: u64, node: NodeId) -> Option<Merge> {
        let halted = self.halted.get_mut(&client)?;
        let place = halted.iter().position(|one| one.from == node)?;
        let one = halted.swap_remove(place);
        if halted.is_empty() {
            self.halted.remove(&client);
        }
        Some(one)
    }

    fn put_halted(&mut self, client: u64, one: Merge) {
        let halted = self.halted.entry(client).or_default();
        halted.retain(|other| other.from != one.from);
        halted.push(one);
    }
}

impl Engine {
    /// A client is connected before all of its session has come, or is on the disk. The rest follows, and nothing else.
    pub(crate) fn leave_rest(&mut self, client: u64, import: &Import) {
        let is_here = self.clients.find_hashed(client).is_some();
        self.cluster.migrations.add_older(client, import.from);
        if let Some(wants) = import.rest().filter(|_| is_here) {
            let rest = Merge {
                wants,
                waits: import.waits.clone(),
                unknown: import.unknown(),
                ..Merge::new(import.from)
            };
            self.cluster.migrations.put_halted(client, rest);
        }
    }

    /// One of the answers has come that the subscriptions are known of a session whose rest follows.
    pub(crate) fn rest_known(&mut self, client: u64, epoch: u64, now: Instant, out: &mut Outputs) {
        let migrations = &mut self.cluster.migrations;
        let halted = migrations.halted.get_mut(&client).into_iter().flatten();
        let mut rest = halted.chain(migrations.merges.get_mut(&client));
        let is_meant = |one: &&mut Merge| one.unknown.0 > 0 && one.unknown.1 == epoch;
        if let Some(one) = rest.find(is_meant) {
            one.unknown.0 -= 1;
            if one.unknown.0 == 0 {
                self.ask_late(client, now, out);
            }
        }
    }

    /// Another node asks for the session of a client, which it can't have before the rest of an older one is here. Nobody waits for
    /// ever until all nodes know the subscriptions: who does not by then may send what is published there to the older one alone.
    pub(crate) fn hurry_merge(&mut self, client: u64, now: Instant) {
        if let Some(one) = self.cluster.migrations.merges.get_mut(&client)
            && one.unknown.0 > 0
            && now.since(one.begun_at) >= UNKNOWN_MAX
        {
            one.unknown.0 = 0;
            (one.heard_at, one.again_at) = (now, now);
        }
    }

    /// Two coordinators that did not see each other may have given the same `epoch` twice. Then the session here, which the coordinator of
    /// now takes for the present one, becomes the later one; false if the other one is later.
    pub(super) fn outdo(
        &mut self,
        client: u64,
        epoch: u64,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let key = self.clients.find_hashed(client);
        let Some(key) = key.filter(|key| self.clients.cluster.epoch(*key) == epoch) else {
            return false;
        };
        let Some(members) = self.cluster.members.set() else {
            return false;
        };
        let Some(one) = self.cluster.migrations.merges.get_mut(&client) else {
            return false;
        };
        // Should the other one do the same at this moment, they are not equal again.
        let later = epoch + 1 + u64::from(members.own > one.from);
        one.epoch = later;
        self.raise_epoch((client, key), later, now, out);
        self.ask_late(client, now, out);
        true
    }

    fn raise_epoch(
        &mut self,
        (client, key): (u64, SessionKey),
        later: u64,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.clients.cluster.set_epoch(key, later);
        self.clients.write_session(key);
        self.report_claim(client, later, now, out);
    }

    /// Notes whether the older session with this head is what the one here has left behind.
    ///
    /// The one here may have been left behind itself. With what it gets now it is more than that, and its claim says so.
    pub(super) fn recognise(
        &mut self,
        client: u64,
        head: &[Record],
        now: Instant,
        out: &mut Outputs,
    ) {
        let head = head.iter().map(|(key, value)| (&key[..], &value[..]));
        let older = StoredSession::from_records(head, self.info.clock);
        let from = self.cluster.migrations.merges.get(&client);
        let (Some(older), Some(one), Some(key)) = (older, from, self.clients.find_hashed(client))
        else {
            return;
        };
        let node = self.hash_of_node(one.from);
        let left = self
            .clients
            .cluster
            .residencies()
            .left_behind(key, node, older.epoch);
        let taken = left.map_or(AlreadyMerged::NOTHING, |stay| AlreadyMerged {
            below: stay.below,
            is_whole: stay.is_whole,
        });
        if let Some(one) = self.cluster.migrations.merges.get_mut(&client) {
            one.taken = taken;
        }
        if !taken.is_whole && self.clients.cluster.lane(key).is_some() {
            let later = self.clients.cluster.epoch(key) + 1;
            self.raise_epoch((client, key), later, now, out);
        }
    }

    /// What is passed on for the older session, if its `records` tell of that, the one here gets.
    pub(super) fn inherit_residency(&mut self, key: SessionKey, records: &[Record], now: Instant) {
        for note in records.iter().filter_map(MigrationMetadata::from_record) {
            if let MigrationMetadata::Owed(stays) = note {
                let wall = self.info.clock.at(now);
                self.clients
                    .cluster
                    .residencies_mut()
                    .inherit(key, &stays.former, wall);
                self.clients.cluster.dedup_mut().begin_leaver(key);
                self.clients.write_session(key);
            }
        }
    }

    /// Remembers how far a merge has come, so that nothing comes twice when it goes on.
    pub(super) fn halt_merge(&mut self, client: u64) {
        if let Some(one) = self.cluster.migrations.merges.remove(&client)
            && !matches!(one.wants, Part::Head { .. })
        {
            self.cluster.migrations.put_halted(client, one);
        }
    }

    /// All of an older session is here. What was sent to the present one as well may still be on its way.
    pub(crate) fn end_dedup(&mut self, client: u64, now: Instant, out: &mut Outputs) {
        let key = self.clients.find_hashed(client);
        let is_newcomer = key.is_some_and(|key| self.clients.cluster.dedup().is_newcomer(key));
        if is_newcomer || self.dedup_to_forget(client).is_some() {
            self.barrier(AfterBarrier::Dedup(client), now, out);
        }
    }

    /// All that others had sent when an older session was here has come, too.
    pub(crate) fn forget_dedup(&mut self, client: u64) {
        if let Some(key) = self.dedup_to_forget(client) {
            self.clients.cluster.dedup_mut().forget(key);
        } else if let Some(key) = self.clients.find_hashed(client) {
            self.clients.cluster.dedup_mut().settle(key);
        }
    }

    /// The session of a client that remembers what has come, if no older one is known of which more will.
    fn dedup_to_forget(&self, client: u64) -> Option<SessionKey> {
        let key = self.clients.find_hashed(client)?;
        let is_over = self.clients.cluster.dedup().is_lasting(key) == Some(false);
        (is_over && !self.awaits_older(client)).then_some(key)
    }

    /// What a session that leaves has got, if an older one may bring that again.
    pub(crate) fn dedup_to_export(&self, client: u64) -> Option<Vec<u64>> {
        let key = self.clients.find_hashed(client)?;
        let is_needed = self.clients.cluster.dedup().is_lasting(key)? || self.awaits_older(client);
        is_needed.then(|| self.clients.cluster.dedup().had(key))
    }

    /// Whether more may come of an older session, from a node that is not gone for good.
    fn awaits_older(&self, client: u64) -> bool {
        let migrations = &self.cluster.migrations;
        let one = migrations.active.get(&client);
        let older = migrations.older.get(&client).into_iter().flatten().copied();
        let halted = migrations.halted.get(&client).into_iter().flatten();
        let mut older = older.chain(halted.map(Merge::from));
        one.is_some_and(|one| matches!(one.stage, Stage::Arriving(_)))
            || migrations.merges.contains_key(&client)
            || older.any(|node| self.cluster.members.home_on(node, client).is_some())
    }

    /// Has those forget, too, of whose older sessions nobody has heard, if all nodes have been there for long enough.
    pub(crate) fn schedule_dedup_expiry(&mut self, now: Instant) {
        let has_any = self.clients.cluster.dedup().sessions().next().is_some();
        if has_any {
            self.clients.cluster.dedup_mut().is_forgetting = true;
            self.tick_soon(now);
        }
    }

    /// Has the next ones forget.
    pub(crate) fn expire_dedup(&mut self, now: Instant) {
        let is_forgetting = core::mem::take(&mut self.clients.cluster.dedup_mut().is_forgetting);
        let members = &self.cluster.members;
        if !is_forgetting
            || !members.is_joined()
            || members.is_unstable(now)
            || !members.are_linked_up()
        {
            return;
        }
        let is_over = |(key, _): &(SessionKey, usize)| {
            let session = self.clients.sessions.get(*key);
            let client = session.map(|it| self.clients.hash_of(it.client.as_str()));
            client.is_none_or(|client| !self.awaits_older(client))
        };
        let mut room = TWINS_FORGOTTEN_MAX;
        let over = self.clients.cluster.dedup().sessions().filter(is_over);
        let over = over.take_while(|(_, messages)| {
            let has_room = room > 0;
            room = room.saturating_sub(messages + 1);
            has_room
        });
        let over: Vec<SessionKey> = over.map(|(key, _)| key).collect();
        for key in over {
            self.clients.cluster.dedup_mut().forget(key);
        }
        if room == 0 {
            self.clients.cluster.dedup_mut().is_forgetting = true;
            self.tick_soon(now);
        }
    }
}
