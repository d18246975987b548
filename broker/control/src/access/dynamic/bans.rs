//! The built-in ban list.
//!
//! All bans are also in memory, so that a shard refuses a client without I/O. On disk each is a JSON object, keyed by its kind
//! and value.

mod list;

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::{Arc, Mutex, RwLock};

use broker_access::{BanFilter, BanIndex, BannedBy};
use serde_json::{Value, json};
use shard_engine::{Access, OwnedPrincipal};
use store_model::UnixMillis;
use tracing::warn;

use self::list::{BanId, BanList};
use super::changed_names::ChangedNames;
use super::lww_map::{LwwMap, RemoteChanges};
use crate::clock::wall_time;
use crate::process::MemoryAllowance;
use crate::sync::{locked, read_locked, write_locked};

/// Size of the table's cache, which comes on top of the in-memory list.
const CACHE_BYTES: usize = 4 << 20;

/// The version of the storage format.
const FORMAT: &[u8] = b"1";

/// The approximate memory that a ban takes while it is added.
const BAN_BYTES: usize = 400;

/// Number of bans per write when all are removed.
const CLEAR_BATCH: usize = 10_000;

/// A change removes up to this many more expired bans than it adds.
const PURGE_BATCH: usize = 256;

/// Maximum number of bans by regular expression; each is matched against every new client and may take megabytes. Full: new
/// ones are refused, unless replicated from another node.
const PATTERNS_MAX: usize = 100;

/// Begins the reason of a revocation that covers another ban of the same value. `UNTIL: REASON` of that ban follows, where
/// `UNTIL` is [`PERMANENT`] or in Unix milliseconds.
const COVERING: &str = "device revoked, and banned until ";
const PERMANENT: &str = "infinity";

/// An entry of the ban list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ban {
    /// The property of a client that is matched.
    pub by: BannedBy,
    /// The banned value or pattern.
    pub who: Box<str>,
    /// The expiry time; `None` for a permanent ban.
    pub until: Option<UnixMillis>,
    /// The creation time.
    pub since: UnixMillis,
    /// Who created the ban; may be empty.
    pub author: Box<str>,
    /// The reason for the ban; may be empty.
    pub reason: Box<str>,
}

/// Why a change to the ban list failed. The list is unchanged.
#[derive(Debug, thiserror::Error)]
pub enum BanError {
    /// The limit on bans by regular expression is reached.
    #[error("the limit of {PATTERNS_MAX} bans by regular expression is reached")]
    TooManyPatterns,
    /// The list can't be written.
    #[error("the list of bans can't be written: {0}")]
    Io(#[from] io::Error),
    /// The banned value or pattern is invalid, or memory is short.
    #[error("{0}")]
    Invalid(String),
}

/// The bans that operators manage at run time.
#[derive(Debug, Default)]
pub struct BanStore {
    /// Not locked during I/O, so that readers never wait for the disk.
    list: RwLock<BanList>,
    /// The same bans, as a snapshot for the shards.
    index: RwLock<BanIndex>,
    /// Serializes changes.
    write_lock: Mutex<()>,
    /// `None` if the bans are not persisted.
    map: Option<LwwMap>,
    pub(super) changed: ChangedNames,
}

/// New bans, and `None` for removed ones.
type Changes = BTreeMap<BanId, Option<Ban>>;

impl Ban {
    /// The reason of the bans that revoke a device.
    pub const DEVICE_REVOKED: &str = "device revoked";

    /// Whether this ban revokes a device.
    #[must_use]
    pub fn is_revocation(&self) -> bool {
        self.until.is_none()
            && (&*self.reason == Self::DEVICE_REVOKED || self.reason.starts_with(COVERING))
    }

    /// The entry that results if this ban is added where `former` is in force. A revocation and another ban both stay.
    fn over(&self, former: &Self) -> Self {
        let (revocation, other) = match (self.is_revocation(), former.is_revocation()) {
            (false, false) => return self.clone(),
            (true, true) => return former.clone(),
            (true, false) => (self, former),
            (false, true) => (former, self),
        };
        let until = other.until;
        let until = until.map_or_else(|| PERMANENT.to_owned(), |it| it.0.to_string());
        Self {
            author: other.author.clone(),
            reason: format!("{COVERING}{until}: {}", other.reason).into(),
            ..revocation.clone()
        }
    }

    /// The ban that this revocation covers, if any.
    fn covered(&self) -> Option<Self> {
        let (until, reason) = self.reason.strip_prefix(COVERING)?.split_once(": ")?;
        Some(Self {
            until: until.parse().ok().map(UnixMillis),
            reason: reason.into(),
            ..self.clone()
        })
    }

