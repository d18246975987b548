//! A shard's rings to all other shards, of which a turn visits only those in use.

use core::ops::{Deref, Index, IndexMut};
use std::sync::Arc;

use wire_message::ShardId;

use crate::rings::PeerRings;
use crate::sleep_flag::SleepFlag;

/// The width of the doorbell. With more peers than this, several share a bit.
const BITS: usize = u64::BITS as usize;

/// The rings to each other shard, by [`peer_index`].
///
/// A peer becomes active when it rings the doorbell, or when its rings are borrowed mutably. It stays so until the shard sleeps.
pub(crate) struct Peers {
    rings: Vec<PeerRings>,
    active: u64,
    own_flag: Arc<SleepFlag>,
}

/// The position of `peer` among the shards other than `own`.
pub(crate) fn peer_index(own: ShardId, peer: ShardId) -> usize {
    assert!(peer != own, "a shard has no ring to itself");
    peer.index() - usize::from(peer > own)
}

/// The doorbell bit of the peer at `index`.
pub(crate) const fn doorbell_bit(index: usize) -> u64 {
    1 << (index % BITS)
}

impl Peers {
    pub(crate) fn new(rings: Vec<PeerRings>, own_flag: Arc<SleepFlag>) -> Self {
        Self {
            rings,
            active: u64::MAX,
            own_flag,
        }
    }

    /// Activates the peers that have sent something.
    pub(crate) fn poll_doorbell(&mut self) {
        self.active |= self.own_flag.doorbell();
    }

    /// Activates all peers, so that a shard that hangs before it rings the doorbell keeps nothing in a ring for long.
    pub(crate) const fn activate_all(&mut self) {
        self.active = u64::MAX;
    }

    /// The indices of the active peers, in ascending order.
    pub(crate) fn active(&self) -> Indices {
        Indices {
            bits: self.active,
            range: 0..self.rings.len(),
        }
    }

    /// Sets the shard's sleep flag and deactivates idle peers. Returns false if the rings need another turn.
    pub(crate) fn announce_sleep(&mut self) -> bool {
        self.active |= self.own_flag.take_doorbell();
        self.own_flag.announce();
        let mut still_active = 0;
        for index in self.active() {
            let rings = &self.rings[index];
            if rings.has_work() {
                return false;
            }
            // The peer does not ring the doorbell for every slot that it frees.
            if rings.lacks_room() || rings.quic_rings.has_overflow() {
                still_active |= doorbell_bit(index);
            }
        }
        self.active = still_active;
        self.own_flag.doorbell() == 0
    }

    /// Clears the sleep flag.
    pub(crate) fn end_sleep(&self) {
        self.own_flag.clear();
    }
}

impl Deref for Peers {
    type Target = [PeerRings];

    fn deref(&self) -> &[PeerRings] {
        &self.rings
    }
}

impl Index<usize> for Peers {
    type Output = PeerRings;

    fn index(&self, index: usize) -> &PeerRings {
        &self.rings[index]
    }
}

impl IndexMut<usize> for Peers {
    fn index_mut(&mut self, index: usize) -> &mut PeerRings {
        self.active |= doorbell_bit(index);
        &mut self.rings[index]
    }
}

/// The indices in a range whose doorbell bits are set.
pub(crate) struct Indices {
    bits: u64,
    range: core::ops::Range<usize>,
}

impl Iterator for Indices {
    type Item = usize;

    fn next(&mut self) -> Option<usize> {
        if self.bits == 0 {
            return None;
        }
        let skipped = self.bits.trailing_zeros();
        self.bits = self.bits.rotate_right(skipped + 1);
        self.range.nth(skipped as usize)
    }
}

#[cfg(test)]
mod tests {
    use shard_engine::ListenerId;
    use shard_uring::{Driver, DriverSettings, IoBackend};

    use super::*;
    use crate::gateway::{PeerMessage, Sender};
    use crate::limits::QUIC_RING_MESSAGES;
    use crate::quic::QuicRingMessage;
    use crate::rings::{RingEnds, mesh};

    /// The rings of two shards, both asleep.
    fn sleeping_pair() -> [Peers; 2] {
        let settings = DriverSettings {
            backend: IoBackend::Epoll,
            ..DriverSettings::default()
        };
        let mut driver = Driver::new(settings).expect("epoll is available");
        let peer_id = driver.add_peer(driver.waker());
        let shards = [ShardId(0), ShardId(1)];
        let flags = shards.map(|_| Arc::new(SleepFlag::new()));
        let mut ends = mesh(&shards).into_iter();
        shards.map(|own| {
            let connect = |end: RingEnds| {
                let flag = Arc::clone(&flags[end.peer().index()]);
                end.connect(own, peer_id, flag)
            };
            let rings = ends.next().expect("each shard has ends").into_iter();
            let own_flag = Arc::clone(&flags[own.index()]);
            let mut peers = Peers::new(rings.map(connect).collect(), own_flag);
            assert!(peers[0].room().is_some() && peers.announce_sleep());
            peers
        })
    }

    fn forget() -> QuicRingMessage {
        QuicRingMessage::Gateway(Box::new(PeerMessage::Forget(Sender {
            listener: ListenerId(0),
            address: ([127, 0, 0, 1], 1).into(),
            local: None,
            origin: ShardId(1),
        })))
    }

    #[test]
    fn only_a_peer_that_has_sent_something_is_visited() {
        let [mut producer, mut consumer] = sleeping_pair();
        consumer.poll_doorbell();
        assert_eq!(consumer.active().count(), 0);
        assert!(producer[0].push_quic(forget()) && producer[0].must_wake());
        consumer.poll_doorbell();
        assert!(consumer.active().eq([0]));
        assert!(!consumer.announce_sleep());
    }

    #[test]
    fn a_message_without_a_doorbell_is_found_when_all_peers_are_visited() {
        let [mut producer, mut consumer] = sleeping_pair();
        assert!(producer[0].push_quic(forget()) && consumer.announce_sleep());
        consumer.activate_all();
        assert!(!consumer.announce_sleep());
    }

    #[test]
    fn a_peer_stays_active_while_messages_wait_for_its_ring() {
        let [mut producer, _consumer] = sleeping_pair();
        assert!((0..2 * QUIC_RING_MESSAGES).all(|_| producer[0].push_quic(forget())));
        assert!(producer[0].must_wake() && producer.announce_sleep());
        assert!(producer.active().eq([0]));
    }

    #[test]
    fn a_bit_stands_for_every_64th_peer() {
        let indices = |bits, peers| {
            Indices {
                bits,
                range: 0..peers,
            }
            .collect::<Vec<_>>()
        };
        assert_eq!(indices(0, 255), [0_usize; 0]);
        assert_eq!(indices(u64::MAX, 3), [0, 1, 2]);
        assert_eq!(indices(doorbell_bit(127), 255), [63, 127, 191]);
        assert_eq!(
            indices(doorbell_bit(0) | doorbell_bit(69), 130),
            [0, 5, 64, 69, 128]
        );
    }
}
