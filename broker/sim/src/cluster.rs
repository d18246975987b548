//! Cluster simulation with real engines, gossip and links over faulty disks and a faulty network.
//!
//! Disks lose unsynced writes. The network drops datagrams, stalls streams and partitions. Each
//! round starts with a healthy cluster in which clients migrate and race connections to several
//! nodes. It then injects a fault (a one-way or two-way partition, a power loss or a join) and
//! heals it. Finally a node is evacuated and leaves. `oracle.rs` lists the properties.
//!
//! Inter-shard rings have no delay here; [`crate::run`] simulates a single node in more detail.

mod calls;
mod groups;
pub(crate) mod inlet;
mod link;
pub(crate) mod machine;
mod network;
mod node;
mod oracle;
mod person;
mod plan;
mod round;
mod world;

use self::plan::ClusterPlan;
use self::world::World;
use crate::violation::{Violation, catch_panic};

pub use self::plan::ClusterDefect;
pub use self::world::ClusterStats;

/// Runs one seed, optionally with an injected defect.
///
/// # Errors
///
/// The violated property and the end of the trace.
pub fn run_cluster(
    seed: u64,
    defect: Option<ClusterDefect>,
) -> Result<ClusterStats, Box<(Violation, String)>> {
    let mut world = World::new(ClusterPlan::new(seed, defect));
    match catch_panic(|| world.run()) {
        Ok(()) => Ok(world.stats),
        Err(violation) => Err(Box::new((violation, world.trace.text()))),
    }
}
