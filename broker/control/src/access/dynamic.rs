//! The built-in database: users, bans, ACL rules and tenants that change at run time, stored in the data directory.

mod bans;
mod changed_names;
#[cfg(test)]
mod golden_tests;
mod join_gate;
mod legacy;
mod lww_map;
mod revocations;
mod rules;
mod tenants;
mod users;

use core::fmt;
use core::num::NonZeroU32;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

use broker_access::DynamicAcl;
use broker_config::TenantsConfig;
use ring::pbkdf2;
use shard_engine::Access;
use wire_message::Seed;

use crate::files::write_private;
use crate::rng::random_bytes;

pub(crate) use changed_names::Affected;
pub(crate) use lww_map::{ChangeLogId, Cursor, LwwMap, RemoteChanges};

pub use bans::{Ban, BanError, BanStore};
pub use join_gate::JoinGate;
pub use rules::{OnExisting, RuleStore, RuleTexts, RulesChange, RulesDifference, RulesError};
pub use tenants::{TenantError, TenantRecord, TenantState, TenantStore, TenantUsage};
pub use users::{UserChange, UserStore};

/// PBKDF2 iterations for deriving the secret. They slow down brute force against the cluster's seed, which has only 64 bits.
const PBKDF2_ROUNDS: NonZeroU32 = NonZeroU32::new(100_000).expect("it is not zero");

/// The secret from which fake authentication challenges for unknown users are derived.
///
/// It must be the same across restarts and on every node of a cluster, or the difference would reveal that a user does not
/// exist.
#[derive(Clone, Copy, Default)]
pub struct Secret(pub(crate) Option<[u8; 32]>);

/// A cloneable handle to the built-in database. The default has no storage on disk.
#[derive(Clone, Debug, Default)]
pub struct DynamicAccess {
    /// The users.
    pub users: Arc<UserStore>,
    /// The bans.
    pub bans: Arc<BanStore>,
    /// The ACL rules.
    pub rules: Arc<RuleStore>,
    /// The tenants, if they are isolated.
    pub tenants: Option<Arc<TenantStore>>,
    /// See [`Secret`].
    pub secret: Secret,
    /// Closed until a new node has replicated the database from the cluster.
    pub gate: JoinGate,
}

impl DynamicAccess {
    /// Opens the database in the data directory, creating it if necessary.
    ///
    /// # Errors
    ///
    /// Fails if a file is unreadable or damaged, or if another process has the directory open.
    pub fn open(folder: &Path) -> io::Result<Self> {
        let dynamic = Self {
            users: Arc::new(legacy::users(folder)?),
            bans: Arc::new(legacy::bans(folder)?),
            rules: Arc::new(RuleStore::open(&folder.join("rules"))?),
            tenants: None,
            secret: Secret::open(&folder.join("secret"))?,
            gate: JoinGate::default(),
        };
        for map in dynamic.maps()? {
            map.finish_restore()?;
        }
        Ok(dynamic)
    }

    /// Also opens the table of tenants in the data directory, if they are isolated.
    ///
    /// # Errors
    ///
    /// As for [`Self::open`].
    pub fn with_tenants(mut self, folder: &Path, config: &TenantsConfig) -> io::Result<Self> {
        if config.isolated_by().is_some() {
            let store = TenantStore::open(&folder.join("tenants"), config)?;
            self.tenants = Some(Arc::new(store));
        }
        Ok(self)
    }

    /// The policy for the shards: it checks the join gate, then the bans, then `rest`.
    #[must_use]
    pub fn wrap(&self, rest: Arc<dyn Access>) -> Arc<dyn Access> {
        self.gate.wrap(self.bans.wrap(rest))
    }

    /// The current rules, and the clients that bans and rules have affected since the last call.
    ///
    /// Call it before [`Self::wrap`], so that the policy has the bans of those clients.
    pub(crate) fn take_changes(&self) -> (DynamicAcl, Affected) {
        let by_bans = self.bans.changed.take();
        let (acl, by_rules) = self.rules.take_changes();
        let affected = Affected {
            names: [by_bans.names, by_rules.names].concat(),
            has_others: by_bans.has_others || by_rules.has_others,
        };
        (acl, affected)
    }

    /// The replicated maps. The index identifies a map in the replication protocol, and two nodes replicate those that both have.
    pub(crate) fn maps(&self) -> io::Result<Vec<&LwwMap>> {
        let mut maps = vec![self.users.map()?, self.bans.map()?, self.rules.map()?];
        maps.extend(self.tenants.as_deref().map(TenantStore::map));
        Ok(maps)
    }

    /// The number of changes that the users, bans and rules have taken: on a new node, their records. Never waits for the disk.
    pub(crate) fn record_counts(&self) -> [u64; 3] {
        let maps = self.maps().unwrap_or_default();
        [0, 1, 2].map(|kind| maps.get(kind).map_or(0, |it| it.positions().borrow().1))
    }

    /// Whether it has never had a user, a ban or an ACL rule.
    #[must_use]
    pub fn is_unused(&self) -> bool {
        self.record_counts() == [0; 3]
    }

    /// Merges another node's changes into the map with index `kind`. Returns whether the shards need a new policy.
    pub(crate) fn merge(&self, kind: usize, remote: RemoteChanges) -> io::Result<bool> {
        match (kind, &self.tenants) {
            (0, _) => self.users.merge(remote).map(|()| false),
            (1, _) => self.bans.merge(remote),
            (2, _) => self.rules.merge(remote),
            (3, Some(tenants)) => tenants.merge(remote).map(|()| false),
            _ => Ok(false),
        }
    }
}

impl Secret {
    /// Derives the secret that all nodes share from the cluster's seed. Takes some milliseconds.
    #[must_use]
    pub fn of_cluster(seed: Seed) -> Self {
        let mut secret = [0; 32];
        let (hash, bytes) = (pbkdf2::PBKDF2_HMAC_SHA256, seed.0.to_be_bytes());
        pbkdf2::derive(hash, PBKDF2_ROUNDS, b"skein users", &bytes, &mut secret);
        Self(Some(secret))
    }

    /// Reads the secret from `path`, or generates and stores one.
    fn open(path: &Path) -> io::Result<Self> {
        let context =
            |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
        match fs::read(path) {
            Ok(bytes) => {
                let invalid = |_| context(io::Error::other("is damaged"));
                bytes.try_into().map_err(invalid).map(|it| Self(Some(it)))
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                let secret = random_bytes()?;
                write_private(path, &secret).map_err(context)?;
                Ok(Self(Some(secret)))
            }
            Err(error) => Err(context(error)),
        }
    }
}

/// Omits the value.
impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    #[test]
    fn nodes_of_a_cluster_have_one_secret() {
        let secrets = [1, 1, 2].map(|seed| Secret::of_cluster(Seed(seed)).0);
        assert!(secrets[0].is_some() && secrets[0] == secrets[1]);
        assert_ne!(secrets[0], secrets[2]);
    }

    #[test]
    fn the_secret_is_persistent_and_private() {
        let folder = tempfile::tempdir().expect("a temporary directory");
        // A stale temporary file that is world-readable.
        fs::write(folder.path().join("secret.new"), "x").expect("written");
        let secrets = [0, 1].map(|_| DynamicAccess::open(folder.path()).expect("valid").secret.0);
        assert!(secrets[0].is_some() && secrets[0] == secrets[1]);
        let path = folder.path().join("secret");
        let mode = fs::metadata(&path).expect("it exists").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        fs::write(&path, "short").expect("written");
        assert!(DynamicAccess::open(folder.path()).is_err());
    }
}
