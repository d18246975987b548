//! Clusters on this machine, whose CPU time is realistic although there is no physical network.

pub(crate) mod forwarding;
pub(crate) mod nodes;
