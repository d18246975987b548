//! Reading an absent member's stored queue, to redispatch what waits there for one shared
//! subscription.

use std::collections::BTreeSet;

use shard_session::Record;
use store_model::{Answer, FlightStage, Number, QueueChunk, Read};
use wire_message::{Instant, ShardId};

use crate::engine::Engine;
use crate::interface::{BacklogPage, BacklogQuery, Outputs, RequestId, RingReply};
use crate::key::SessionKey;
use crate::persistence::Reader;

/// A page that is being read: first what is in flight, then the queue.
#[derive(Debug)]
pub(crate) struct BacklogRead {
    /// `None`: this shard asks itself.
    request: Option<RequestId>,
    query: BacklogQuery,
    session: SessionKey,
    /// The session's read generation, which changes if its client comes back.
    turn: u16,
    in_flight: BTreeSet<Number>,
}

impl Engine {
    /// Begins to read a page for shard `from`; false if the session or the store is busy.
    pub(crate) fn read_group_backlog(
        &mut self,
        from: ShardId,
        request: Option<RequestId>,
        key: SessionKey,
        query: BacklogQuery,
    ) -> bool {
        let Some(session) = self.clients.sessions.get_mut(key) else {
            return false;
        };
        let is_busy = session.disk.as_ref();
        let is_busy = is_busy.is_some_and(|disk| disk.asked || disk.is_loaded);
        if is_busy || self.clients.store.journal().is_congested() {
            return false;
        }
        let flights = Read::Flights {
            session: session.number,
        };
        let disk = session.disk_mut();
        // As for any page read: this suspends drops, and tracks entries redispatched meanwhile.
        disk.asked = true;
        let read = BacklogRead {
            request,
            query,
            session: key,
            turn: disk.turn,
            in_flight: BTreeSet::new(),
        };
        self.group_backlog.reads.insert(from, read);
        self.clients.ask_for(Reader::Group(from), flights);
        true
    }

    /// The store has answered for shard `from`.
    pub(super) fn group_backlog_read(
        &mut self,
        from: ShardId,
        answer: Answer,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(mut read) = self.group_backlog.reads.remove(&from) else {
            return;
        };
        let key = read.session;
        let disk = self.clients.disk_of(key);
        let is_current = disk.is_some_and(|disk| disk.asked && disk.turn == read.turn);
        let mut page = BacklogPage {
            next: Some(read.query.next_member()),
            pause: false,
        };
        if let Some(session) = self.clients.stored(key).filter(|_| is_current) {
            if let Answer::Flights(flights) = &answer {
                let sent = flights.iter().filter_map(|one| match one.flight.stage {
                    FlightStage::Released => None,
                    FlightStage::Sent { number, .. } => Some(number),
                });
                read.in_flight = sent.collect();
                let after = read.query.after.filter(|after| after.session == session);
                self.group_backlog.reads.insert(from, read);
                self.clients
                    .ask_for(Reader::Group(from), Read::Queue { session, after });
                return;
            }
            // A queue that can't be read is left to its own client.
            if let Answer::Queue(chunk) = answer {
                if let after @ Some(_) = chunk.after {
                    page.next = Some(BacklogQuery {
                        after,
                        ..read.query
                    });
                }
                page.pause = self.redispatch_entries(&read, session, chunk);
            }
            if let Some(disk) = self.clients.disk_of(key) {
                disk.cancel_page_read();
            }
            self.clients.free_empty_stored_state(key);
        }
        match read.request {
            Some(id) => Self::answer(from, RingReply::GroupBacklog(id, Box::new(page)), out),
            None => self.backlog_page_done(page, now, out),
        }
    }

    /// Redispatches the group's unsent entries; whether there were any. Each stays on the disk until
    /// its new receiver has it.
    fn redispatch_entries(
        &mut self,
        read: &BacklogRead,
        session: Number,
        chunk: QueueChunk,
    ) -> bool {
        let (key, group) = (read.session, read.query.group);
        let (mut count, mut bytes) = (0, 0);
        for entry in chunk.entries {
            let is_taken = entry.queued.group.is_some_and(|hash| hash.get() == group)
                && entry.queued.packet_id.is_none()
                && !entry.is_shared
                && !read.in_flight.contains(&entry.number)
                && !self.is_moving(key, entry.number.0);
            if is_taken {
                let record = Record {
                    number: entry.number.0,
                    priority: entry.queued.priority,
                    is_shared: false,
                    has_flight: false,
                };
                count += 1;
                bytes += entry.message.cost_bytes() as u64;
                let removal = self
                    .clients
                    .begin_entry_move(key, session, Some(record), None);
                self.redispatch(entry.message, group, removal);
            }
        }
        let clients = &mut self.clients;
        let disk = clients.sessions.get_mut(key);
        let disk = disk.and_then(|it| it.disk.as_mut());
        if let Some(disk) = disk.filter(|_| count > 0) {
            clients.queued = clients.queued.saturating_sub(disk.entries().min(count));
            disk.took(count, clients.store.quota_mut());
            disk.bytes = disk.bytes.saturating_sub(bytes);
            disk.reset_trimming();
        }
        count > 0
    }
}
