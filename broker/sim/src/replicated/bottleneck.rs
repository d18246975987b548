//! A path between two machines with limited bandwidth, which their connections share equally, as with TCP.

use std::collections::{BTreeMap, VecDeque};

use super::network::{Arrival, Segment, Socket};

/// Bytes in a socket's send buffer. Full: its shard writes nothing to it.
const SEND_BUFFER_BYTES: usize = 16 << 10;

pub(super) struct Bottleneck {
    machines: [usize; 2],
    /// In each direction.
    bytes_per_ms: usize,
    /// The send buffers that are not empty, by the sending machine and the socket's ID.
    buffers: BTreeMap<(usize, u64), SendBuffer>,
}

struct SendBuffer {
    receiver: Socket,
    segments: VecDeque<Segment>,
    bytes: usize,
}

impl Bottleneck {
    pub(super) const fn new(machines: [usize; 2], bytes_per_ms: usize) -> Self {
        Self {
            machines,
            bytes_per_ms,
            buffers: BTreeMap::new(),
        }
    }

    /// Ends the limit.
    pub(super) const fn lift(&mut self) {
        self.bytes_per_ms = usize::MAX;
    }

    pub(super) fn carries(&self, socket: &Socket) -> bool {
        let ends = [socket.local, socket.remote].map(|(it, _)| it.machine_index());
        ends.iter().all(|it| self.machines.contains(it))
    }

    /// The bytes that a socket's send buffer still takes.
    pub(super) fn room(&self, socket: &Socket) -> usize {
        let buffer = self
            .buffers
            .get(&(socket.local.0.machine_index(), socket.id));
        SEND_BUFFER_BYTES.saturating_sub(buffer.map_or(0, |it| it.bytes))
    }

    /// Queues a segment for the socket that receives it.
    pub(super) fn push(&mut self, (receiver, segment): Arrival) {
        let key = (receiver.remote.0.machine_index(), receiver.id);
        let buffer = self.buffers.entry(key).or_insert_with(|| SendBuffer {
            receiver,
            segments: VecDeque::new(),
            bytes: 0,
        });
        if let Segment::Data(bytes) = &segment {
            buffer.bytes += bytes.len();
        }
        buffer.segments.push_back(segment);
    }

    /// Appends what passes in one millisecond to `arrivals`.
    pub(super) fn step(&mut self, arrivals: &mut Vec<Arrival>) {
        for machine in self.machines {
            let sent = self.buffers.range_mut((machine, 0)..(machine + 1, 0));
            let mut buffers: Vec<_> = sent.map(|(_, it)| it).collect();
            // What a buffer leaves of its share goes to the fuller ones.
            buffers.sort_by_key(|it| it.bytes);
            let mut budget = self.bytes_per_ms;
            for (remaining, buffer) in (1..=buffers.len()).rev().zip(buffers) {
                budget -= buffer.drain(budget / remaining, arrivals);
            }
        }
        self.buffers.retain(|_, it| !it.segments.is_empty());
    }
}

impl SendBuffer {
    /// Passes on at most `limit` bytes, and returns their number.
    fn drain(&mut self, limit: usize, arrivals: &mut Vec<Arrival>) -> usize {
        let mut sent = 0;
        while sent < limit
            && let Some(mut segment) = self.segments.pop_front()
        {
            if let Segment::Data(bytes) = &mut segment {
                if bytes.len() > limit - sent {
                    let rest = bytes.split_off(limit - sent);
                    self.segments.push_front(Segment::Data(rest));
                }
                sent += bytes.len();
            }
            arrivals.push((self.receiver, segment));
        }
        self.bytes -= sent;
        sent
    }
}
