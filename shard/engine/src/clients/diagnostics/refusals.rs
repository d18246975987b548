//! Counts and remembers failed handshakes and refused CONNECTs.

use core::net::{IpAddr, SocketAddr};
use std::collections::{BTreeMap, VecDeque};

use store_model::WallClock;
use wire_message::{ClientId, Instant};
use wire_mqtt::ReasonCode;

use crate::clients::Clients;
use crate::interface::RefusalView;
use crate::key::ConnectionKey;
use crate::limits::{REFUSAL_TEXT_BYTES_MAX, REFUSALS_LISTED_MAX, REFUSALS_PER_CAUSE_MAX};
use crate::metrics::RefusalCause;
use crate::settings::ListenerId;

/// One connection attempt that failed.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Refusal<'a> {
    pub(crate) listener: ListenerId,
    pub(crate) peer: SocketAddr,
    /// Empty if it is unknown.
    pub(crate) client: &'a str,
    /// The claimed user name; empty if it is unknown.
    pub(crate) username: &'a str,
    pub(crate) cause: RefusalCause,
    /// The reason code of a refused CONNECT.
    pub(crate) reason: Option<ReasonCode>,
    /// The error or the limit behind the cause; may be empty.
    pub(crate) detail: &'a str,
}

impl<'a> Refusal<'a> {
    /// A refusal before CONNECT.
    pub(crate) const fn new(
        listener: ListenerId,
        peer: SocketAddr,
        cause: RefusalCause,
        detail: &'a str,
    ) -> Self {
        Self {
            listener,
            peer,
            client: "",
            username: "",
            cause,
            reason: None,
            detail,
        }
    }
}

/// The latest refusals of each cause, oldest first. A flood with one cause hides no other.
#[derive(Debug, Default)]
pub(super) struct RecentRefusals(BTreeMap<RefusalCause, VecDeque<Entry>>);

/// The refusals with the same cause, listener, IP address, client ID and user name.
#[derive(Debug)]
struct Entry {
    listener: ListenerId,
    address: IpAddr,
    client: Box<str>,
    /// Only for searches. It is never shown, because it may be a token.
    username: Box<str>,
    reason: Option<ReasonCode>,
    detail: Box<str>,
    times: u64,
    first: Instant,
    last: Instant,
}

impl RecentRefusals {
    fn add(&mut self, refusal: &Refusal<'_>, now: Instant) {
        let entries = self.0.entry(refusal.cause).or_default();
        let (address, client) = (refusal.peer.ip().to_canonical(), truncated(refusal.client));
        let username = truncated(refusal.username);
        let key = (address, refusal.listener, client, username);
        let known = entries
            .iter()
            .rposition(|it| (it.address, it.listener, &*it.client, &*it.username) == key);
        let earlier = known.and_then(|index| entries.remove(index));
        if entries.len() >= REFUSALS_PER_CAUSE_MAX {
            // An address with ever new client IDs displaces its own entries.
            let is_own = |entry: &Entry| entry.address == address;
            let has_many = entries.iter().filter(|it| is_own(it)).count() >= entries.len() / 4;
            let oldest = entries.iter().position(|it| !has_many || is_own(it));
            entries.remove(oldest.unwrap_or(0));
        }
        let (times, first) = earlier.map_or((1, now), |it| (it.times + 1, it.first));
        entries.push_back(Entry {
            listener: refusal.listener,
            address,
            client: client.into(),
            username: username.into(),
            reason: refusal.reason,
            detail: truncated(refusal.detail).into(),
            times,
            first,
            last: now,
        });
    }
}

impl Clients {
    /// The refusal of a connection that has no session.
    pub(crate) fn refusal_of<'a>(
        &self,
        key: ConnectionKey,
        cause: RefusalCause,
        detail: &'a str,
    ) -> Option<Refusal<'a>> {
        let connection = self
            .connections
            .get(key)
            .filter(|it| it.session.is_none())?;
        Some(Refusal::new(
            connection.listener,
            connection.peer.into(),
            cause,
            detail,
        ))
    }

    /// Keeps the client ID of a connection that may be refused when its CONNECT is not at hand.
    pub(crate) fn name_connecting(&mut self, key: ConnectionKey, client: ClientId) {
        if let Some(connection) = self.connections.get_mut(key) {
            connection.pending_mut().named = Some(client);
        }
    }

    /// The ID from [`Self::name_connecting`], or that of the session which the connection resumes.
    pub(crate) fn connecting_id(&self, key: ConnectionKey) -> Option<ClientId> {
        let pending = self.pending(key)?;
        let resumed = || Some(&self.sessions.get(pending.resumed_session?)?.client);
        pending.named.as_ref().or_else(resumed).cloned()
    }

    /// Counts a refusal and remembers it for `skein why`.
    pub(crate) fn note_refusal(&mut self, refusal: &Refusal<'_>) {
        self.counters.refusals[refusal.cause as usize] += 1;
        self.diagnostics.refusals.add(refusal, self.now);
    }

    /// The newest refusals: of all clients, or of the one with this ID, user name or IP address.
    pub(crate) fn recent_refusals(
        &self,
        wanted: Option<&str>,
        clock: WallClock,
    ) -> Vec<RefusalView> {
        let address = wanted.and_then(|it| it.parse::<IpAddr>().ok());
        let address = address.map(|it| it.to_canonical());
        let username = wanted.map(truncated).filter(|it| !it.is_empty());
        let is_wanted = |entry: &&Entry| {
            wanted.is_none_or(|it| truncated(it) == &*entry.client)
                || username == Some(&*entry.username)
                || address == Some(entry.address)
        };
        let mut views = Vec::new();
        for (cause, entries) in &self.diagnostics.refusals.0 {
            let newest = entries
                .iter()
                .rev()
                .filter(is_wanted)
                .take(REFUSALS_LISTED_MAX);
            views.extend(newest.map(|entry| RefusalView {
                cause: *cause,
                listener: self.listeners.of(entry.listener).name.clone(),
                address: entry.address,
                client: entry.client.clone(),
                reason: entry.reason,
                detail: entry.detail.clone(),
                times: entry.times,
                first: clock.at(entry.first),
                last: clock.at(entry.last),
            }));
        }
        views
    }
}

pub(super) fn truncated(text: &str) -> &str {
    &text[..text.floor_char_boundary(REFUSAL_TEXT_BYTES_MAX)]
}

#[cfg(test)]
mod tests {
    use super::*;

    fn add(recent: &mut RecentRefusals, cause: RefusalCause, host: u32, client: &str) {
        let peer = SocketAddr::from((host.to_be_bytes(), 1));
        let refusal = Refusal {
            client,
            ..Refusal::new(ListenerId(0), peer, cause, "")
        };
        recent.add(&refusal, Instant::ZERO);
    }

    #[test]
    fn a_flood_is_bounded_and_hides_neither_another_cause_nor_another_address() {
        let mut recent = RecentRefusals::default();
        for _ in 0..3 {
            add(&mut recent, RefusalCause::Credentials, 1, "device");
        }
        for number in 0..3000 {
            add(
                &mut recent,
                RefusalCause::Credentials,
                2,
                &number.to_string(),
            );
            add(&mut recent, RefusalCause::Timeout, number, "");
        }
        assert!(
            recent
                .0
                .values()
                .all(|it| it.len() == REFUSALS_PER_CAUSE_MAX)
        );
        let oldest = &recent.0[&RefusalCause::Credentials][0];
        assert_eq!((&*oldest.client, oldest.times), ("device", 3));
    }
}
