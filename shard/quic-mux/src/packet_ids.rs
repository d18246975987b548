//! Maps the client's per-stream packet IDs to the engine's single ID space.

use std::collections::{BTreeMap, BTreeSet};

use wire_mqtt::PacketId;

use crate::Stream;

/// A two-way map between the client's and the engine's IDs of outstanding requests. The two are
/// equal unless another stream, or an incomplete exchange of an earlier connection, uses the ID.
#[derive(Debug, Default)]
pub(crate) struct PacketIds {
    by_client: BTreeMap<(Stream, PacketId), Mapping>,
    by_engine: BTreeMap<PacketId, (Stream, PacketId)>,
    /// Streams that the client has finished and that still have responses pending.
    finished: BTreeSet<Stream>,
}

#[derive(Clone, Copy, Debug)]
struct Mapping {
    /// The ID that the engine sees.
    id: PacketId,
    /// The original stream, if the control stream inherited the ID.
    from: Option<Stream>,
    /// For QoS 2: PUBREC was sent, and PUBREL has not arrived.
    awaits_pubrel: bool,
}

impl PacketIds {
    /// Returns the engine's ID for an inbound packet. A retransmission keeps its ID, which may date
    /// from an earlier connection. `is_taken` reports IDs that the engine still holds.
    ///
    /// Returns `None` if no ID is free, which cannot happen to a client that respects the Receive
    /// Maximum.
    pub(crate) fn map(
        &mut self,
        (stream, id): (Stream, PacketId),
        is_retransmission: bool,
        is_taken: impl Fn(PacketId) -> bool,
    ) -> Option<PacketId> {
        if let Some(mapped) = self.by_client.get(&(stream, id)) {
            return Some(mapped.id);
        }
        let is_free = |id: &PacketId| !self.by_engine.contains_key(id) && !is_taken(*id);
        let mapped = if is_free(&id) || (is_retransmission && !self.by_engine.contains_key(&id)) {
            id
        } else {
            // Search downwards, because most clients allocate upwards from 1.
            let mut others = (1..=u16::MAX).rev().filter_map(PacketId::new);
            others.find(is_free)?
        };
        let mapping = Mapping {
            id: mapped,
            from: None,
            awaits_pubrel: false,
        };
        self.by_client.insert((stream, id), mapping);
        self.by_engine.insert(mapped, (stream, id));
        Some(mapped)
    }

    /// Handles the reuse of an ID that the control stream inherited. The client has abandoned the
    /// old exchange, so its responses become undeliverable. Returns that exchange's engine ID if it
    /// awaits PUBREL.
    pub(crate) fn unmap_inherited(&mut self, client_key: (Stream, PacketId)) -> Option<PacketId> {
        let mapped = *self.by_client.get(&client_key)?;
        self.by_engine
            .insert(mapped.id, (mapped.from?, client_key.1));
        self.by_client.remove(&client_key);
        mapped.awaits_pubrel.then_some(mapped.id)
    }

    /// Records a PUBREL, and returns the engine's ID if the client's is mapped.
    pub(crate) fn release(&mut self, stream: Stream, id: PacketId) -> Option<PacketId> {
        let mapped = self.by_client.get_mut(&(stream, id))?;
        mapped.awaits_pubrel = false;
        Some(mapped.id)
    }

    /// Returns the stream and the client's ID for a response. `last` ends the exchange and frees
    /// the ID.
    pub(crate) fn map_response(
        &mut self,
        mapped: PacketId,
        last: bool,
    ) -> Option<(Stream, PacketId)> {
        let client_key = *self.by_engine.get(&mapped)?;
        if last {
            self.by_engine.remove(&mapped);
            self.by_client.remove(&client_key);
        } else if let Some(mapping) = self.by_client.get_mut(&client_key) {
            mapping.awaits_pubrel = true;
            if self.finished.contains(&client_key.0) {
                // The client can send the PUBREL only on the control stream.
                self.move_to_control(client_key);
            }
        }
        if !self.has_pending_responses(client_key.0) {
            self.finished.remove(&client_key.0);
        }
        Some(client_key)
    }

    /// Whether a request from the stream still awaits its response there.
    pub(crate) fn has_pending_responses(&self, stream: Stream) -> bool {
        self.in_flight(stream).next().is_some()
    }

    /// Handles the client finishing a stream, on which it still expects its responses.
    pub(crate) fn finish(&mut self, stream: Stream) {
        // These exchanges have had their PUBREC, and continue on the control stream.
        let received = self
            .in_flight(stream)
            .filter(|id| self.by_client[id].awaits_pubrel);
        for client_key in received.collect::<Vec<_>>() {
            self.move_to_control(client_key);
        }
        if self.has_pending_responses(stream) {
            self.finished.insert(stream);
        }
    }

    /// Moves a lost stream's exchanges to the control stream. If an ID is already in use there, its
    /// response is undeliverable.
    pub(crate) fn lose(&mut self, stream: Stream) {
        self.finished.remove(&stream);
        let lost: Vec<_> = self.in_flight(stream).collect();
        for client_key in lost {
            self.move_to_control(client_key);
        }
    }

    fn in_flight(&self, stream: Stream) -> impl Iterator<Item = (Stream, PacketId)> {
        let ids = (stream, PacketId::MIN)..=(stream, PacketId::MAX);
        self.by_client.range(ids).map(|(client_key, _)| *client_key)
    }

    fn move_to_control(&mut self, client_key: (Stream, PacketId)) {
        let inherited = (Stream::CONTROL, client_key.1);
        if let Some(mapped) = self.by_client.remove(&client_key)
            && !self.by_client.contains_key(&inherited)
        {
            let from = Some(client_key.0);
            self.by_client.insert(inherited, Mapping { from, ..mapped });
            self.by_engine.insert(mapped.id, inherited);
        }
    }
}
