//! The state that every client has, even when idle.

use std::collections::BTreeSet;

use wire_client::{Client, Settings};
use wire_message::Instant;
use wire_mqtt::PacketId;

use super::outbox::Outbox;

/// Connection phase.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// No transport.
    Offline,
    /// The transport is connecting.
    Opening,
    /// CONNECT was sent.
    Connecting,
    /// SUBSCRIBE was sent.
    Subscribing,
    /// Connected, and subscribed if required.
    Ready,
    /// The transport is closing.
    Closing,
}

impl Phase {
    /// Whether a connect, subscribe or close is in progress.
    pub(super) const fn is_transitional(self) -> bool {
        !matches!(self, Self::Offline | Self::Ready)
    }

    /// Whether the broker has accepted the client.
    pub(super) const fn is_connected(self) -> bool {
        matches!(self, Self::Subscribing | Self::Ready)
    }
}

/// One client.
#[derive(Debug)]
pub(super) struct Member {
    /// Protocol client for CONNECT, SUBSCRIBE and pings. The pool handles PUBLISH itself.
    pub(super) client: Client,
    /// A partially received packet.
    pub(super) pending: Vec<u8>,
    /// Incoming QoS 2 messages awaiting PUBREL.
    pub(super) awaiting_pubrel: BTreeSet<PacketId>,
    /// Present if the group publishes responses or birth messages.
    pub(super) outbox: Option<Box<Outbox>>,
    /// Time of the last connect or subscribe request; the earliest start of any latency.
    pub(super) requested_at: Instant,
    pub(super) last_sent: Instant,
    /// Bytes that the transport has not sent.
    pub(super) queued: u32,
    /// Index in the pool's `publishers`.
    pub(super) publisher: Option<u32>,
    /// End of its range in the pool's `trackers`, which starts at the previous member's end.
    pub(super) trackers_end: u32,
    pub(super) group: u16,
    pub(super) keep_alive_s: u16,
    /// Connection epoch: the number of connects since publishing started.
    pub(super) epoch: u16,
    pub(super) phase: Phase,
    /// Keep-alive scan visits since the outstanding PINGREQ.
    pub(super) unanswered: u8,
    pub(super) flags: Flags,
}

/// Bounds the memory of an idle client.
const _: () = assert!(size_of::<Member>() <= 240, "an idle client is small");

/// Per-client bit flags.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Flags(u8);

impl Flags {
    /// Subscribe after CONNACK.
    pub(super) const SUBSCRIBE: Self = Self(1);
    /// A PINGREQ is outstanding.
    pub(super) const PINGED: Self = Self(2);
    /// Reading is paused to simulate a slow consumer.
    pub(super) const PAUSED: Self = Self(4);
    /// The client has been ready at least once.
    pub(super) const WAS_READY: Self = Self(8);
    /// The client first connected after publishing started.
    pub(super) const LATE: Self = Self(16);
    /// The client disconnected during publishing.
    pub(super) const LEFT_EARLY: Self = Self(32);
    /// Whether delivery latencies are recorded.
    pub(super) const MEASURED: Self = Self(64);
    /// The plan closed a connection before the client was required to be ready.
    pub(super) const CANCELLED: Self = Self(128);

    pub(super) const fn has(self, flag: Self) -> bool {
        self.0 & flag.0 != 0
    }

    pub(super) const fn set(&mut self, flag: Self, on: bool) {
        if on {
            self.0 |= flag.0;
        } else {
            self.0 &= !flag.0;
        }
    }
}

impl Member {
    pub(super) fn new(group: u16, publisher: Option<u32>, trackers_end: u32) -> Self {
        Self {
            client: Client::new(Settings::default()),
            pending: Vec::new(),
            awaiting_pubrel: BTreeSet::new(),
            outbox: None,
            requested_at: Instant::ZERO,
            last_sent: Instant::ZERO,
            queued: 0,
            publisher,
            trackers_end,
            group,
            keep_alive_s: 0,
            epoch: 0,
            phase: Phase::Offline,
            unanswered: 0,
            flags: Flags::default(),
        }
    }
}