    fn to_json(&self) -> Value {
        json!({
            "as": self.by.name(), "who": self.who, "until": self.until.map(|it| it.0),
            "at": self.since.0, "by": self.author, "reason": self.reason,
        })
    }

    pub(crate) fn read(text: &[u8]) -> Option<Self> {
        let fields: Value = serde_json::from_slice(text).ok()?;
        let text = |name: &str| -> Option<Box<str>> { Some(fields.get(name)?.as_str()?.into()) };
        let until = fields.get("until")?;
        let until = if until.is_null() {
            None
        } else {
            Some(UnixMillis(until.as_u64()?))
        };
        Some(Self {
            by: BannedBy::named(&text("as")?)?,
            who: text("who")?,
            until,
            since: UnixMillis(fields.get("at")?.as_u64()?),
            author: text("by")?,
            reason: text("reason")?,
        })
    }

    fn is_expired(&self, now: UnixMillis) -> bool {
        self.until.is_some_and(|until| until <= now)
    }

    fn id(&self) -> BanId {
        (self.by, (*self.who).into())
    }
}

/// The storage key of a ban.
fn key(by: BannedBy, who: &str) -> Vec<u8> {
    format!("{} {who}", by.name()).into_bytes()
}

fn split_key(key: &[u8]) -> Option<BanId> {
    let (by, who) = core::str::from_utf8(key).ok()?.split_once(' ')?;
    Some((BannedBy::named(by)?, who.into()))
}

/// Adds a ban to the index, or removes it.
fn update(index: &mut BanIndex, (by, who): &BanId, ban: Option<&Ban>) -> Result<(), String> {
    let Some(ban) = ban else {
        index.remove(*by, who);
        return Ok(());
    };
    let added = index.add(*by, who, ban.until);
    added.map_err(|why| format!("{} {who}: {why}", by.name()))
}

impl BanStore {
    /// Opens the store in `folder`, creating it if necessary.
    pub(super) fn open(folder: &Path) -> io::Result<Self> {
        let map = LwwMap::open(folder, CACHE_BYTES)?;
        let invalid = |why: &str| io::Error::other(format!("{}: {why}", folder.display()));
        let format = map.find(b"")?;
        if format.is_some_and(|format| format != FORMAT) {
            return Err(invalid("has an unsupported format version"));
        }
        let (mut list, mut index, mut result) = (BanList::default(), BanIndex::default(), Ok(()));
        map.walk(b"", &mut |_, text| {
            let ban = Ban::read(text).ok_or_else(|| "a stored ban is damaged".to_owned());
            result = ban.and_then(|ban| {
                let id = ban.id();
                update(&mut index, &id, Some(&ban)).map(|()| list.set(id, Some(ban)))
            });
            match result {
                Ok(()) => ControlFlow::Continue(()),
                Err(_) => ControlFlow::Break(()),
            }
        })?;
        result.map_err(|why| invalid(&why))?;
        Ok(Self {
            list: RwLock::new(list),
            index: RwLock::new(index),
            map: Some(map),
            ..Self::default()
        })
    }

    /// The ban of exactly this value, unless it has expired at `now`.
    #[must_use]
    pub fn find(&self, by: BannedBy, who: &str, now: UnixMillis) -> Option<Ban> {
        let ban = read_locked(&self.list).find(by, who);
        ban.filter(|ban| !ban.is_expired(now))
    }

    /// Up to `limit` bans after the first `skip`, by kind and value, and the number of all. Expired bans do not count.
    #[must_use]
    pub fn page(&self, skip: usize, limit: usize, now: UnixMillis) -> (Vec<Ban>, usize) {
        let list = read_locked(&self.list);
        let page = list.active(&BannedBy::ALL, now).skip(skip).take(limit);
        let page = page.filter_map(|(by, who)| list.find(by, who));
        (page.collect(), list.active_count(now))
    }

    /// Like [`Self::page`], for the bans that `selects` accepts. It examines all of them.
    #[must_use]
    pub fn search(
        &self,
        selects: impl Fn(BannedBy, &str) -> bool,
        skip: usize,
        limit: usize,
        now: UnixMillis,
    ) -> (Vec<Ban>, usize) {
        let (list, mut page, mut count) = (read_locked(&self.list), Vec::new(), 0);
        for (by, who) in list
            .active(&BannedBy::ALL, now)
            .filter(|it| selects(it.0, it.1))
        {
            if count >= skip && page.len() < limit {
                page.extend(list.find(by, who));
            }
            count += 1;
        }
        (page, count)
    }

