//! The names whose clients the shards recheck first.

use std::sync::Mutex;

use wire_message::ClientId;

use crate::sync::locked;

/// Maximum number of names per update of the shards. Full: the pass over all sessions finds the other clients.
const NAMES_MAX: usize = 256;

/// The client IDs and user names whose bans or rules have changed. A device's user name is often its client ID too.
#[derive(Debug, Default)]
pub(super) struct ChangedNames(Mutex<Vec<ClientId>>);

impl ChangedNames {
    pub(super) fn add<'a>(&self, names: impl Iterator<Item = &'a str>) {
        let mut known = locked(&self.0);
        let room = NAMES_MAX - known.len();
        let names = names.filter(|name| (1..=usize::from(u16::MAX)).contains(&name.len()));
        known.extend(names.take(room).map(ClientId::new));
    }

    pub(super) fn take(&self) -> Vec<ClientId> {
        core::mem::take(&mut locked(&self.0))
    }
}
