//! The state machine. It is written at every step, so it is its own snapshot.

use std::io;
use std::sync::Arc;

use futures_util::{Stream, TryStreamExt as _};
use openraft::storage::{EntryResponder, RaftStateMachine};
use openraft::type_config::alias::{LogIdOf, SnapshotMetaOf, SnapshotOf, StoredMembershipOf};
use openraft::{EntryPayload, RaftSnapshotBuilder, Snapshot, SnapshotMeta, StoredMembership};
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::{Folder, STATE, encode};
use crate::group::Group;
use crate::raft::Change;
use crate::{State, Types};

/// What a member has applied.
///
/// A new member starts with a copy of another's state and no log. Replaying the log is harmless then: a proposal applies only to the
/// version before its own. So a member never goes back through old configurations.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub(crate) struct Record {
    pub(crate) group: Group,
    pub(crate) state: Arc<State>,
    pub(crate) applied: Option<LogIdOf<Types>>,
    pub(super) membership: StoredMembershipOf<Types>,
}

impl Record {
    pub(crate) fn new(group: Group, state: Arc<State>) -> Self {
        Self {
            group,
            state,
            ..Self::default()
        }
    }

    fn snapshot(&self) -> SnapshotOf<Types, Arc<State>> {
        Snapshot {
            meta: SnapshotMeta {
                last_log_id: self.applied,
                last_membership: self.membership.clone(),
            },
            snapshot: Arc::clone(&self.state),
        }
    }
}

#[derive(Debug)]
pub(crate) struct StateMachine {
    pub(super) folder: Folder,
    pub(crate) id: u64,
    /// Changes only when the change is durable.
    pub(crate) record: watch::Sender<Record>,
}

impl StateMachine {
    pub(super) fn new(folder: Folder, id: u64, record: Record) -> Self {
        let record = watch::Sender::new(record);
        Self { folder, id, record }
    }

    async fn save(&self, record: Record) -> io::Result<()> {
        let bytes = encode(self.id, record.state.level(), &record)?;
        self.folder.write(STATE, self.id, bytes).await?;
        self.record.send_replace(record);
        Ok(())
    }
}

impl RaftSnapshotBuilder<Types> for Record {
    type SnapshotData = Arc<State>;

    async fn build_snapshot(&mut self) -> io::Result<SnapshotOf<Types, Arc<State>>> {
        Ok(self.snapshot())
    }
}

impl RaftStateMachine<Types> for StateMachine {
    type SnapshotData = Arc<State>;
    type SnapshotBuilder = Record;

    async fn applied_state(
        &mut self,
    ) -> io::Result<(Option<LogIdOf<Types>>, StoredMembershipOf<Types>)> {
        let record = self.record.borrow();
        Ok((record.applied, record.membership.clone()))
    }

    async fn apply<S>(&mut self, mut entries: S) -> io::Result<()>
    where
        S: Stream<Item = io::Result<EntryResponder<Types>>> + Unpin + Send,
    {
        let (mut record, mut responses) = (self.record.borrow().clone(), Vec::new());
        while let Some((entry, responder)) = entries.try_next().await? {
            record.applied = Some(entry.log_id);
            let version = match entry.payload {
                EntryPayload::Blank => None,
                EntryPayload::Membership(membership) => {
                    record.membership = StoredMembership::new(record.applied, membership);
                    None
                }
                EntryPayload::Normal(Change::Map(change)) => {
                    change.apply(&mut Arc::make_mut(&mut record.state).partitions);
                    None
                }
                EntryPayload::Normal(Change::Adopt { base, state }) => {
                    Arc::make_mut(&mut record.state).adopt(base, &state)
                }
                EntryPayload::Normal(Change::Configuration(proposal)) => {
                    Arc::make_mut(&mut record.state).apply(proposal)
                }
            };
            responses.extend(responder.map(|responder| (responder, version)));
        }
        self.save(record).await?;
        for (responder, version) in responses {
            responder.send(version);
        }
        Ok(())
    }

    async fn get_snapshot_builder(&mut self) -> Record {
        self.record.borrow().clone()
    }

    async fn install_snapshot(
        &mut self,
        meta: &SnapshotMetaOf<Types>,
        state: Arc<State>,
    ) -> io::Result<()> {
        let mut record = self.record.borrow().clone();
        (record.applied, record.membership) = (meta.last_log_id, meta.last_membership.clone());
        let map_version = |state: &State| state.partitions.as_ref().map(|it| it.map.version());
        if state.version > record.state.version || map_version(&state) > map_version(&record.state)
        {
            record.state = state;
        }
        self.save(record).await
    }

    async fn get_current_snapshot(&mut self) -> io::Result<Option<SnapshotOf<Types, Arc<State>>>> {
        let record = self.record.borrow();
        Ok(record.applied.map(|_| record.snapshot()))
    }
}
