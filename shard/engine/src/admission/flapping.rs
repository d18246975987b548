//! Flapping detection: clients that disconnect too often are banned for a while.
//!
//! Every reconnect costs a handshake, a password check and a session, so one failing device, or two that share a client id,
//! cost as much as thousands that stay. A ban disconnects nobody: of two clients with one id, the last one wins.
//!
//! Any user can present another's client id, so disconnects are counted per client id and user, and a takeover by another user
//! is not counted. The zone that a client leaves decides on the ban; every zone with flapping detection enforces it.

use core::time::Duration;

use shard_table::Recent;
use wire_message::{Instant, Seed};

use crate::limits::FLAPPING_CLIENTS_MAX;

/// The thresholds of flapping detection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FlappingSettings {
    /// The number of disconnects within `window` that triggers a ban.
    pub disconnects_max: u32,
    /// The detection window.
    pub window: Duration,
    /// The duration of the ban.
    pub ban: Duration,
}

/// Recent disconnects by client. A client's session always lives on the same shard, so that one sees all of them.
#[derive(Debug)]
pub(crate) struct Flapping {
    seed: Seed,
    /// By client id and user, see [`Self::key`].
    recent: Recent<u64, Disconnects>,
}

#[derive(Debug)]
struct Disconnects {
    count: u32,
    /// The start of the current window.
    since: Instant,
    banned_until: Instant,
}

impl Flapping {
    pub(super) fn new(seed: Seed) -> Self {
        Self {
            seed,
            recent: Recent::new(FLAPPING_CLIENTS_MAX, seed),
        }
    }

    /// The keyed hash of a client ID and its user. `user` is `None` for unauthenticated clients.
    pub(crate) fn key(&self, client: &str, user: Option<&str>) -> u64 {
        let user = user.map_or(0, |name| self.seed.hash(name.as_bytes()).rotate_left(32));
        self.seed.hash(client.as_bytes()) ^ user
    }

    /// Records a disconnect. Returns whether it triggered a ban.
    pub(crate) fn note(&mut self, key: u64, settings: &FlappingSettings, now: Instant) -> bool {
        if self.recent.find(key).is_none() {
            let none = Disconnects {
                count: 0,
                since: now,
                banned_until: Instant::ZERO,
            };
            self.recent.insert(key, none);
        }
        let Some(known) = self.recent.find(key) else {
            return false;
        };
        if known.since + settings.window <= now {
            (known.count, known.since) = (0, now);
        }
        known.count += 1;
        let is_over = known.count >= settings.disconnects_max;
        if is_over {
            (known.count, known.since) = (0, now);
            known.banned_until = now + settings.ban;
        }
        is_over
    }

    pub(crate) fn is_banned(&mut self, key: u64, now: Instant) -> bool {
        let known = self.recent.find(key);
        known.is_some_and(|disconnects| disconnects.banned_until > now)
    }
}
