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

choice! {
    /// The kernel interface for client and cluster sockets.
    pub enum NodeIo {
        /// `io_uring` if it is available, otherwise epoll.
        Auto = "auto",
        /// `io_uring`, or the start fails.
        IoUring = "io_uring",
        /// Always epoll.
        Epoll = "epoll",
    }
}
