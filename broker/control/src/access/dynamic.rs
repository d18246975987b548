//! Users, bans and rules that come and go while the broker runs, kept in the data folder.

mod bans;
mod join_gate;
mod legacy;
mod lww_map;
mod rules;
mod users;

use core::fmt;
use core::num::NonZeroU32;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::Arc;

use ring::pbkdf2;
use shard_engine::Access;
use wire_message::Seed;

use crate::files::write_private;
use crate::rng::random_bytes;

pub(crate) use lww_map::{ChangeLogId, LwwMap, RemoteChanges};

pub use bans::{Ban, BanError, BanStore};
pub use join_gate::JoinGate;
pub use rules::{OnExisting, RuleStore, RulesChange, RulesDifference, RulesError};
pub use users::{UserChange, UserStore};

/// What a guess at a cluster's seed costs at the least, which has only 64 bits.
const GUESS_ROUNDS: NonZeroU32 = NonZeroU32::new(100_000).expect("it is not zero");

/// Chance that nobody else knows: what clients are told of users whom there is not is made from it. After a start, and on
/// every node of a cluster, it has to be the same, or the difference would tell who is none.
#[derive(Clone, Copy, Default)]
pub struct Secret(pub(crate) Option<[u8; 32]>);

/// All of them. Clones are the same. The default is kept in memory only.
#[derive(Clone, Debug, Default)]
pub struct DynamicAccess {
    /// Who may come in.
    pub users: Arc<UserStore>,
    /// Who may not.
    pub bans: Arc<BanStore>,
    /// What clients may do.
    pub rules: Arc<RuleStore>,
    /// See [`Secret`].
    pub secret: Secret,
    /// Closed until a new node has them from the cluster.
    pub gate: JoinGate,
}

impl DynamicAccess {
    /// Reads them from the data folder; there may be none.
    ///
    /// # Errors
    ///
    /// If a file can't be read, or is not as it was written; if another process has the folder.
    pub fn open(folder: &Path) -> io::Result<Self> {
        let dynamic = Self {
            users: Arc::new(legacy::users(folder)?),
            bans: Arc::new(legacy::bans(folder)?),
            rules: Arc::new(RuleStore::open(&folder.join("rules"))?),
            secret: Secret::open(&folder.join("secret"))?,
            gate: JoinGate::default(),
        };
        for map in dynamic.maps()? {
            map.finish_restore()?;
        }
        Ok(dynamic)
    }

    /// The policy for the shards: `rest`, with the gate and the bans before it.
    #[must_use]
    pub fn before(&self, rest: Arc<dyn Access>) -> Arc<dyn Access> {
        self.gate.before(self.bans.before(rest))
    }

    /// What nodes have alike. The place of each says which it is; new ones come at the end.
    pub(crate) fn maps(&self) -> io::Result<[&LwwMap; 3]> {
        let Self {
            users, bans, rules, ..
        } = self;
        Ok([users.map()?, bans.map()?, rules.map()?])
    }

    /// Takes over what another node has told of one of them. Whether that has to be made to hold.
    pub(crate) fn merge(&self, kind: usize, remote: RemoteChanges) -> io::Result<bool> {
        match kind {
            0 => self.users.merge(remote).map(|()| false),
            1 => self.bans.merge(remote),
            2 => self.rules.merge(remote),
            _ => Ok(false),
        }
    }
}

impl Secret {
    /// That of all nodes of a cluster with this seed. Takes some milliseconds.
    #[must_use]
    pub fn of_cluster(seed: Seed) -> Self {
        let mut secret = [0; 32];
        let (hash, bytes) = (pbkdf2::PBKDF2_HMAC_SHA256, seed.0.to_be_bytes());
        pbkdf2::derive(hash, GUESS_ROUNDS, b"skein users", &bytes, &mut secret);
        Self(Some(secret))
    }

    /// Reads it, or makes it.
    fn open(path: &Path) -> io::Result<Self> {
        let context =
            |error: io::Error| io::Error::new(error.kind(), format!("{}: {error}", path.display()));
        match fs::read(path) {
            Ok(bytes) => {
                let wrong = |_| context(io::Error::other("is damaged"));
                bytes.try_into().map_err(wrong).map(|it| Self(Some(it)))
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

/// Never shows it.
impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret")
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use super::*;

    /// And nobody can tell the seed from it without a try for each.
    #[test]
    fn nodes_of_a_cluster_have_one_secret() {
        let secrets = [1, 1, 2].map(|seed| Secret::of_cluster(Seed(seed)).0);
        assert!(secrets[0].is_some() && secrets[0] == secrets[1]);
        assert_ne!(secrets[0], secrets[2]);
    }

    #[test]
    fn a_secret_stays_the_same_and_is_nobody_elses() {
        let folder = tempfile::tempdir().expect("there is a place");
        // Left behind, and open to everybody.
        fs::write(folder.path().join("secret.new"), "x").expect("written");
        let secrets = [0, 1].map(|_| DynamicAccess::open(folder.path()).expect("valid").secret.0);
        assert!(secrets[0].is_some() && secrets[0] == secrets[1]);
        let path = folder.path().join("secret");
        let mode = fs::metadata(&path).expect("there").permissions().mode();
        assert_eq!(mode & 0o777, 0o600);
        fs::write(&path, "short").expect("written");
        assert!(DynamicAccess::open(folder.path()).is_err());
    }
}
