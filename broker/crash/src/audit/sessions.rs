//! Sessions: those that were acknowledged are present, those that expired are not.

use std::time::Duration;

use super::{Violation, Wrong};
use crate::history::{ClientId, Event, History};

/// Clocks of two processes, and a broker that is slow to note that a connection ended.
const DOUBT: Duration = Duration::from_secs(1);

/// What is known of a client's session.
#[derive(Clone, Copy, Debug, Default)]
struct Known {
    /// CONNACK was received, and the session was not replaced since.
    confirmed: bool,
    /// CONNECT was written with a clean start.
    clean: bool,
    /// CONNACK came on this connection.
    accepted: bool,
    /// When the last connection ended that was accepted.
    left: Duration,
    /// When the last connection ended, of which the broker may not have known.
    closed: Duration,
    /// When the session was made, and when its client last came.
    made: Duration,
    came: Duration,
    /// When the connection before the last one ended.
    left_before: Duration,
}

pub(super) fn check(history: &History, found: &mut Vec<Violation>) {
    let mut known = vec![Known::default(); history.clients.len()];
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
            Event::NodeWiped(node) => {
                let clients = history.clients.iter().zip(&mut known);
                for (_, one) in clients.filter(|(client, _)| client.node == *node) {
                    one.confirmed = false;
                }
            }
            Event::Forgotten { since } => known.iter_mut().for_each(|one| one.forget(*since)),
            Event::Delivered(..)
            | Event::Fault(..)
            | Event::Killed
            | Event::Looked(_)
            | Event::Looking(_)
            | Event::NodeEnded(_)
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

fn change(known: &mut [Known], client: ClientId, change: impl FnOnce(&mut Known)) {
    change(
        known
            .get_mut(client.0)
            .expect("the history knows its clients"),
    );
}

impl Known {
    /// What the broker has noted since that time may be gone.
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
    ) -> Option<Wrong> {
        let must = self.confirmed && now + DOUBT < self.left + expiry;
        // A broker that died may not know when a connection ended, and counts from its start.
        let expired = now > self.closed.max(started) + expiry + DOUBT;
        match present {
            false if must => Some(Wrong::SessionLost),
            true if self.clean || expired => Some(Wrong::SessionUndead),
            _ => None,
        }
    }
}