    /// Describes the ban that matches a client's exact client ID, user name or address.
    pub(crate) fn describe_match(&self, principal: &OwnedPrincipal) -> Option<String> {
        let address = principal.peer.ip().to_canonical().to_string();
        let names = [
            (BannedBy::ClientId, principal.client.as_str()),
            (BannedBy::ClientId, principal.principal().client),
            (
                BannedBy::Username,
                principal.username.as_deref().unwrap_or_default(),
            ),
            (BannedBy::Address, &address),
        ];
        let mut names = names.into_iter();
        let ban = names.find_map(|(by, who)| self.find(by, who, wall_time()))?;
        Some(
            format!("{} {} {}", ban.by.name(), ban.who, ban.reason)
                .trim_end()
                .to_owned(),
        )
    }

    /// Adds bans atomically, replacing any with the same kind and value, except that a revocation and another ban are
    /// combined. Blocks on disk I/O.
    ///
    /// # Errors
    ///
    /// [`BanError`].
    pub(crate) fn add(&self, bans: Vec<Ban>, now: UnixMillis) -> Result<(), BanError> {
        let _guard = locked(&self.write_lock);
        let fits = MemoryAllowance::admit(bans.len() * BAN_BYTES);
        fits.map_err(|error| BanError::Invalid(error.to_string()))?;
        let mut changes: Changes = bans.into_iter().map(|it| (it.id(), Some(it))).collect();
        changes.retain(|(by, who), ban| {
            let Some(former) = self.find(*by, who, now) else {
                return true;
            };
            *ban = ban.as_ref().map(|it| it.over(&former));
            !former.is_revocation() || ban.as_ref() != Some(&former)
        });
        self.check_limits(&changes, now)?;
        self.purge(changes.len(), now)?;
        MemoryAllowance::for_patterns(|| self.write(changes))
    }

    /// Checks that the limits allow these bans, without adding them.
    pub(crate) fn check_room(&self, bans: &[Ban], now: UnixMillis) -> Result<(), BanError> {
        let fits = MemoryAllowance::admit(bans.len() * BAN_BYTES);
        fits.map_err(|error| BanError::Invalid(error.to_string()))?;
        self.check_limits(&bans.iter().map(|it| (it.id(), None)).collect(), now)
    }

    /// Removes bans atomically, and returns whether any existed. Blocks on disk I/O.
    ///
    /// # Errors
    ///
    /// [`BanError::Io`].
    pub(crate) fn remove(&self, bans: &[(BannedBy, Box<str>)]) -> Result<bool, BanError> {
        let _guard = locked(&self.write_lock);
        let known = bans
            .iter()
            .filter_map(|(by, who)| read_locked(&self.list).find(*by, who));
        let changes: Changes = known.map(|ban| (ban.id(), None)).collect();
        if changes.is_empty() {
            return Ok(false);
        }
        self.write(changes).map(|()| true)
    }

    /// Lifts those of `bans` that are revocations, atomically, and returns whether there were any. The bans that they cover
    /// stay. Blocks on disk I/O.
    pub(crate) fn lift_revocations(
        &self,
        bans: &[(BannedBy, Box<str>)],
        now: UnixMillis,
    ) -> Result<bool, BanError> {
        let _guard = locked(&self.write_lock);
        let changes: Changes = bans
            .iter()
            .filter_map(|(by, who)| self.find(*by, who, now))
            .filter(Ban::is_revocation)
            .map(|ban| (ban.id(), ban.covered().filter(|it| !it.is_expired(now))))
            .collect();
        if changes.is_empty() {
            return Ok(false);
        }
        self.write(changes).map(|()| true)
    }

    /// Removes all bans, in batches. Blocks on disk I/O.
    pub(crate) fn clear(&self) -> Result<(), BanError> {
        let _guard = locked(&self.write_lock);
        loop {
            let list = read_locked(&self.list);
            let removals = |by| {
                list.of_kind(by)
                    .map(move |(who, _)| ((by, Arc::clone(who)), None))
            };
            let removals = BannedBy::ALL.into_iter().flat_map(removals);
            let changes: Changes = removals.take(CLEAR_BATCH).collect();
            drop(list);
            if changes.is_empty() {
                return Ok(());
            }
            self.write(changes)?;
        }
    }

