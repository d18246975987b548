//! Selection of the session that a client gets, once all possible holders have answered or timed out.

use std::sync::Arc;

use cluster_link::{NodeId, PeerSet};
use wire_message::{ClientId, Instant};

use super::{AGAIN, Migration, Stage};
use crate::clients::{Claimed, Wait};
use crate::engine::Engine;
use crate::engine::cluster::members::MemberSet;
use crate::interface::Outputs;
use crate::key::ConnectionKey;

impl Migration {
    /// A client that has the right to its id, and whose session is here. Its CONNECT may have to wait all the same, and
    /// nobody is to fetch the session meanwhile.
    pub(crate) fn admitted(
        client: ClientId,
        connection: ConnectionKey,
        claimed: Claimed,
        now: Instant,
    ) -> Self {
        Self {
            epoch: claimed.epoch,
            voters: claimed.voters,
            stage: Stage::Admitted,
            ..Self::new(client, Some(connection), false, now)
        }
    }

    /// Whether those who have not answered were waited for long enough.
    ///
    /// Each answer gives the next ones their time. Not so for nodes that are not `reached`: the client may have waited for one of them as
    /// its coordinator, and be sent back to it by the next coordinator, who has not heard yet.
    fn is_in_vain(&self, members: &MemberSet, reached: PeerSet, now: Instant) -> bool {
        let is_absent = |node: &NodeId| members.peer(*node).is_some_and(|it| !reached.contains(it));
        let since = match &self.stage {
            Stage::Asking(nodes) if nodes.iter().all(is_absent) => self.begun_at,
            Stage::Admitted
            | Stage::Arriving(_)
            | Stage::Asking(_)
            | Stage::Ceding(_)
            | Stage::Claiming
            | Stage::Confirming => self.heard_at,
        };
        since + members.patience <= now
    }
}

impl Engine {
    /// All who could have a session have answered, or are not waited for: the latest one is the client's. What waits
    /// in others follows when the client is connected.
    pub(super) fn choose(&mut self, client: u64, now: Instant, out: &mut Outputs) {
        let Some(mut one) = self.take_migration(client) else {
            return;
        };
        if one.connection.is_none() && one.found.is_empty() {
            // Whoever offered the session has it no more, or will offer it again.
            return;
        }
        one.found.sort_by_key(|head| head.session.epoch);
        let own = self.clients.find(one.client.as_str());
        let own = own.map(|key| self.clients.cluster.epoch(key));
        let latest = one.found.last();
        if let (Some(latest), Some(own)) = (latest, own)
            && own < latest.session.epoch
        {
            one.stage = Stage::Ceding(latest.node);
            one.found.clear();
            self.put_migration(client, one);
            self.drive_migration(client, now, out);
            return;
        }
        let head = one.found.pop_if(|_| own.is_none());
        let older = core::mem::take(&mut one.found).into_iter();
        if older.len() > 0 {
            let nodes = older.map(|head| head.node);
            let older = &mut self.cluster.migrations.older;
            older.entry(client).or_default().extend(nodes);
        }
        match head {
            Some(head) => self.begin_import(client, one, head, now, out),
            None if own.is_none() && one.was_held => {
                // Whoever had the client id last may have stepped back before it had the session.
                let mut all = self.cluster.members.linked_live_nodes();
                all.retain(|node| !one.silent.contains(node));
                one.stage = if core::mem::replace(&mut one.asks_all, true) || all.is_empty() {
                    Stage::Confirming
                } else {
                    Stage::Asking(all)
                };
                self.put_migration(client, one);
                self.drive_migration(client, now, out);
            }
            None => self.admit(client, one, out),
        }
    }

    /// Lets the client be connected, if it is here.
    pub(super) fn admit(&mut self, client: u64, mut one: Migration, out: &mut Outputs) {
        if core::mem::take(&mut one.is_renewed) {
            let now = self.clients.now;
            (one.heard_at, one.again_at) = (now, now + AGAIN);
            one.was_held = true;
            let renewal = one.renewal.take();
            let is_known = renewal.is_some();
            match renewal {
                Some((epoch, holders)) => one.begin_asking(epoch, &holders),
                None => one.stage = Stage::Claiming,
            }
            let is_over = is_known && one.sources.is_empty();
            self.put_migration(client, one);
            if is_over {
                self.choose(client, now, out);
            } else if is_known {
                self.drive_migration(client, now, out);
            }
            return;
        }
        let Some(key) = one.connection else {
            if let Some(session) = self.clients.find_hashed(client) {
                self.clients.count_arrived(session);
                let now = self.clients.now;
                self.finish_placement(client, one.claimed(), now, out);
            }
            return;
        };
        let Some(connection) = self.clients.connections.get_mut(key) else {
            return;
        };
        connection.pending_mut().claimed = Some(one.claimed());
        one.stage = Stage::Admitted;
        self.put_migration(client, one);
        self.resume(key, Wait::Claimed, out);
    }

