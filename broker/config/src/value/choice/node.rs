//! Choices about a node.

use core::fmt;

use crate::node::Scalar;
use crate::value::Value;

choice! {
    /// A node's part in the cluster's configuration.
    pub enum NodeRole {
        /// It may vote.
        Core = "core",
        /// It only follows.
        Replicant = "replicant",
    }
}