    /// Merges another node's changes, and returns whether any was applied.
    pub(super) fn merge(&self, mut remote: RemoteChanges) -> io::Result<bool> {
        let map = self.map()?;
        let _guard = locked(&self.write_lock);
        self.purge(remote.changes.len(), wall_time())?;
        remote.changes = map.newer(remote.changes)?;
        let (mut index, mut changes) = (self.index(), Changes::new());
        remote.changes.retain(|change| {
            let entry = change.text.as_deref().map_or_else(
                || split_key(&change.key).map(|id| (id, None)),
                |text| Ban::read(text).map(|ban| (ban.id(), Some(ban))),
            );
            let entry = entry.filter(|(id, ban)| {
                key(id.0, &id.1) == change.key && update(&mut index, id, ban.as_ref()).is_ok()
            });
            let Some((id, ban)) = entry else {
                let name = String::from_utf8_lossy(&change.key);
                warn!(code = "ban_not_taken", %name, "Skipped a ban from another node that this version does not understand");
                return false;
            };
            changes.insert(id, ban);
            true
        });
        map.merge(&remote, &mut header)?;
        self.install(index, changes);
        Ok(!remote.changes.is_empty())
    }

    /// Imports the bans of a legacy file.
    pub(super) fn import(&self, bans: Vec<Ban>) -> io::Result<()> {
        let changes = bans.into_iter().map(|it| (it.id(), Some(it)));
        self.write(changes.collect()).map_err(io::Error::other)
    }

    /// The replicated map.
    pub(super) fn map(&self) -> io::Result<&LwwMap> {
        let map = self.map.as_ref();
        map.ok_or_else(|| io::Error::other("there is no directory for bans"))
    }

    /// A policy that checks the current bans, then `rest`.
    #[must_use]
    pub fn wrap(&self, rest: Arc<dyn Access>) -> Arc<dyn Access> {
        let bans = self.index();
        if bans.is_empty() {
            return rest;
        }
        Arc::new(BanFilter { bans, rest })
    }

    fn check_limits(&self, changes: &Changes, now: UnixMillis) -> Result<(), BanError> {
        let new = changes
            .keys()
            .filter(|(by, who)| self.find(*by, who, now).is_none());
        let new: Vec<_> = new.map(|(by, _)| *by).collect();
        let list = read_locked(&self.list);
        let kinds = [BannedBy::ClientIdPattern, BannedBy::UsernamePattern];
        let patterns = new.iter().filter(|by| by.is_pattern()).count();
        if patterns > 0 && list.active(&kinds, now).count() + patterns > PATTERNS_MAX {
            return Err(BanError::TooManyPatterns);
        }
        Ok(())
    }

    /// Removes some expired bans before `added` new ones are written.
    fn purge(&self, added: usize, now: UnixMillis) -> io::Result<()> {
        let (mut index, mut changes, mut keys) = (self.index(), Changes::new(), Vec::new());
        for id in read_locked(&self.list)
            .expired(now)
            .take(added + PURGE_BATCH)
        {
            index.remove(id.0, &id.1);
            keys.push(key(id.0, &id.1));
            changes.insert(id.clone(), None);
        }
        if let Some(map) = &self.map {
            map.remove_expired(&keys)?;
        }
        self.install(index, changes);
        Ok(())
    }

    /// Validates, stores and installs local changes.
    fn write(&self, changes: Changes) -> Result<(), BanError> {
        let (mut index, mut records) = (self.index(), Vec::new());
        for (id, ban) in &changes {
            update(&mut index, id, ban.as_ref()).map_err(BanError::Invalid)?;
            let text = ban.as_ref().map(|it| it.to_json().to_string().into_bytes());
            records.push((key(id.0, &id.1), text));
        }
        if let Some(map) = &self.map {
            let entries = records
                .iter()
                .map(|(key, text)| (&key[..], text.as_deref()));
            map.change(entries, &mut header)?;
        }
        self.install(index, changes);
        Ok(())
    }

    fn install(&self, index: BanIndex, changes: Changes) {
        // Freed after the lock is released.
        let _former = core::mem::replace(&mut *write_locked(&self.index), index);
        // Lifting a ban affects no connected client.
        for ban in changes.values().flatten() {
            match ban.by {
                BannedBy::ClientId => self.changed.add_client(&ban.who),
                BannedBy::Username => self.changed.add_user(&ban.who),
                BannedBy::Address
                | BannedBy::ClientIdPattern
                | BannedBy::Network
                | BannedBy::UsernamePattern => self.changed.add_all(),
            }
        }
        let mut list = write_locked(&self.list);
        for (id, ban) in changes {
            list.set(id, ban);
        }
    }

    fn index(&self) -> BanIndex {
        read_locked(&self.index).clone()
    }
}

/// The map's header, which holds only the format version.
fn header(_delta: isize) -> Vec<u8> {
    FORMAT.to_vec()
}

#[cfg(test)]
mod tests;
