//! The end of an export: the target has the whole session, and it is removed here.

use cluster_link::link::{Letter, Older};
use wire_message::Instant;
use wire_mqtt::ReasonCode;

use crate::engine::Engine;
use crate::interface::{Address, Outputs};
use crate::key::SessionKey;

impl Engine {
    /// A node says that it has all of a session. If that was so long ago that the session has been a member of its groups here
    /// again, it has not: it is told to fetch the rest.
    pub(super) fn let_go(
        &mut self,
        to: Address,
        key: SessionKey,
        client: u64,
        now: Instant,
        out: &mut Outputs,
    ) {
        if let Some(members) = self.cluster.members.set()
            && self.has_more_for_groups(key, client)
        {
            let node = members.own.0;
            self.send_rpc(to, Letter::Older(Older { client, node }), now, out);
            return;
        }
        self.clients.counters.session_moved_out += 1;
        self.keep_filters(key, out);
        self.forget_session(key, now, out);
    }

    /// Forgets a session that lives on another node, without a word to anybody: it has not ended.
    pub(crate) fn forget_session(&mut self, key: SessionKey, now: Instant, out: &mut Outputs) {
        let Some(session) = self.clients.sessions.get(key) else {
            return;
        };
        let client = self.clients.hash_of(session.client.as_str());
        let connection = session.connection;
        self.clients.discard_will(key);
        if let Some(connection) = connection {
            let reason = ReasonCode::SessionTakenOver;
            self.clients.send_disconnect(connection, reason, None, out);
            out.close(connection);
            let how = crate::engine::connect::Detach::TakenOver;
            self.forget_connection(connection, how, "takenover", now, out);
        }
        self.set_group_presence(key, false, out);
        self.clients.cluster.take_epoch(key);
        for (message, group) in self.take_unshared(key, client) {
            self.redispatch_stored(message, group);
        }
        self.remove_session(key, now, out);
        self.cluster.ownership.forget_tentative(client);
        self.cluster.migrations.forget_halted(client);
        self.cluster.evacuation.note_left(client);
    }
}
