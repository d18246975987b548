//! Optional TLS and WebSocket layers between TCP and MQTT.
//!
//! The worker owns the sockets and the clock. QUIC is in `quic.rs`.

mod client_certificates;
mod error;
mod handshakes;
mod layers;
mod session;
mod settings;
mod tls;

use loadgen_plan::{Plan, RunId};
use loadgen_report::Tally;
use loadgen_work::ClientNumber;
use wire_message::Instant;

pub(crate) use client_certificates::ClientCertificates;
pub use error::TransportError;
pub(crate) use handshakes::Handshakes;
use layers::{Layers, Scratch};
pub(crate) use session::{Session, SessionStore};
use settings::Settings;
pub(crate) use settings::{broker_names, certificates};

/// The transports of all clients of a worker.
pub(crate) struct Transport {
    /// `None` if MQTT goes straight through TCP.
    settings: Option<Settings>,
    /// By client; empty if there are no settings.
    slots: Box<[ClientSlot]>,
    scratch: Scratch,
    /// Decoded MQTT bytes for the pool. The consumer clears the buffer.
    pub(crate) plain: Vec<u8>,
    /// Encoded bytes for the socket. The consumer clears the buffer.
    pub(crate) wire: Vec<u8>,
    handshakes: Handshakes,
}

/// Per-client state.
#[derive(Default)]
struct ClientSlot {
    layers: Option<Box<Layers>>,
    /// TLS resumption state, kept across connections.
    session: Option<Box<Session>>,
}

/// The state change caused by received bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The handshake is complete.
    Opened,
    /// No change.
    Same,
    /// The broker closed the TLS or WebSocket layer.
    Over,
}

impl Transport {
    /// The transport that `plan` asks for, with no connection.
    pub(crate) fn new(plan: &Plan, run: RunId) -> Result<Self, TransportError> {
        let target = &plan.target;
        let transport = &target.transport;
        let settings = if transport.is_plain() || transport.quic {
            None
        } else {
            Some(Settings::new(target, run)?)
        };
        let slots = settings.as_ref().map_or(0, |_| plan.clients() as usize);
        Ok(Self {
            settings,
            slots: (0..slots).map(|_| ClientSlot::default()).collect(),
            scratch: Scratch::default(),
            plain: Vec::new(),
            wire: Vec::new(),
            handshakes: Handshakes::default(),
        })
    }

    /// Gives clients their own certificates.
    pub(crate) fn set_certificates(&mut self, certificates: ClientCertificates) {
        if let Some(settings) = &mut self.settings {
            settings.certificates = certificates;
        }
    }

    /// Whether there are no layers, so that this type can be bypassed.
    pub(crate) fn is_plain(&self) -> bool {
        self.settings.is_none()
    }

    /// Starts the handshake on a new TCP connection, writing to [`Self::wire`].
    pub(crate) fn open(&mut self, client: ClientNumber, now: Instant) -> Result<(), String> {
        let Some(settings) = &mut self.settings else {
            return Ok(());
        };
        let slot = &mut self.slots[client.0 as usize];
        let session = slot.session.take();
        let (layers, session) = settings.open(client, session, now, &mut self.wire)?;
        slot.session = session;
        slot.layers = Some(Box::new(layers));
        Ok(())
    }

    /// Copies a partial TLS record to the front of `buffer` and returns its length. The next read
    /// must append to it.
    pub(crate) fn restore_partial(&self, client: ClientNumber, buffer: &mut [u8]) -> usize {
        let slot = self.slots.get(client.0 as usize);
        let Some(layers) = slot.and_then(|slot| slot.layers.as_ref()) else {
            return 0;
        };
        let partial = layers.partial();
        buffer[..partial.len()].copy_from_slice(partial);
        partial.len()
    }

    /// Decodes `bytes`, which start with any partial record. May append to [`Self::plain`] and
    /// [`Self::wire`], even on error.
    ///
    /// # Errors
    ///
    /// A user-facing message; the connection must be closed.
    pub(crate) fn receive(
        &mut self,
        client: ClientNumber,
        bytes: &mut [u8],
    ) -> Result<Progress, String> {
        let slot = &mut self.slots[client.0 as usize];
        let (Some(layers), Some(settings)) = (&mut slot.layers, &mut self.settings) else {
            return Ok(Progress::Same);
        };
        let (plain, wire) = (&mut self.plain, &mut self.wire);
        let result = layers.receive(client, bytes, settings, &mut self.scratch, plain, wire);
        if let Some(session) = settings.take_session() {
            slot.session = Some(session);
        }
        result
    }

    /// Counts a handshake that was complete at `now`.
    pub(crate) fn count_opened(&mut self, client: ClientNumber, now: Instant) {
        let Some(layers) = &self.slots[client.0 as usize].layers else {
            return;
        };
        let is_resumed = layers.is_resumed();
        self.handshakes.count(layers.began(), now, is_resumed);
    }

    /// Wraps `packets` into [`Self::wire`].
    pub(crate) fn send(&mut self, client: ClientNumber, packets: &[u8]) {
        if let Some(layers) = &mut self.slots[client.0 as usize].layers {
            layers.send(packets, &mut self.scratch, &mut self.wire);
        }
    }

    /// Writes the closing messages to [`Self::wire`]. Nothing can be sent afterwards.
    pub(crate) fn close(&mut self, client: ClientNumber) {
        let slot = self.slots.get_mut(client.0 as usize);
        if let Some(mut layers) = slot.and_then(|slot| slot.layers.take()) {
            layers.close(&mut self.scratch, &mut self.wire);
        }
    }

    /// Drops the connection state but keeps the TLS session for resumption.
    pub(crate) fn forget(&mut self, client: ClientNumber) {
        if let Some(slot) = self.slots.get_mut(client.0 as usize) {
            slot.layers = None;
        }
    }

    /// Whether the TLS handshake is in progress.
    pub(crate) fn is_tls_handshaking(&self, client: ClientNumber) -> bool {
        let slot = self.slots.get(client.0 as usize);
        slot.and_then(|slot| slot.layers.as_ref())
            .is_some_and(|layers| layers.is_tls_handshaking())
    }

    /// The name of the pending handshake step, if any.
    pub(crate) fn pending_handshake(&self, client: ClientNumber) -> Option<&'static str> {
        let slot = self.slots.get(client.0 as usize)?;
        slot.layers.as_ref()?.pending_handshake()
    }

    /// Moves the statistics since the last sample into `tally`.
    pub(crate) fn fill(&mut self, tally: &mut Tally) {
        if self.is_plain() {
            return;
        }
        self.handshakes.fill(tally);
    }
}

#[cfg(test)]
pub(crate) mod tests;
