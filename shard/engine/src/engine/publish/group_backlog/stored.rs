//! Reading an absent member's stored queue, to redispatch what waits there for one shared
//! subscription.

use std::collections::BTreeSet;
use std::sync::Arc;

use shard_session::Record;
use store_model::{Answer, FlightStage, Number, QueueChunk, Read};
use wire_message::{Message, ShardId};

use super::BacklogHandler;
use crate::interface::{BacklogPage, BacklogQuery, RequestId};
use crate::key::SessionKey;
use crate::persistence::Reader;

/// A page that is being read: first what is in flight, then the queue.
#[derive(Debug)]
pub(super) struct BacklogRead {
    /// `None`: this shard asks itself.
    request: Option<RequestId>,
    query: BacklogQuery,
    session: SessionKey,
    /// The session's read generation, which changes if its client comes back.
    generation: u16,
    in_flight: BTreeSet<Number>,
}

/// The result of reading a page.
pub(crate) struct StoredPage {
    /// `None` if this shard requested it.
    pub(crate) request: Option<RequestId>,
    pub(crate) reply: BacklogPage,
    pub(crate) group: u64,
    /// The member's session, unless it has resumed or ended during the read.
    pub(crate) session: Option<(SessionKey, Number)>,
    /// The group's unsent entries. Each stays on the disk until its new receiver has it.
    pub(crate) entries: Vec<(Record, Arc<Message>)>,
}

impl BacklogHandler<'_> {
    /// Begins to read a page for shard `from`; false if the session or the store is busy.
    pub(crate) fn start_read(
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
        let is_busy = is_busy.is_some_and(|disk| disk.is_reading_page || disk.is_loaded);
        if is_busy || self.clients.store.journal().is_congested() {
            return false;
        }
        let flights = Read::Flights {
            session: session.number,
        };
        let disk = session.disk_mut();
        // As for any page read: this suspends drops, and tracks entries redispatched meanwhile.
        disk.is_reading_page = true;
        let read = BacklogRead {
            request,
            query,
            session: key,
            generation: disk.generation,
            in_flight: BTreeSet::new(),
        };
        self.group_backlog.reads.insert(from, read);
        self.clients.queue_read(Reader::Group(from), flights);
        true
    }

    /// Handles the store's reply for shard `from`. Returns the page once it is complete.
    pub(crate) fn handle_read(&mut self, from: ShardId, answer: Answer) -> Option<StoredPage> {
        let mut read = self.group_backlog.reads.remove(&from)?;
        let key = read.session;
        let disk = self.clients.disk_of(key);
        let is_current =
            disk.is_some_and(|disk| disk.is_reading_page && disk.generation == read.generation);
        let mut page = StoredPage {
            request: read.request,
            reply: BacklogPage {
                next: Some(read.query.next_member()),
                pause: false,
            },
            group: read.query.group,
            session: None,
            entries: Vec::new(),
        };
        let Some(session) = self.clients.stored(key).filter(|_| is_current) else {
            return Some(page);
        };
        if let Answer::Flights(flights) = &answer {
            let sent = flights.iter().filter_map(|one| match one.flight.stage {
                FlightStage::Released => None,
                FlightStage::Sent { number, .. } => Some(number),
            });
            read.in_flight = sent.collect();
            let after = read.query.after.filter(|after| after.session == session);
            self.group_backlog.reads.insert(from, read);
            self.clients
                .queue_read(Reader::Group(from), Read::Queue { session, after });
            return None;
        }
        page.session = Some((key, session));
        // An unreadable queue is left to its own client.
        if let Answer::Queue(chunk) = answer {
            if let after @ Some(_) = chunk.after {
                page.reply.next = Some(BacklogQuery {
                    after,
                    ..read.query
                });
            }
            page.entries = self.unsent_entries(&read, chunk);
            page.reply.pause = !page.entries.is_empty();
        }
        Some(page)
    }

    fn unsent_entries(&self, read: &BacklogRead, chunk: QueueChunk) -> Vec<(Record, Arc<Message>)> {
        let (key, group) = (read.session, read.query.group);
        let mut entries = Vec::new();
        for entry in chunk.entries {
            let is_taken = entry.queued.group.is_some_and(|hash| hash.get() == group)
                && entry.queued.packet_id.is_none()
                && !entry.is_shared
                && !read.in_flight.contains(&entry.number)
                && !self.clients.is_redispatching(key, entry.number.0);
            if is_taken {
                let record = Record {
                    number: entry.number.0,
                    priority: entry.queued.priority,
                    is_shared: false,
                    has_flight: false,
                };
                entries.push((record, entry.message));
            }
        }
        entries
    }

    /// Subtracts the redispatched entries from the session's queue, and ends the read.
    pub(crate) fn finish_read(&mut self, key: SessionKey, entries: &[(Record, Arc<Message>)]) {
        let count = entries.len() as u64;
        let bytes = entries.iter().map(|(_, it)| it.cost_bytes() as u64).sum();
        let clients = &mut *self.clients;
        let disk = clients.sessions.get_mut(key);
        let disk = disk.and_then(|it| it.disk.as_mut());
        if let Some(disk) = disk.filter(|_| count > 0) {
            clients.queued = clients.queued.saturating_sub(disk.entries().min(count));
            disk.remove_entries(count, clients.store.quota_mut());
            disk.bytes = disk.bytes.saturating_sub(bytes);
            disk.reset_trimming();
        }
        if let Some(disk) = clients.disk_of(key) {
            disk.cancel_page_read();
        }
        clients.free_empty_stored_state(key);
    }
}
