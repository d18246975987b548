//! The engine's side of `clients/catch_up.rs`: when a catch-up begins, and how its messages reach the sessions.

use std::sync::Arc;

use cluster_link::link::DeliveryTag;
use shard_topics::{FilterId, TopicKey};
use wire_message::Instant;

use crate::engine::Engine;
use crate::interface::Outputs;
use crate::routing::Envelope;

impl Engine {
    /// Begins or prolongs a catch-up, if the shard or a link from another node has resumed after an absence of this one.
    pub(in crate::engine::cluster) fn expect_backlog(&mut self, now: Instant) {
        let state = self.cluster.replicated.as_deref();
        if let Some(state) = state.filter(|it| it.is_returning(now)) {
            let mut catch_up = self.clients.replace_catch_up(None).unwrap_or_default();
            catch_up.handle_link(state.settings.failover_timeout, now);
            self.clients.replace_catch_up(Some(catch_up));
        }
    }

    /// Like [`Self::deliver_plain`], but unreplicated sessions get the message when the catch-up releases it.
    pub(crate) fn deliver_in_catch_up(
        &mut self,
        envelope: &mut Envelope<'_>,
        matches: &[FilterId],
        stored: bool,
        now: Instant,
        out: &mut Outputs,
    ) -> bool {
        let mut catch_up = self.clients.replace_catch_up(None);
        let filter = self.clients.cluster.filter_mut();
        let is_tagged = filter.is_active();
        if let Some(catch_up) = catch_up.as_mut().filter(|it| it.holds(envelope.message()))
            && filter.take_unreplicated()
        {
            catch_up.push(Arc::clone(envelope.owned()));
        }
        let any = self.deliver_plain(envelope, matches, stored, now, out);
        if !is_tagged {
            self.clients.cluster.filter_mut().end();
        }
        self.clients.replace_catch_up(catch_up);
        any
    }

    /// Delivers the messages that the catch-up releases in this turn, and ends it after the last.
    pub(super) fn continue_catch_up(&mut self, now: Instant, out: &mut Outputs) {
        let Some(mut catch_up) = self.clients.replace_catch_up(None) else {
            return;
        };
        for collected in catch_up.release() {
            let mut envelope = Envelope::shared(&collected.message, now);
            let mut matches = self.router.take_matches();
            let key = TopicKey::new(collected.message.topic(), self.info.seed);
            matches.extend_from_slice(self.router.local_matches(key));
            if !matches.is_empty() && !self.is_expired(envelope.message(), now) {
                // It selects only the unreplicated sessions.
                let filter = self.clients.cluster.filter_mut();
                filter.begin(DeliveryTag::default());
                let is_for =
                    |session, id: FilterId| catch_up.is_for(&collected, session, id.into());
                self.deliver_paced(&mut envelope, &matches, false, is_for, out);
                self.clients.cluster.filter_mut().end();
            }
            self.router.return_matches(matches);
        }
        let rest = Some(catch_up).filter(|it| !it.is_finished());
        self.clients.replace_catch_up(rest);
    }
}
