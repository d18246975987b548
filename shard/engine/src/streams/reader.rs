//! A connected client's subscription to a stream or queue: its undelivered pages, and its requests to the leader.

use core::mem;
use std::collections::VecDeque;
use std::sync::Arc;

use shard_session::Outbound;
use shard_topics::SubscriptionId;
use store_model::{StreamPosition, StreamRecord, StreamStart};
use wire_message::{Instant, Message, TopicFilter};
use wire_mqtt::PacketId;

use super::limits::{HEARTBEAT, PAGE_RECORDS_MAX, PAGES_MAX};
use super::readers::Source;
use crate::interface::{Fetch, Poll, StreamBody, StreamPage};
use crate::key::{SessionKey, SubscribeKey};

#[derive(Debug)]
pub(crate) struct StreamReader {
    pub(super) session: SessionKey,
    pub(super) subscription: SubscriptionId,
    pub(super) name: Arc<str>,
    /// Whether it consumes a queue, as opposed to reading a stream.
    pub(super) is_consumer: bool,
    /// Whether its subscription has ended, and it only awaits the client's last acknowledgements.
    pub(super) is_draining: bool,
    /// Whether the client has been told that the stream is no longer declared.
    pub(super) is_told_deleted: bool,
    /// The position after the last message handed to the session.
    pub(super) position: StreamPosition,
    /// The SUBSCRIBE that waits for the first page, and its deadline.
    pub(super) suback: Option<(SubscribeKey, Instant)>,
    pub(super) sequence: u64,
    filter: TopicFilter,
    /// After the last page.
    fetched: StreamPosition,
    /// The position at the last heartbeat that found no room.
    checked: StreamPosition,
    /// The records of each are in reverse order.
    pages: VecDeque<StreamPage>,
    /// How many messages the request with the current sequence number has asked for.
    requested: Option<usize>,
    heartbeat_at: Instant,
    /// A consumer's unacknowledged deliveries, with their offsets.
    in_flight: Vec<(PacketId, Arc<Message>, u64)>,
    /// Outcomes that the leader has not been told.
    pub(super) settled: Vec<u64>,
    pub(super) failed: Vec<u64>,
}

impl StreamReader {
    pub(super) fn new(
        (session, subscription): (SessionKey, SubscriptionId),
        source: &Source,
        filter: TopicFilter,
    ) -> Self {
        Self {
            session,
            subscription,
            name: Arc::clone(&source.name),
            is_consumer: source.is_queue,
            is_draining: false,
            is_told_deleted: false,
            position: source.position,
            suback: None,
            sequence: 0,
            filter,
            fetched: source.position,
            checked: StreamPosition::default(),
            pages: VecDeque::new(),
            requested: None,
            heartbeat_at: Instant::ZERO,
            in_flight: Vec::new(),
            settled: Vec::new(),
            failed: Vec::new(),
        }
    }

