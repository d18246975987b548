//! Coordination that keeps one session per client ID in the cluster.
//!
//! Each client ID has a coordinator among the live nodes, and [`Electorate`] picks the same one on every node. The
//! coordinator orders claims to the ID and records the session's owner in [`Claims`]. The session stays on its client's
//! node. A node thus stores a few bytes for each client in its share, and there is no global registry.

mod claims;
mod electorate;

pub use self::claims::{Claims, Epoch, Holding, OWN, Verdict};
pub use self::electorate::Electorate;
