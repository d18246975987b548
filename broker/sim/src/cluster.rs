//! Several nodes as one broker: real engines, gossip and links, disks that lose what was not synced, and a network that
//! loses datagrams, stalls streams and falls apart.
//!
//! A run goes through rounds. In each the nodes see each other, and clients change from node to node and connect to
//! several at once; then something happens: a part of the network is cut off, in one direction or both, or nodes lose
//! their power, or a node joins; then it heals. In the end a node gives its clients away and goes. What must hold is in
//! `oracle.rs`.
//!
//! What goes on inside a node is simulated more thoroughly by [`crate::run`]; here its rings deliver at once.

mod calls;
mod groups;
mod inlet;
mod link;
mod machine;
mod network;
mod node;
mod oracle;
mod person;
mod plan;
mod round;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use self::plan::ClusterPlan;
use self::world::World;
use crate::violation::Violation;

pub use self::plan::ClusterDefect;
pub use self::world::ClusterStats;

/// Runs the seed, with a defect if the run is to fail.
///
/// # Errors
///
/// What did not hold, with the last things that happened.
pub fn run_cluster(
    seed: u64,
    defect: Option<ClusterDefect>,
) -> Result<ClusterStats, Box<(Violation, String)>> {
    let mut world = World::new(ClusterPlan::new(seed, defect));
    let outcome = catch_unwind(AssertUnwindSafe(|| world.run()));
    let outcome = outcome.unwrap_or_else(|panic| {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied());
        Err(Violation::new(
            "panics",
            text.unwrap_or("a panic").to_owned(),
        ))
    });
    match outcome {
        Ok(()) => Ok(world.stats),
        Err(violation) => Err(Box::new((violation, world.trace.text()))),
    }
}