    /// Whether a tick has work for it.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        now >= self.heartbeat_at || !self.pages.is_empty() || self.requested == Some(0)
    }

    pub(super) fn handle_page(&mut self, sequence: u64, mut page: StreamPage) {
        if sequence != self.sequence {
            return;
        }
        if self.is_consumer && page.id != self.fetched.id {
            // These offsets are those of a deleted queue.
            (self.pages, self.in_flight, self.settled, self.failed) = Default::default();
        }
        (self.sequence, self.requested) = (sequence + 1, None);
        self.fetched = StreamPosition::at(page.id, page.next);
        page.records.reverse();
        self.pages.push_back(page);
    }

    /// Whether the leader has turned its start into an offset.
    pub(super) const fn is_resolved(&self) -> bool {
        self.fetched.id != 0
    }

    /// Moves the position up to the next message or gap.
    pub(crate) fn advance(&mut self) {
        while let Some(page) = self
            .pages
            .front()
            .filter(|it| it.skipped == 0 && !it.is_reset)
        {
            self.position = StreamPosition::at(
                page.id,
                page.records.last().map_or(page.next, |it| it.offset),
            );
            if !page.records.is_empty() {
                return;
            }
            self.pages.pop_front();
        }
    }

    /// Takes the size of the gap before the next message, and whether offsets are used again.
    pub(super) fn take_gap(&mut self) -> Option<(u64, bool)> {
        let page = self.pages.front_mut()?;
        Some((mem::take(&mut page.skipped), mem::take(&mut page.is_reset)))
            .filter(|it| *it != (0, false))
    }

    pub(super) fn peek(&self) -> Option<&StreamRecord> {
        self.pages.front()?.records.last()
    }

    pub(super) fn pop(&mut self) -> Option<StreamRecord> {
        self.pages.front_mut()?.records.pop()
    }

    pub(super) fn await_ack(&mut self, id: PacketId, message: Arc<Message>, offset: u64) {
        self.in_flight.push((id, message, offset));
    }

    /// Settles the deliveries that have left the window, so that the handling of acknowledgements need not know queues.
    pub(super) fn collect_acks(&mut self, outbound: &Outbound) {
        let done = self.in_flight.extract_if(.., |(id, message, _)| {
            !outbound
                .delivery(*id)
                .is_some_and(|it| Arc::ptr_eq(it.message(), message))
        });
        self.settled.extend(done.map(|(.., offset)| offset));
    }

    /// Fails a delivery that its client has refused.
    pub(super) fn refuse(&mut self, refused: PacketId, outbound: &Outbound) {
        self.collect_acks(outbound);
        self.failed.extend(
            self.in_flight
                .extract_if(.., |(id, ..)| *id == refused)
                .map(|(.., offset)| offset),
        );
    }

    pub(super) fn awaits_acks(&self) -> bool {
        !self.in_flight.is_empty()
    }

    /// Prepares the last request, and returns the packet IDs of the unacknowledged deliveries.
    pub(super) fn stop(&mut self, outbound: &Outbound) -> Vec<PacketId> {
        self.collect_acks(outbound);
        // A page that is on its way no longer counts.
        self.sequence += 1;
        self.pages.clear();
        self.heartbeat_at = Instant::ZERO;
        self.in_flight.iter().map(|(id, ..)| *id).collect()
    }

    /// Gives up the pages of a client that has taken nothing since the last heartbeat.
    fn shed_if_stalled(&mut self) {
        let is_stalled = mem::replace(&mut self.checked, self.position) == self.position;
        if is_stalled && self.position.id == self.fetched.id && !self.pages.is_empty() {
            self.pages.clear();
            (self.fetched, self.sequence) = (self.position, self.sequence + 1);
        }
    }

    /// The request to send now, given the free places in the client's window.
    pub(super) fn request(&mut self, room: usize, now: Instant) -> Option<StreamBody> {
        let is_heartbeat = now >= self.heartbeat_at;
        if is_heartbeat && room == 0 {
            self.shed_if_stalled();
        }
        let count = match (self.is_consumer, self.pages.len()) {
            (true, 0) => room.min(PAGE_RECORDS_MAX.saturating_sub(self.in_flight.len())),
            (false, 0) if room == 0 && self.checked == self.position && self.is_resolved() => 0,
            (false, ..PAGES_MAX) => PAGE_RECORDS_MAX,
            _ => 0,
        };

        if self.requested == Some(count)
            && !is_heartbeat
            && self.settled.is_empty()
            && self.failed.is_empty()
        {
            return None;
        }
        if is_heartbeat || self.requested.is_none() {
            self.heartbeat_at = now + HEARTBEAT;
        }
        self.requested = Some(count);
        if !self.is_consumer {
            let delivered = if let StreamStart::Offset(offset) = self.position.start {
                offset
            } else {
                u64::MAX
            };
            return Some(StreamBody::Fetch(Fetch {
                position: self.fetched,
                filter: Some(self.filter.clone()),
                count,
                delivered: Some(delivered),
            }));
        }
        // A new number makes the leader take back the leases of a lost reply.
        self.sequence += u64::from(is_heartbeat);
        let unsent = self
            .pages
            .iter()
            .flat_map(|it| &it.records)
            .map(|it| it.offset);
        Some(StreamBody::Poll(Poll {
            id: self.fetched.id,
            filter: self.filter.clone(),
            credit: count,
            held: self
                .in_flight
                .iter()
                .map(|(.., offset)| *offset)
                .chain(unsent)
                .collect(),
            settled: mem::take(&mut self.settled),
            failed: mem::take(&mut self.failed),
        }))
    }
}
