//! The parameters of openraft.

use std::sync::Arc;

use core::fmt;

use openraft::EntryPayload;
use openraft::type_config::alias::{EntryOf, LogIdOf};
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

/// Checks that `entries` follow `previous` without a gap or an older term, and have valid content.
pub(crate) fn validate_entries(
    mut previous: Option<LogIdOf<Types>>,
    entries: &[EntryOf<Types>],
) -> Result<(), String> {
    for entry in entries {
        let (id, before) = (entry.log_id, previous.replace(entry.log_id));
        if before >= Some(id) || before.map(|it| it.index) != id.index.checked_sub(1) {
            return Err("the log entries are not consecutive".to_owned());
        }
        if let EntryPayload::Normal(Change::Map(MapChange::Create(created))) = &entry.payload {
            created.map.validate().map_err(|error| error.to_string())?;
        }
    }
    Ok(())
}
