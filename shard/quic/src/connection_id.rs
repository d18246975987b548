//! Connection IDs that encode the accepting shard, masked with a secret key.
//!
//! An ID has eight bytes, `s r r r r x x x`. The first is the shard number XOR the top byte of
//! `rrrr` times the key, and the rest are random. A short BPF program can thus select the shard's
//! socket, while an observer can neither read the shard nor link two IDs (RFC 9000 section 5.1).

use quinn_proto::{ConnectionId, ConnectionIdGenerator};
use shard_uring::FilterInstruction;
use wire_message::ShardId;

use crate::tls::RandomBytes;

/// Length of locally issued connection IDs.
const LENGTH: usize = 8;

/// A listener's secret multiplier. It is odd, so that every bit of `rrrr` affects the product.
#[derive(Clone, Copy, Debug)]
pub(crate) struct SteeringKey(u32);

impl SteeringKey {
    pub(crate) fn new(seed: &[u8; 32]) -> Self {
        let mut bytes = [0; 4];
        RandomBytes::new(seed, b"steering").fill(&mut bytes);
        Self(u32::from_be_bytes(bytes) | 1)
    }

    /// The mask for the shard number in an ID with these random bytes.
    const fn mask(self, random: [u8; 4]) -> u8 {
        let product = u32::from_be_bytes(random).wrapping_mul(self.0);
        product.to_be_bytes()[0]
    }
}

/// Issues the ids of one endpoint.
pub(crate) struct Generator {
    pub(crate) shard: ShardId,
    pub(crate) key: SteeringKey,
    pub(crate) random: RandomBytes,
}

impl ConnectionIdGenerator for Generator {
    fn generate_cid(&mut self) -> ConnectionId {
        let mut id = [0; LENGTH];
        self.random.fill(&mut id);
        id[0] = self.shard.0 ^ self.key.mask([id[1], id[2], id[3], id[4]]);
        ConnectionId::new(&id)
    }

    fn cid_len(&self) -> usize {
        LENGTH
    }

    fn cid_lifetime(&self) -> Option<std::time::Duration> {
        None
    }
}

/// Returns the BPF program that steers each datagram to the shard that accepted its connection.
///
/// Pass it to [`shard_uring::DatagramSettings::open_group`], with one socket per shard in shard
/// order. `seed` is [`crate::EndpointIdentity::seed`]. Handshake packets (long headers) fall back
/// to the address hash, which is stable for one client.
#[must_use]
pub fn steering(seed: &[u8; 32]) -> [FilterInstruction; 10] {
    const LOAD_BYTE: u16 = 0x30;
    const LOAD_WORD: u16 = 0x20;
    const JUMP_IF_SET: u16 = 0x45;
    const MULTIPLY: u16 = 0x24;
    const SHIFT_RIGHT: u16 = 0x74;
    const COPY_TO_X: u16 = 0x07;
    const XOR_X: u16 = 0xac;
    const RETURN: u16 = 0x16;
    const RETURN_CONSTANT: u16 = 0x06;
    let plain = |code, operand| FilterInstruction {
        code,
        jump_true: 0,
        jump_false: 0,
        operand,
    };
    let long_header = FilterInstruction {
        jump_true: 7,
        ..plain(JUMP_IF_SET, 0x80)
    };
    let SteeringKey(key) = SteeringKey::new(seed);
    [
        plain(LOAD_BYTE, 0),
        long_header,
        // In a short header, the connection ID starts at offset 1.
        plain(LOAD_WORD, 2),
        plain(MULTIPLY, key),
        plain(SHIFT_RIGHT, 24),
        plain(COPY_TO_X, 0),
        plain(LOAD_BYTE, 1),
        plain(XOR_X, 0),
        plain(RETURN, 0),
        // An index out of range makes the kernel use the address hash.
        plain(RETURN_CONSTANT, u32::MAX),
    ]
}
