//! What a translator knows during one call, and what it asks for.

use core::fmt;
use core::net::SocketAddr;

use wire_message::Instant;
use wire_mqtt::{Connect, Packet, Version};

use crate::Counter;

/// The inputs and outputs of one call to a translator.
pub struct Context<'a> {
    /// The current time.
    pub now: Instant,
    /// The device's address; with `is_new_address`, the sender's.
    pub peer: SocketAddr,
    /// Who DTLS has proved the device to be: the client ID that the listener takes from its key or
    /// certificate, or else the PSK identity or the common name.
    pub identity: Option<&'a str>,
    /// The datagram came by [`crate::Route::Client`] from another address than the device's. What
    /// this call sends goes to the sender; see [`Self::rebind`].
    pub is_new_address: bool,
    /// Anti-amplification credit. Bytes that may still be sent to an unproven address, one that may
    /// be spoofed: three times what came from it, less what was sent. A datagram beyond that is
    /// dropped and counted. `usize::MAX` on streams, on DTLS and after [`Self::prove`].
    pub credit: usize,
    /// Returns unpredictable numbers.
    pub random: &'a mut dyn FnMut() -> u64,
    /// Collects the outputs.
    pub effects: &'a mut Effects,
}

/// What a translator has asked for. The runtime performs and clears it after each call.
#[derive(Debug, Default)]
#[expect(clippy::struct_excessive_bools, reason = "independent requests")]
pub struct Effects {
    /// MQTT 5 packets for the broker.
    pub mqtt: Vec<u8>,
    /// Where a CONNECT begins in `mqtt`. What precedes it belongs to the previous connection.
    pub connect_at: Option<usize>,
    /// The CONNECT of [`Context::authenticate`].
    pub candidate: Vec<u8>,
    /// Bytes for the device.
    pub device: Vec<u8>,
    /// Where each datagram or frame ends in `device`.
    pub ends: Vec<usize>,
    /// Counters to increment.
    pub counted: Vec<Counter>,
    /// See [`Context::report_refusal`].
    pub refusal: Option<String>,
    /// See [`Context::abort`].
    pub abort: bool,
    /// See [`Context::close`].
    pub close: bool,
    /// See [`Context::prove`].
    pub prove: bool,
    /// See [`Context::rebind`].
    pub rebind: bool,
    /// See [`Context::decline`].
    pub decline: bool,
}

impl Context<'_> {
    /// Sends an MQTT 5 packet to the broker; false if it cannot be encoded.
    ///
    /// A CONNECT, at most one per call, opens a new MQTT connection. The previous one ends as by
    /// [`Self::abort`], after the packets written for it. Packets may follow a CONNECT without
    /// waiting for CONNACK. Without a connection, other packets are dropped.
    pub fn mqtt(&mut self, packet: &Packet<'_>) -> bool {
        let start = self.effects.mqtt.len();
        let is_encoded = packet.encode(Version::V5, &mut self.effects.mqtt).is_ok();
        if is_encoded && matches!(packet, Packet::Connect(_)) {
            self.effects.connect_at = Some(start);
        }
        is_encoded
    }

    /// Has the credentials of `connect` checked without any other effect; false if it cannot be encoded.
    ///
    /// The current connection goes on, and [`crate::Translator::authenticated`] gets the verdict,
    /// unless a later call replaces this one. A CONNECT with the same credentials that follows
    /// within the connect timeout is not authenticated again. Not for streams.
    pub fn authenticate(&mut self, connect: Connect<'_>) -> bool {
        self.effects.candidate.clear();
        let packet = Packet::Connect(Connect {
            will: None,
            ..connect
        });
        packet
            .encode(Version::V5, &mut self.effects.candidate)
            .is_ok()
    }

    /// Sends one datagram or frame to the device.
    pub fn send(&mut self, bytes: &[u8]) {
        self.send_with(|buffer| buffer.extend_from_slice(bytes));
    }

    /// Sends what `write` appends to its argument as one datagram or frame.
    pub fn send_with(&mut self, write: impl FnOnce(&mut Vec<u8>)) {
        let start = self.effects.device.len();
        write(&mut self.effects.device);
        let end = self.effects.device.len();
        if end > start {
            self.effects.ends.push(end);
            if self.credit != usize::MAX {
                self.credit = self.credit.checked_sub(end - start).unwrap_or(self.credit);
            }
        }
    }

    /// Ends the MQTT connection after this call's packets, like a lost TCP connection: the will is
    /// published unless a DISCONNECT was sent. The translator hears no more of that connection.
    pub const fn abort(&mut self) {
        self.effects.abort = true;
    }

    /// Like [`Self::abort`], and drops the translator after this call's outputs are sent.
    pub const fn close(&mut self) {
        self.effects.close = true;
    }

    /// Marks the address as validated, which lifts the amplification limit: the device has echoed a
    /// value that was sent there.
    pub const fn prove(&mut self) {
        self.effects.prove = true;
        self.credit = usize::MAX;
    }

    /// Makes the sender of a datagram with [`Self::is_new_address`] the device's address.
    ///
    /// The sender gets the connection, so it must have proved to be the device.
    pub const fn rebind(&mut self) {
        self.effects.rebind = true;
    }

    /// Passes a datagram with [`Self::is_new_address`] on to a new translator.
    pub const fn decline(&mut self) {
        self.effects.decline = true;
    }

    /// Increments a counter of the gateway.
    pub fn count(&mut self, counter: Counter) {
        self.effects.counted.push(counter);
    }

    /// Tells operators why the translator itself has rejected a login. On a stream, it is ignored once the client is connected.
    pub fn report_refusal(&mut self, detail: &str) {
        self.effects.refusal = Some(detail.to_owned());
    }

    /// An unpredictable number.
    pub fn random(&mut self) -> u64 {
        (self.random)()
    }
}

impl fmt::Debug for Context<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context")
            .field("now", &self.now)
            .field("peer", &self.peer)
            .finish_non_exhaustive()
    }
}

impl Effects {
    /// The datagrams or frames for the device, in order.
    pub fn datagrams(&self) -> impl Iterator<Item = &[u8]> {
        let starts = core::iter::once(&0).chain(&self.ends);
        starts
            .zip(&self.ends)
            .map(|(start, end)| &self.device[*start..*end])
    }

    /// Forgets everything and keeps the memory.
    pub fn clear(&mut self) {
        self.mqtt.clear();
        self.device.clear();
        self.ends.clear();
        self.counted.clear();
        self.candidate.clear();
        self.refusal = None;
        (self.connect_at, self.decline) = (None, false);
        (self.abort, self.close, self.prove, self.rebind) = (false, false, false, false);
    }
}
