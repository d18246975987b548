//! Startup settings and gossip timing.

use core::net::SocketAddr;
use core::num::{NonZeroU8, NonZeroUsize};
use core::time::Duration;

use foca::{Config, PeriodicParams};

use super::limits::{
    DATAGRAM_BYTES_MAX, GOSSIP_INTERVAL, PROBE_INTERVAL, PROBE_TIMEOUT, SUSPICION,
};
use super::{Keyring, Profile, seal};
use crate::NodeId;

/// A node's membership settings.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The cluster's name. Clusters of different names ignore each other, also with the same key.
    pub cluster: Box<str>,
    /// This node's id.
    pub node: NodeId,
    /// The incarnation, which must increase with every start. Use the greater of the wall time in milliseconds and a
    /// stored number plus one.
    pub run: u64,
    /// Random bytes. The encryption is secure only if they are fresh at each start.
    pub salt: [u8; 16],
    /// The cluster's keys.
    pub keys: Keyring,
    /// The node's advertised metadata.
    pub profile: Profile,
    /// Where to look for other nodes. This one's own address may be among them.
    pub seeds: Vec<SocketAddr>,
    /// The persisted result of [`super::Membership::removed`].
    pub removed: Vec<NodeId>,
}

const fn periodic(frequency: Duration, members: usize) -> PeriodicParams {
    let num_members = NonZeroUsize::new(members).expect("not zero");
    PeriodicParams {
        frequency,
        num_members,
    }
}

/// The gossip's settings in a cluster of `size` nodes.
///
/// An update reaches all nodes in a logarithmic number of rounds, so the retransmission count and the suspicion timeout
/// scale with the logarithm of `size`.
pub(super) fn gossip(size: usize) -> Config {
    let digits = (size - 1).max(1).ilog10() + 1;
    let times = u8::try_from(8 * digits).expect("a number has at most 20 digits");
    Config {
        probe_period: PROBE_INTERVAL,
        probe_rtt: PROBE_TIMEOUT,
        num_indirect_probes: NonZeroUsize::new(3).expect("not zero"),
        max_transmissions: NonZeroU8::new(times).expect("not zero"),
        suspect_to_down_after: SUSPICION * digits,
        remove_down_after: Some(Duration::from_hours(72)),
        max_packet_size: NonZeroUsize::new(DATAGRAM_BYTES_MAX - seal::OVERHEAD - 1)
            .expect("not zero"),
        notify_down_members: true,
        periodic_announce: Some(periodic(Duration::from_secs(10), 1)),
        // `Membership::rejoin_round` covers this, and the seeds too.
        periodic_announce_to_down_members: None,
        periodic_gossip: Some(periodic(GOSSIP_INTERVAL, 3)),
    }
}
