//! The table of a shard's sessions, which can be borrowed apart from the rest of [`Clients`](super::Clients).

use core::ops::{Deref, DerefMut};

use shard_table::Slab;
use shard_topics::{SessionIndex, SubscriptionId};
use store_model::Number;

use super::{RetainedReplay, Session};
use crate::key::{ConnectionKey, OfSession, SessionKey};
use crate::persistence::StoredState;

/// The sessions by key.
#[derive(Debug)]
pub(crate) struct Sessions(Slab<Session, OfSession>);

impl Sessions {
    pub(super) fn new() -> Self {
        Self(Slab::new())
    }

    /// The key for a session index from the subscription index.
    pub(crate) fn session_key(&self, session: SessionIndex) -> SessionKey {
        self.key_from(session.0)
            .expect("the index names sessions that exist")
    }

    /// The connection of a session whose client is connected.
    pub(crate) fn connection_of(&self, key: SessionKey) -> Option<ConnectionKey> {
        self.get(key)?.connection
    }

    /// A session's ID in the store, or `None` if it is only in memory.
    pub(crate) fn stored(&self, key: SessionKey) -> Option<Number> {
        let session = self.get(key)?;
        session.is_stored().then_some(session.number)
    }

    /// The shared subscriptions of a session.
    pub(crate) fn groups_of(&self, key: SessionKey) -> Vec<SubscriptionId> {
        let session = self.get(key).into_iter();
        let ids = session.flat_map(|session| session.subscriptions.as_slice());
        let ids = ids.map(|bits| SubscriptionId::from_bits(*bits));
        ids.filter(|id| id.group().is_some()).collect()
    }

    /// The replay that a session is working on.
    pub(crate) fn front_replay(&mut self, key: SessionKey) -> Option<&mut RetainedReplay> {
        self.get_mut(key)?.replays_mut()?.queue.front_mut()
    }

    /// A session's on-disk state, if any.
    pub(crate) fn disk_of(&mut self, key: SessionKey) -> Option<&mut StoredState> {
        self.get_mut(key)?.disk.as_deref_mut()
    }

    /// Whether a stored entry has moved to its group since the session's outstanding read was issued.
    pub(crate) fn has_moved(&self, key: SessionKey, number: u64) -> bool {
        let disk = self.get(key).and_then(|it| it.disk.as_ref());
        disk.is_some_and(|disk| disk.is_removed(number))
    }
}

impl Deref for Sessions {
    type Target = Slab<Session, OfSession>;

    fn deref(&self) -> &Self::Target {
        &self.0
    }
}

impl DerefMut for Sessions {
    fn deref_mut(&mut self) -> &mut Self::Target {
        &mut self.0
    }
}
