//! How fast publishers publish.

use core::time::Duration;

use serde::{Deserialize, Serialize};

/// How publishing is paced.
#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize)]
pub enum Load {
    /// Open loop: messages follow a schedule regardless of the broker's speed.
    Rate {
        /// Messages per second of the whole group.
        per_s: f64,
        /// How they are spread over time.
        schedule: Schedule,
    },
    /// Closed loop: each publisher keeps this many messages in flight until all subscribers receive
    /// them.
    Window(u32),
    /// Closed loop for offline subscribers: each publisher keeps this many messages unacknowledged.
    /// With QoS 0, the next batch follows when the socket has accepted the previous one.
    Unacknowledged(u32),
}

impl Load {
    /// The equivalent load that does not wait for deliveries, for offline subscribers.
    pub(crate) const fn without_receivers(self) -> Self {
        match self {
            Self::Window(window) => Self::Unacknowledged(window),
            Self::Rate { .. } | Self::Unacknowledged(_) => self,
        }
    }
}

/// How the messages of an open loop are spread over time.
#[derive(Clone, Copy, Debug, Default, PartialEq, Deserialize, Serialize)]
pub enum Schedule {
    /// Constant intervals.
    #[default]
    Constant,
    /// Exponentially distributed intervals.
    Poisson,
    /// A rate that changes linearly from the initial one.
    Ramp {
        /// Messages per second of the whole group from the end of the ramp on.
        to_per_s: f64,
        /// How long the change takes.
        over: Duration,
    },
}
