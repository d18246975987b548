//! Sessions: those that were acknowledged are present, those that expired are not.

use std::time::Duration;

use super::{Violation, ViolationKind};
use crate::history::{ClientId, Event, History};

/// Allows for clock differences and for late detection of a closed connection.
const CLOSE_TOLERANCE: Duration = Duration::from_secs(1);

/// What is known of a client's session.
#[derive(Clone, Copy, Debug, Default)]
struct SessionState {
    /// CONNACK was received, and the session was not replaced since.
    confirmed: bool,
    /// CONNECT was written with a clean start.
    clean: bool,
    /// CONNACK arrived on this connection.
    accepted: bool,
    /// When the last accepted connection ended.
    left: Duration,
    /// When the last connection ended, accepted or not.
    closed: Duration,
    /// When the session was created, and when its client last connected.
    made: Duration,
    came: Duration,
    /// When the connection before the last one ended.
    left_before: Duration,
}

pub(super) fn check(history: &History, found: &mut Vec<Violation>) {
    let mut known = vec![SessionState::default(); history.clients.len()];
    let mut started = Duration::ZERO;
    for (now, event) in &history.events {
        match event {
            Event::Started { .. } => started = *now,
            Event::Closed(client) => change(&mut known, *client, |one| {
                one.closed = *now;
                if one.accepted {
                    one.left = *now;
                }
            }),
            Event::Connecting { client, clean } => change(&mut known, *client, |one| {
                one.clean = *clean;
                one.accepted = false;
                one.confirmed &= !clean;
            }),
            Event::Connected { client, present } => {
                let expiry = history.client(*client).expiry;
                change(&mut known, *client, |one| {
                    if let Some(wrong) = one.judge(*present, expiry, *now, started) {
                        let client = *client;
                        found.push(Violation {
                            wrong,
                            client,
                            message: None,
                        });
                    }
                    if !one.confirmed || !present {
                        one.made = *now;
                    }
                    one.confirmed = true;
                    one.accepted = true;
                    one.came = *now;
                    one.left_before = one.left;
                });
            }
            Event::Forgotten { since } => known.iter_mut().for_each(|one| one.forget(*since)),
            Event::Delivered(..)
            | Event::Fault(..)
            | Event::Killed
            | Event::Looked(_)
            | Event::Looking(_)
            | Event::Failover
            | Event::Sent(_)
            | Event::Subscribed(..)
            | Event::Subscribing { .. }
            | Event::Taken(_)
            | Event::Unsubscribed(..)
            | Event::Unsubscribing(..)
            | Event::Withdrawn(_) => {}
        }
    }
}

fn change(known: &mut [SessionState], client: ClientId, change: impl FnOnce(&mut SessionState)) {
    change(
        known
            .get_mut(client.0)
            .expect("the history knows its clients"),
    );
}

impl SessionState {
    /// Allows the loss of state that the broker recorded after `since`.
    fn forget(&mut self, since: Duration) {
        self.confirmed &= self.made < since;
        if self.came >= since {
            self.left = self.left_before;
        }
    }

    fn judge(
        self,
        present: bool,
        expiry: Duration,
        now: Duration,
        started: Duration,
    ) -> Option<ViolationKind> {
        let must = self.confirmed && now + CLOSE_TOLERANCE < self.left + expiry;
        // After a crash the disconnect time may be unknown, so expiry counts from the restart.
        let expired = now > self.closed.max(started) + expiry + CLOSE_TOLERANCE;
        match present {
            false if must => Some(ViolationKind::SessionLost),
            true if self.clean || expired => Some(ViolationKind::SessionUndead),
            _ => None,
        }
    }
}
