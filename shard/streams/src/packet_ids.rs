//! Packet ids that a client gives, which its streams may use alike.

use std::collections::{BTreeMap, BTreeSet};

use wire_mqtt::PacketId;

use crate::Stream;

/// What the client has sent and is not answered: by the ids that the client gave, and by those that the engine
/// sees. They are the same unless another stream, or an unfinished message of an earlier connection, has the id.
#[derive(Debug, Default)]
pub(crate) struct PacketIds {
    seen: BTreeMap<(Stream, PacketId), Seen>,
    given: BTreeMap<PacketId, (Stream, PacketId)>,
    /// Streams on which the client says no more, as long as answers are to come there.
    finished: BTreeSet<Stream>,
}

#[derive(Clone, Copy, Debug)]
struct Seen {
    /// What the engine sees.
    id: PacketId,
    /// The stream on which it was given, if the first one has inherited it.
    from: Option<Stream>,
    /// A message of QoS 2 whose PUBREC the client was sent, and whose PUBREL has not come.
    is_received: bool,
}

impl PacketIds {
    /// What the engine sees for a packet of the client's. A packet that comes `again` is known by its id, if not
    /// on this connection then from one before. `is_taken` tells of ids that the engine still knows from there.
    ///
    /// `None` if there is no free id, which no client manages that keeps to its Receive Maximum.
    pub(crate) fn take(
        &mut self,
        (stream, id): (Stream, PacketId),
        again: bool,
        is_taken: impl Fn(PacketId) -> bool,
    ) -> Option<PacketId> {
        if let Some(seen) = self.seen.get(&(stream, id)) {
            return Some(seen.id);
        }
        let is_free = |id: &PacketId| !self.given.contains_key(id) && !is_taken(*id);
        let seen = if is_free(&id) || (again && !self.given.contains_key(&id)) {
            id
        } else {
            // From the top, because most clients begin at the bottom.
            let mut others = (1..=u16::MAX).rev().filter_map(PacketId::new);
            others.find(is_free)?
        };
        let place = Seen {
            id: seen,
            from: None,
            is_received: false,
        };
        self.seen.insert((stream, id), place);
        self.given.insert(seen, (stream, id));
        Some(seen)
    }

    /// The client gives an id to something new. If the first stream has inherited it, what had it before is over for
    /// the client, and answers to that have nowhere to go. Returns what the engine sees for it if that waits for PUBREL.
    pub(crate) fn disown(&mut self, given: (Stream, PacketId)) -> Option<PacketId> {
        let seen = *self.seen.get(&given)?;
        self.given.insert(seen.id, (seen.from?, given.1));
        self.seen.remove(&given);
        seen.is_received.then_some(seen.id)
    }

    /// The client sends PUBREL. Returns what the engine sees for its id, if the client has given that before.
    pub(crate) fn release(&mut self, stream: Stream, id: PacketId) -> Option<PacketId> {
        let seen = self.seen.get_mut(&(stream, id))?;
        seen.is_received = false;
        Some(seen.id)
    }

    /// Who gave an id, for an answer; `last` if there is none after it.
    pub(crate) fn answer(&mut self, seen: PacketId, last: bool) -> Option<(Stream, PacketId)> {
        let given = *self.given.get(&seen)?;
        if last {
            self.given.remove(&seen);
            self.seen.remove(&given);
        } else if let Some(place) = self.seen.get_mut(&given) {
            place.is_received = true;
            if self.finished.contains(&given.0) {
                // The client can send PUBREL on the first stream only.
                self.pass_on(given);
            }
        }
        if !self.owes(given.0) {
            self.finished.remove(&given.0);
        }
        Some(given)
    }

    /// Whether something that was said on a stream is to be answered there.
    pub(crate) fn owes(&self, stream: Stream) -> bool {
        self.under_way(stream).next().is_some()
    }

    /// The client says no more on a stream, and waits there for its answers.
    pub(crate) fn finish(&mut self, stream: Stream) {
        // These have had their answer, and go on with a PUBREL on the first stream.
        let received = self
            .under_way(stream)
            .filter(|id| self.seen[id].is_received);
        for given in received.collect::<Vec<_>>() {
            self.pass_on(given);
        }
        if self.owes(stream) {
            self.finished.insert(stream);
        }
    }

    /// Gives what a stream has under way to the first one, unless that uses the same id. Answers to the rest
    /// have nowhere to go.
    pub(crate) fn lose(&mut self, stream: Stream) {
        self.finished.remove(&stream);
        let lost: Vec<_> = self.under_way(stream).collect();
        for given in lost {
            self.pass_on(given);
        }
    }

    fn under_way(&self, stream: Stream) -> impl Iterator<Item = (Stream, PacketId)> {
        let ids = (stream, PacketId::MIN)..=(stream, PacketId::MAX);
        self.seen.range(ids).map(|(given, _)| *given)
    }

    fn pass_on(&mut self, given: (Stream, PacketId)) {
        let heir = (Stream::CONTROL, given.1);
        if let Some(seen) = self.seen.remove(&given)
            && !self.seen.contains_key(&heir)
        {
            let from = Some(given.0);
            self.seen.insert(heir, Seen { from, ..seen });
            self.given.insert(seen.id, heir);
        }
    }
}
