//! Cluster membership and evacuation.

pub(crate) mod evacuation;
pub(crate) mod join;
pub(crate) mod leave;
pub(crate) mod nodes;
