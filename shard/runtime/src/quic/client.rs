//! One QUIC client on its shard.

use bytes::Bytes;
use shard_quic::{Endpoint, QuicKey, ReadError, StreamId, StreamRead};
use shard_tls::ChainSerials;
use wire_message::Instant;
use wire_mqtt::PacketId;

use super::first_packet::FirstPacket;
use super::multi_stream::MultiStream;
use super::outgoing::{Outgoing, StreamStopped};
use super::{GroupRef, QuicListener};

/// The QUIC-specific state of a connection.
#[derive(Debug)]
pub(crate) struct QuicClient {
    /// The group number of its listener.
    pub(crate) listener: usize,
    /// Keeps the listener's sockets open.
    _group_ref: GroupRef,
    /// `None` if the connection was lost before its input was consumed.
    pub(crate) quic: Option<QuicKey>,
    /// The control stream, which is the first one that the client opens.
    pub(crate) stream: Option<StreamId>,
    /// Limits the reading of 0-RTT data until the handshake completes.
    pub(crate) early: Option<Box<FirstPacket>>,
    /// The client's certificate chain, for later CRLs.
    pub(crate) serials: ChainSerials,
    /// Why nothing more can be read.
    pub(crate) end_reason: Option<EndReason>,
    /// MQTT output for the control stream, or for dispatch to several streams.
    pub(crate) outgoing: Outgoing,
    /// All streams, if the client has opened more than one or has asked for one.
    pub(crate) multi_stream: Option<Box<MultiStream>>,
}

/// Why a client's control stream ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum EndReason {
    /// The client migrated to a denied address.
    Denied,
    /// The client finished sending and can still receive.
    Finished,
    /// The client reset or stopped the stream.
    Aborted,
    /// The connection is gone.
    Lost,
}

impl QuicClient {
    /// Creates the state. `is_early` means that the handshake has not completed.
    pub(crate) fn new(listener: &QuicListener, quic: QuicKey, is_early: bool) -> Self {
        Self {
            listener: listener.number,
            _group_ref: listener.group_ref.clone(),
            quic: Some(quic),
            stream: None,
            early: is_early.then(Box::default),
            serials: ChainSerials::default(),
            end_reason: None,
            outgoing: Outgoing::default(),
            multi_stream: None,
        }
    }

    /// Reads from the control stream, starting with any held input, which must fit in `buffer`. Until the handshake
    /// completes, reads only the first packet.
    ///
    /// # Errors
    ///
    /// Same as [`Endpoint::read`].
    pub(crate) fn read(
        &mut self,
        endpoint: &mut Endpoint,
        buffer: &mut [u8],
    ) -> Result<StreamRead, ReadError> {
        if let Some(held) = self.held_input().map(core::mem::take) {
            buffer[..held.len()].copy_from_slice(&held);
            return Ok(StreamRead {
                bytes: held.len(),
                finished: false,
            });
        }
        let (Some(quic), Some(stream), None) = (self.quic, self.stream, self.end_reason) else {
            return Ok(StreamRead {
                bytes: 0,
                finished: false,
            });
        };
        match &mut self.early {
            Some(first) => first.read(endpoint, (quic, stream), buffer),
            None => endpoint.read(quic, stream, buffer),
        }
    }

    /// The input that waits for multi-stream mode, if there is any.
    pub(crate) fn held_input(&mut self) -> Option<&mut Vec<u8>> {
        let held = self.multi_stream.as_mut()?.held_input();
        held.filter(|held| !held.is_empty())
    }

    /// The multi-stream state, if it is active.
    pub(crate) fn active_streams(&mut self) -> Option<&mut MultiStream> {
        self.multi_stream
            .as_deref_mut()
            .filter(|multi_stream| multi_stream.is_active())
    }

    /// Stages the shared payload of the PUBLISH whose header was staged last.
    pub(crate) fn stage_payload(
        &mut self,
        payload: Bytes,
        endpoint: &mut Endpoint,
        spare: &mut Vec<Vec<u8>>,
        now: Instant,
    ) {
        if let (Some(multi_stream), Some(quic)) = (self.multi_stream.as_deref_mut(), self.quic)
            && multi_stream.is_active()
        {
            let output = (&mut self.outgoing, Some(&payload));
            multi_stream.dispatch(output, (endpoint, quic), spare, now);
        } else {
            self.outgoing.push_shared(payload);
        }
    }

    /// Writes as much as flow control allows, and returns the byte count to report to the engine as sent.
    /// `recall` asks the engine to resend a blocked delivery; see [`shard_quic_mux::Streams::release`].
    ///
    /// # Errors
    ///
    /// Fails if the client has stopped the control stream.
    pub(crate) fn write(
        &mut self,
        endpoint: &mut Endpoint,
        spare: &mut Vec<Vec<u8>>,
        now: Instant,
        recall: &mut dyn FnMut(PacketId) -> bool,
    ) -> Result<usize, StreamStopped> {
        let (Some(quic), Some(stream)) = (self.quic, self.stream) else {
            self.outgoing.clear(spare);
            return Ok(0);
        };
        if let Some(multi_stream) = self.multi_stream.as_deref_mut()
            && multi_stream.is_active()
        {
            multi_stream.dispatch(
                (&mut self.outgoing, None),
                (&mut *endpoint, quic),
                spare,
                now,
            );
            return multi_stream.write((endpoint, quic), spare, now, recall);
        }
        let chunk_bytes = endpoint.pace(quic);
        self.outgoing
            .write(endpoint, (quic, stream), chunk_bytes, spare)
    }

    /// Writes the remaining output, and finishes each stream that is fully written.
    ///
    /// # Errors
    ///
    /// Same as [`Self::write`].
    pub(crate) fn flush_and_finish(
        &mut self,
        endpoint: &mut Endpoint,
        spare: &mut Vec<Vec<u8>>,
        now: Instant,
    ) -> Result<(), StreamStopped> {
        // Deliveries that are blocked on a stream stay in the session.
        self.write(endpoint, spare, now, &mut |_| false)?;
        let (Some(quic), Some(stream)) = (self.quic, self.stream) else {
            return Ok(());
        };
        // Finishing a stream is idempotent.
        if let Some(multi_stream) = self.active_streams() {
            for flushed in multi_stream.flushed() {
                endpoint.finish(quic, flushed);
            }
        } else if self.outgoing.is_empty() {
            endpoint.finish(quic, stream);
        }
        Ok(())
    }

    /// Records that a finished stream was fully delivered. Returns whether it was the last one.
    pub(crate) fn stream_delivered(&mut self, stream: StreamId) -> bool {
        self.active_streams()
            .is_none_or(|multi_stream| multi_stream.remove(stream))
    }
}
