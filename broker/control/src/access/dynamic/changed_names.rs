//! Which clients the changes of bans and rules can affect.

use std::sync::Mutex;

use wire_message::ClientId;

use crate::sync::locked;

/// Maximum number of names per store and update of the shards. Full: a pass over all sessions finds the other clients.
const NAMES_MAX: usize = 256;

/// The clients that the shards must recheck.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Affected {
    /// Rechecked at once. User names are among them, since a device's user name is often its client ID too.
    pub(crate) names: Vec<ClientId>,
    /// Whether clients with other IDs may be affected too.
    pub(crate) has_others: bool,
}

/// What a store's changes have affected since the last update of the shards.
#[derive(Debug, Default)]
pub(super) struct ChangedNames(Mutex<Affected>);

impl ChangedNames {
    /// Notes a change that affects only the clients with this ID.
    pub(super) fn add_client(&self, id: &str) {
        let mut known = locked(&self.0);
        if known.names.len() < NAMES_MAX && (1..=usize::from(u16::MAX)).contains(&id.len()) {
            known.names.push(ClientId::new(id));
        } else {
            known.has_others = true;
        }
    }

    /// Notes a change for a user name, by which the shards cannot look sessions up.
    pub(super) fn add_user(&self, name: &str) {
        self.add_all();
        self.add_client(name);
    }

    /// Notes a change that may affect any client.
    pub(super) fn add_all(&self) {
        locked(&self.0).has_others = true;
    }

    pub(super) fn take(&self) -> Affected {
        core::mem::take(&mut locked(&self.0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_name_that_does_not_fit_affects_all_clients() {
        let changed = ChangedNames::default();
        for (count, has_others) in [(NAMES_MAX + 1, true), (NAMES_MAX, false)] {
            (0..count).for_each(|it| changed.add_client(&it.to_string()));
            let affected = changed.take();
            assert_eq!(affected.names.len(), NAMES_MAX);
            assert_eq!(affected.has_others, has_others);
        }
    }
}
