//! The connections that have ended lately, and queries for the activity of clients.

use std::collections::{BTreeSet, VecDeque};

use shard_session::KeepAlive;
use store_model::WallClock;
use wire_message::Instant;

use crate::access::PeerAddress;
use crate::clients::Clients;
use crate::clients::connection::Connection;
use crate::interface::{Activity, ActivityPage, ActivityQuery};
use crate::key::SessionKey;
use crate::limits::{
    ACTIVITY_ID_BYTES_MAX, ADMIN_ROWS_MAX, ADMIN_WORK_MAX, RECENT_DISCONNECTS_MAX,
    UNREAD_DISCONNECTS_MAX,
};

/// A ring of ended connections, which grows only while its reader is behind.
#[derive(Debug)]
pub(super) struct Disconnects {
    entries: VecDeque<Entry>,
    /// The position of the oldest entry.
    first: u64,
    /// The position that the reader last asked for; [`u64::MAX`] without a reader.
    unread: u64,
}

/// The client ID is inline, so that a disconnect allocates nothing.
#[derive(Debug)]
struct Entry {
    id: [u8; ACTIVITY_ID_BYTES_MAX],
    id_bytes: usize,
    sample: Sample,
}

/// A connection at one moment. Only a query converts its address and times.
#[derive(Clone, Copy, Debug)]
struct Sample {
    peer: PeerAddress,
    accepted_at: Instant,
    keep_alive: KeepAlive,
    at: Instant,
    publishes: u32,
    reason: Option<&'static str>,
}

impl Sample {
    const fn of(connection: &Connection, reason: Option<&'static str>, at: Instant) -> Self {
        Self {
            peer: connection.peer,
            accepted_at: connection.accepted_at,
            keep_alive: connection.keep_alive,
            at,
            publishes: connection.received.messages,
            reason,
        }
    }

    fn activity(&self, clock: WallClock) -> Activity {
        Activity {
            address: self.peer.ip(),
            connected_at: clock.at(self.accepted_at),
            last_packet_at: clock.at(self.at - self.keep_alive.idle_time(self.at)),
            seen_at: clock.at(self.at),
            publishes: self.publishes,
            reason: self.reason,
        }
    }
}

impl Entry {
    fn client(&self) -> &str {
        core::str::from_utf8(&self.id[..self.id_bytes]).unwrap_or_default()
    }

    fn row(&self, clock: WallClock) -> (Box<str>, Activity) {
        (self.client().into(), self.sample.activity(clock))
    }
}

impl Disconnects {
    pub(super) fn new() -> Self {
        Self {
            entries: VecDeque::with_capacity(RECENT_DISCONNECTS_MAX),
            first: 0,
            unread: u64::MAX,
        }
    }

    fn push(&mut self, client: &str, sample: Sample) {
        if client.len() > ACTIVITY_ID_BYTES_MAX {
            return;
        }
        self.trim(RECENT_DISCONNECTS_MAX - 1);
        let entry = self.entries.push_back_mut(Entry {
            id: [0; _],
            id_bytes: client.len(),
            sample,
        });
        entry.id[..client.len()].copy_from_slice(client.as_bytes());
    }

    /// Forgets all but the `newest` entries, and the unread ones that fit.
    fn trim(&mut self, newest: usize) {
        while self.entries.len() > newest
            && (self.first < self.unread || self.entries.len() >= UNREAD_DISCONNECTS_MAX)
        {
            self.entries.pop_front();
            self.first += 1;
        }
    }

    fn read(&mut self, from: u64, clock: WallClock) -> ActivityPage {
        self.unread = from;
        self.trim(RECENT_DISCONNECTS_MAX);
        if self.entries.len() <= RECENT_DISCONNECTS_MAX {
            self.entries.shrink_to(RECENT_DISCONNECTS_MAX);
        }
        let from = from.max(self.first);
        let skipped = usize::try_from(from - self.first).unwrap_or(usize::MAX);
        let unread = self.entries.iter().skip(skipped);
        let has_more = unread.len() > ADMIN_ROWS_MAX;
        let rows: Vec<_> = unread
            .take(ADMIN_ROWS_MAX)
            .map(|it| it.row(clock))
            .collect();
        let next = from + rows.len() as u64;
        ActivityPage {
            rows,
            next,
            has_more,
        }
    }

