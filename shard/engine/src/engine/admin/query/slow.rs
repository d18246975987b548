//! Listing slow subscribers, current and recent.

use core::time::Duration;

use shard_session::Unacked;
use wire_message::Instant;

use super::{FAR, QueryHandler, Search};
use crate::clients::{Session, topic_of, waited};
use crate::interface::{ListCursor, ListPage, PageRequest, SlowState, SlowView};
use crate::settings::SlowKind;

impl QueryHandler<'_> {
    /// Lists the recorded slow subscribers.
    pub(super) fn list_slow_records(&self, now: Instant) -> Vec<SlowView> {
        let slow = self.clients.diagnostics.slow();
        slow.map_or_else(Vec::new, |slow| slow.rows(now, self.info.clock))
    }

    /// Lists the clients whose oldest pending message has reached the requested latency.
    pub(super) fn list_slow(
        &self,
        wanted: &PageRequest<Duration>,
        now: Instant,
    ) -> ListPage<SlowView> {
        let mut search = Search::new(wanted);
        let sessions = &self.clients.sessions;
        let mut next = sessions.key_from(wanted.from.session);
        while let Some(key) = next.filter(|_| !search.is_over()) {
            search.work += FAR;
            let session = sessions.get(key);
            let slow = session.and_then(|session| self.highest_latency(session, now));
            if let Some((oldest, waits, is_sent)) = slow.filter(|slow| slow.1 >= wanted.filter)
                && let Some(session) = session
            {
                search.found(|| SlowView {
                    client: session.client.clone(),
                    topic: topic_of(self.router.routes(), oldest).into(),
                    waits,
                    state: if is_sent {
                        SlowState::Sent
                    } else {
                        SlowState::Waiting
                    },
                    at: self.info.clock.at(now),
                });
            }
            next = sessions.key_from(key.index() + 1);
        }
        search.part.next = next.map(|key| ListCursor {
            session: key.index(),
            subscription: 0,
        });
        search.part
    }

    /// A connected client's longest-waiting message, its latency, and whether it is in flight.
    fn highest_latency<'a>(
        &self,
        session: &'a Session,
        now: Instant,
    ) -> Option<(Unacked<'a>, Duration, bool)> {
        let connection = self.clients.connections.get(session.connection?)?;
        let limits = &self.clients.settings.zone(session.zone).queue;
        let kept = self.clients.diagnostics.slow();
        let kind = kept.map_or(SlowKind::Whole, |slow| slow.settings().kind);
        let queued = session.queue.peek(limits);
        let queued = queued.map(|delivery| (Unacked::Kept(delivery), None));
        let both = queued.into_iter();
        let both = both.chain(session.outbound.oldest_unacked(now));
        let measured = both.map(|(message, sent)| {
            let waits = kind.measure(waited(message, connection, now), sent);
            (message, waits, sent.is_some())
        });
        measured.max_by_key(|(_, waits, _)| *waits)
    }
}
