//! The parts of the configuration that the API needs with their secrets.

use std::fmt;
use std::sync::{Arc, RwLock};

use broker_config::AccessLists;
use broker_control::{read_locked, write_locked};
use tokio::sync::{Mutex, MutexGuard};

use super::accounts::{Accounts, SetupLinks};
use crate::request::time;

/// The current accounts and access lists, set whenever a configuration is applied. Clones share their state.
#[derive(Clone, Debug, Default)]
pub struct LiveConfig(Arc<Shared>);

#[derive(Default)]
struct Shared {
    accounts: RwLock<Arc<Accounts>>,
    access_lists: RwLock<Arc<AccessLists>>,
    setup_links: SetupLinks,
    editing: Mutex<()>,
}

/// Without the secrets.
impl fmt::Debug for Shared {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Shared").finish_non_exhaustive()
    }
}

impl LiveConfig {
    /// Replaces the users and API keys.
    pub fn set_accounts(&self, accounts: Accounts) {
        *write_locked(&self.0.accounts) = Arc::new(accounts);
    }

    /// Replaces the settings of the authenticators and ACL sources.
    pub fn set_access_lists(&self, lists: AccessLists) {
        *write_locked(&self.0.access_lists) = Arc::new(lists);
    }

    /// The path of a new one-time link that creates an administrator; `None` if there is one already.
    #[must_use]
    pub fn first_setup_link(&self) -> Option<String> {
        if self.accounts().administrators() > 0 {
            return None;
        }
        self.setup_links().issue(None, time::now()).ok()
    }

    pub(crate) fn accounts(&self) -> Arc<Accounts> {
        Arc::clone(&read_locked(&self.0.accounts))
    }

    pub(crate) fn access_lists(&self) -> Arc<AccessLists> {
        Arc::clone(&read_locked(&self.0.access_lists))
    }

    pub(crate) fn setup_links(&self) -> &SetupLinks {
        &self.0.setup_links
    }

    /// Takes the edit lock. Hold it from reading a value until its change is applied, so that no
    /// edit overwrites another.
    pub(crate) async fn edit(&self) -> MutexGuard<'_, ()> {
        self.0.editing.lock().await
    }
}