    fn recent(&self, clients: &BTreeSet<Box<str>>, clock: WallClock) -> Vec<(Box<str>, Activity)> {
        let older = self.entries.len().saturating_sub(RECENT_DISCONNECTS_MAX);
        let recent = self.entries.range(older..);
        let wanted = recent.filter(|entry| clients.contains(entry.client()));
        wanted.map(|it| it.row(clock)).collect()
    }
}

impl Clients {
    /// Remembers a connection that has just ended.
    pub(crate) fn note_disconnect(
        &mut self,
        key: SessionKey,
        connection: &Connection,
        reason: &'static str,
    ) {
        if let Some(session) = self.sessions.get(key) {
            let sample = Sample::of(connection, Some(reason), self.now);
            let disconnects = &mut self.diagnostics.disconnects;
            disconnects.push(session.client.as_str(), sample);
        }
    }

    /// Makes the ended connections of these clients anonymous. They stay in the ring, which keeps its reader's position.
    pub(crate) fn forget_disconnects(&mut self, clients: &BTreeSet<Box<str>>) {
        for entry in &mut self.diagnostics.disconnects.entries {
            if clients.contains(entry.client()) {
                entry.id_bytes = 0;
            }
        }
    }

    /// Answers an [`ActivityQuery`].
    pub(crate) fn list_activity(
        &mut self,
        query: &ActivityQuery,
        clock: WallClock,
    ) -> ActivityPage {
        let mut page = ActivityPage::default();
        match query {
            ActivityQuery::Connected(from) => {
                let from = u32::try_from(*from).ok();
                let mut next = from.and_then(|index| self.sessions.key_from(index));
                for _ in 0..ADMIN_WORK_MAX {
                    let Some(key) = next.filter(|_| page.rows.len() < ADMIN_ROWS_MAX) else {
                        break;
                    };
                    page.rows.extend(self.current_activity(key, clock));
                    page.next = u64::from(key.index()) + 1;
                    next = self.sessions.key_from(key.index() + 1);
                }
                page.has_more = next.is_some();
            }
            ActivityQuery::Disconnected(from) => {
                return self.diagnostics.disconnects.read(*from, clock);
            }
            ActivityQuery::Of(clients) => {
                page.rows = self.diagnostics.disconnects.recent(clients, clock);
                let keys = clients.iter().filter_map(|client| self.find(client));
                let open = keys.filter_map(|key| self.current_activity(key, clock));
                page.rows.extend(open);
            }
        }
        page
    }

    fn current_activity(&self, key: SessionKey, clock: WallClock) -> Option<(Box<str>, Activity)> {
        let session = self.sessions.get(key)?;
        let connection = self.connections.get(session.connection?)?;
        let client = session.client.as_str();
        (client.len() <= ACTIVITY_ID_BYTES_MAX).then(|| {
            (
                client.into(),
                Sample::of(connection, None, self.now).activity(clock),
            )
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::settings::ListenerId;

    /// The number of `count` disconnects that a reader gets afterwards.
    fn kept(count: usize, has_reader: bool) -> usize {
        let (mut ring, clock) = (Disconnects::new(), WallClock::default());
        if has_reader {
            ring.read(0, clock);
        }
        let connection = Connection::new(ListenerId(0), ([127, 0, 0, 1], 1).into(), Instant::ZERO);
        let sample = Sample::of(&connection, Some("normal"), Instant::ZERO);
        (0..count).for_each(|number| ring.push(&number.to_string(), sample));
        ring.push(&"x".repeat(ACTIVITY_ID_BYTES_MAX + 1), sample);
        let (mut rows, mut page) = (Vec::new(), ring.read(0, clock));
        assert_eq!(
            ring.read(0, clock),
            page,
            "a lost reply can be requested again"
        );
        while !page.rows.is_empty() {
            rows.append(&mut page.rows);
            page = ring.read(page.next, clock);
        }
        let numbers = rows.iter().map(|(id, _)| id.parse::<usize>().unwrap());
        assert!(numbers.eq(count - rows.len()..count));
        assert_eq!(ring.entries.capacity(), RECENT_DISCONNECTS_MAX);
        rows.len()
    }

    #[test]
    fn the_ring_grows_only_for_a_reader_and_only_to_its_limit() {
        assert_eq!(kept(5000, false), RECENT_DISCONNECTS_MAX);
        assert_eq!(kept(5000, true), 5000);
        assert_eq!(kept(100_000, true), UNREAD_DISCONNECTS_MAX - 1);
    }
}
