//! What a member needs from its process.

use std::io;

use async_trait::async_trait;
use cluster_link::FeatureLevel;

/// Another node of the cluster that is up, or down and expected back.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Peer {
    /// Its node ID.
    pub node: String,
    /// Whether it is believed to run.
    pub is_up: bool,
    /// Whether it has announced that it is being evacuated.
    pub is_draining: bool,
}

/// The network, the clock and randomness.
#[async_trait]
pub trait Host: Send + Sync + 'static {
    /// The other nodes; `None` if this node has left the cluster. A member that is not listed is removed from the group.
    fn peers(&self) -> Option<Vec<Peer>>;

    /// The highest feature level that this node or another supports. It is [`FeatureLevel::OLDEST`] for one that is down or unknown.
    fn supported_level(&self, node: &str) -> FeatureLevel;

    /// Whether a node runs, but is too old for this one. It counts as down, though it may still serve clients.
    fn is_refused(&self, node: &str) -> bool;

    /// Whether this node is being evacuated. It gives up its vote meanwhile.
    fn is_draining(&self) -> bool;

    /// Passes `request` to [`crate::Consensus::handle`] on `node`, and returns the result.
    /// `may_compress` is true if neither can contain secrets.
    ///
    /// # Errors
    ///
    /// If the node can't be reached.
    async fn call(&self, node: &str, request: Vec<u8>, may_compress: bool) -> io::Result<Vec<u8>>;

    /// The Unix time in milliseconds.
    fn now_ms(&self) -> u64;

    /// A random number.
    fn random(&self) -> u64;
}
