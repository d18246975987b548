//! Listing slow subscribers, current and recent.

use core::time::Duration;

use shard_session::Unacked;
use wire_message::Instant;

use super::{LOOKUP_COST, PageBuilder, QueryHandler};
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
        request: &PageRequest<Duration>,
        now: Instant,
    ) -> ListPage<SlowView> {
        let mut builder = PageBuilder::new(request);
        let sessions = &self.clients.sessions;
        let mut next = sessions.key_from(request.from.session);
        while let Some(key) = next.filter(|_| !builder.is_full()) {
            builder.work += LOOKUP_COST;
            let session = sessions.get(key);
            let slow = session.and_then(|session| self.highest_latency(session, now));
            if let Some((oldest, waits, is_sent)) = slow.filter(|slow| slow.1 >= request.filter)
                && let Some(session) = session
            {
                builder.add_row(|| SlowView {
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
        builder.page.next = next.map(|key| ListCursor {
            session: key.index(),
            subscription: 0,
        });
        builder.page
    }

    /// A connected client's longest-waiting message, its latency, and whether it is in flight.
    fn highest_latency<'a>(
        &self,
        session: &'a Session,
        now: Instant,
    ) -> Option<(Unacked<'a>, Duration, bool)> {
        let connection = self.clients.connections.get(session.connection?)?;
        let limits = &self.clients.settings.zone(session.zone).queue;
        let tracker = self.clients.diagnostics.slow();
        let kind = tracker.map_or(SlowKind::Whole, |slow| slow.settings().kind);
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
