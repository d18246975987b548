//! Produces outgoing datagrams.

use quinn_proto::Transmit;
use shard_uring::{DatagramHeader, datagrams_per_send};
use wire_message::Instant;

use super::Quic;
use crate::limits::QUIC_SEGMENTS_PER_SEND_MAX;

impl Quic {
    /// Socket index of the next connection in the send queue.
    pub(crate) fn next_socket(&mut self) -> Option<u16> {
        loop {
            let number = *self.sending.front()?;
            if let Some(connection) = &self.connections[number as usize] {
                return Some(connection.socket);
            }
            self.sending.pop_front();
        }
    }

    /// Writes up to `segments_max` datagrams of the next connection; `None` if it has none.
    pub(crate) fn transmit(
        &mut self,
        segments_max: usize,
        now: Instant,
        buffer: &mut Vec<u8>,
    ) -> Option<DatagramHeader> {
        let system_now = self.start + now.since(Instant::ZERO);
        let number = self.sending.pop_front()?;
        let connection = self.connections[number as usize].as_mut()?;
        let mut segments_max = segments_max.clamp(1, QUIC_SEGMENTS_PER_SEND_MAX);
        if self.transport.quic_datagram.is_some() {
            let bytes = connection.quic.current_mtu();
            segments_max = segments_max.min(datagrams_per_send(bytes.into()));
        }
        let transmit = connection
            .quic
            .poll_transmit(system_now, segments_max, buffer);
        if let Some(transmit) = transmit {
            // Requeue at the back for fairness.
            self.sending.push_back(number);
            return Some(header(&transmit));
        }
        connection.queued = false;
        connection.update_stream_deadline(now);
        let at = connection.quic.poll_timeout().map(|at| {
            let since = at.saturating_duration_since(self.start);
            Instant::ZERO + since
        });
        let at = at.map_or(connection.deadline, |at| at.min(connection.deadline));
        self.timers
            .schedule_earlier(number, &mut connection.due, at);
        None
    }

    /// Adds a connection to the send queue.
    pub(super) fn queue(&mut self, number: u32) {
        if let Some(connection) = &mut self.connections[number as usize]
            && !connection.queued
        {
            connection.queued = true;
            self.sending.push_back(number);
        }
    }
}

fn header(transmit: &Transmit) -> DatagramHeader {
    let segment = transmit.segment_size;
    DatagramHeader {
        peer: transmit.destination,
        local: transmit.src_ip,
        ecn: transmit.ecn.map_or(0, |ecn| ecn as u8),
        segment_bytes: segment.map(|bytes| u16::try_from(bytes).expect("datagrams are short")),
    }
}
