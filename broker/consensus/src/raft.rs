//! The parameters of openraft.

use std::sync::Arc;

use core::fmt;

use serde::{Deserialize, Serialize};

use crate::map::MapChange;
use crate::{Proposal, State, group, store};

openraft::declare_raft_types!(
    /// The response to a proposal is the version that it made, or `None` if it was outdated.
    pub(crate) Types: D = Change, R = Option<u64>, Node = group::Member
);

pub(crate) type Raft = openraft::Raft<Types, store::StateMachine>;

/// The payload of a log entry. It is untagged, because format 1 stores bare proposals.
#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(untagged)]
pub(crate) enum Change {
    Configuration(Proposal),
    Map(MapChange),
    /// Replaces the configuration at version `base` with that of another group.
    Adopt {
        base: u64,
        state: Arc<State>,
    },
}

impl fmt::Display for Change {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Configuration(proposal) => fmt::Display::fmt(proposal, f),
            Self::Adopt { .. } => f.write_str("adopted configuration"),
            Self::Map(_) => f.write_str("partition map"),
        }
    }
}