    /// Claims the client id once more, later than a claim that the coordinator did not know.
    pub(super) fn claim_again(&mut self, client: u64, above: u64, now: Instant, out: &mut Outputs) {
        if let Some(one) = self.migration_of(client) {
            if one.connection.is_none() {
                self.take_migration(client);
                return;
            }
            one.above = above.max(one.epoch);
            one.found.clear();
            one.stage = Stage::Claiming;
            self.drive_migration(client, now, out);
        }
    }

    /// A session that was on its way is gone. The client id is claimed once more, above `above`, unless the coordinator knows of
    /// a later claim: the session is the other client's then, and must not be fetched back.
    pub(super) fn confirm_first(
        &mut self,
        client: u64,
        above: u64,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(mut one) = self.take_migration(client) else {
            return;
        };
        if one.is_renewed {
            // There is a later claim from here.
            self.admit(client, one, out);
        } else if one.connection.is_some() {
            one.above = above.max(one.epoch);
            one.stage = Stage::Confirming;
            self.put_migration(client, one);
            self.drive_migration(client, now, out);
        }
    }

    /// The client has connected to another node since: this connection is over.
    pub(super) fn give_way(&mut self, client: u64, now: Instant, out: &mut Outputs) {
        let Some(one) = self.take_migration(client) else {
            return;
        };
        if one.is_renewed {
            self.admit(client, one, out);
        } else if let Some(connection) = one.connection
            && self.clients.connections.contains(connection)
        {
            self.clients.counters.session_takenover += 1;
            self.close(connection, now, out);
        }
    }

    /// Asks again where no answer came, and stops waiting where none will.
    pub(crate) fn tick_migrations(&mut self, now: Instant, out: &mut Outputs) {
        let Some(members) = self.cluster.members.set().map(Arc::clone) else {
            return;
        };
        let reached = self.reached_nodes();
        let migrations = self.cluster.migrations.active.iter();
        let due = migrations
            .filter(|(_, one)| now >= one.again_at || one.is_in_vain(&members, reached, now));
        let due: Vec<u64> = due.map(|(client, _)| *client).collect();
        for client in due {
            let Some(one) = self.migration_of(client) else {
                continue;
            };
            if matches!(one.stage, Stage::Admitted) {
                let connection = one.connection;
                if !connection.is_some_and(|key| self.clients.connections.contains(key)) {
                    self.take_migration(client);
                }
                continue;
            }
            if one.is_in_vain(&members, reached, now) {
                self.wait_no_longer(client, now, out);
                continue;
            }
            if let Stage::Ceding(node) = &one.stage {
                let (node, id) = (*node, one.client.clone());
                if self.clients.find(id.as_str()).is_none()
                    && let Some(one) = self.migration_of(client)
                {
                    one.stage = Stage::Asking(vec![node]);
                }
            }
            self.drive_migration(client, now, out);
        }
    }

    /// Whoever was asked is out of reach.
    fn wait_no_longer(&mut self, client: u64, now: Instant, out: &mut Outputs) {
        let wall = self.info.clock.at(now).0;
        let Some(mut one) = self.take_migration(client) else {
            return;
        };
        let is_away = one.connection.is_none();
        one.is_unsure = true;
        match &mut one.stage {
            Stage::Arriving(import) => {
                // The node may be there, and wait itself for what others have for the session.
                self.leave_rest(client, import);
                self.cut_import_short(client, one, now, out);
            }
            // The session stays where it is.
            _ if is_away => {}
            Stage::Asking(nodes) => {
                self.clients.counters.session_left_behind += 1;
                one.silent = core::mem::take(nodes);
                // Those who are asked next get as much time.
                one.heard_at = now;
                self.put_migration(client, one);
                self.choose(client, now, out);
            }
            Stage::Admitted => {}
            Stage::Ceding(_) => self.admit(client, one, out),
            Stage::Confirming if one.above < one.epoch => self.admit(client, one, out),
            Stage::Claiming | Stage::Confirming => {
                // Other nodes will learn of it when the coordinator is back, or another one has its part.
                one.epoch = wall.max(one.above + 1);
                self.admit(client, one, out);
            }
        }
    }
}
