//! The parameters of openraft.

use crate::{Proposal, group, store};

openraft::declare_raft_types!(
    /// The response to a proposal is the version that it made, or `None` if it was outdated.
    pub(crate) Types: D = Proposal, R = Option<u64>, Node = group::Member
);

pub(crate) type Raft = openraft::Raft<Types, store::StateMachine>;
