//! The built-in users, looked up by name on disk so that memory does not limit their number.
//!
//! A value is the line of a user file without the name: `:hash` or `:hash:superuser`. The empty key holds the format version
//! and the number of users.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Mutex;

use broker_access::User;
use store_rocks::Entry;
use tokio::sync::watch;
use tracing::warn;

use super::lww_map::{LwwMap, RemoteChanges};
use super::revocations::Revocations;
use crate::sync::locked;

/// Size of the table's cache for users, indexes and filters.
const CACHE_BYTES: usize = 16 << 20;

/// The version of the storage format.
const FORMAT: &str = "2";

/// The version without replication metadata, which can also be read.
const LEGACY_FORMAT: &str = "1";

/// A change to one user.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UserChange {
    /// Remove the user.
    Remove(Box<str>),
    /// Create or replace the user.
    Set(Box<str>, User),
}

/// The users that operators manage at run time.
///
/// A change is durable and in effect when its call returns. Every method may block on disk I/O. The default is empty and
/// refuses changes.
#[derive(Debug, Default)]
pub struct UserStore {
    map: Option<LwwMap>,
    /// The number of users. The lock also serializes changes.
    count: Mutex<usize>,
    /// Whether an enrolled device has been read or written since the start.
    has_devices: watch::Sender<bool>,
    /// The users that were deleted or demoted, here or on another node.
    pub(crate) revocations: Revocations,
}

impl UserChange {
    /// The storage key and the new value.
    fn entry(&self) -> (&str, Option<String>) {
        match self {
            Self::Remove(name) => (name, None),
            Self::Set(name, user) => (name, Some(format!(":{}", user.to_text()))),
        }
    }
}

impl UserStore {
    /// Opens the store in `folder`, creating it if necessary.
    pub(super) fn open(folder: &Path) -> io::Result<Self> {
        let map = LwwMap::open(folder, CACHE_BYTES)?;
        let header = map.find(b"")?;
        let mut count = match &header {
            None => 0,
            Some(header) => {
                let text = core::str::from_utf8(header).ok();
                let numbers = text.and_then(|text| text.split_once(' '));
                let count = numbers.and_then(|(format, count)| {
                    let count = count.parse().ok();
                    count.filter(|_| [FORMAT, LEGACY_FORMAT].contains(&format))
                });
                let invalid = || format!("{} has an unsupported format version", folder.display());
                count.ok_or_else(|| io::Error::other(invalid()))?
            }
        };
        if header.is_some() && map.is_restored() {
            count = 0;
            map.walk(b"", &mut |_, _| {
                count += 1;
                ControlFlow::Continue(())
            })?;
            map.change([], &mut |_| self::header(count, 0, &mut 0))?;
        }
        Ok(Self {
            map: Some(map),
            count: Mutex::new(count),
            has_devices: watch::Sender::default(),
            revocations: Revocations::default(),
        })
    }

    /// Looks up a user by name.
    ///
    /// # Errors
    ///
    /// Fails if the stored user is unreadable.
    pub fn find(&self, name: &str) -> io::Result<Option<User>> {
        let Some(map) = self.map.as_ref().filter(|_| !name.is_empty()) else {
            return Ok(None);
        };
        let text = map.find(name.as_bytes())?;
        text.map(|text| self.read(name.as_bytes(), &text).map(|(_, user)| user))
            .transpose()
    }

    /// Lists up to `limit` users, in name order after `after`.
    ///
    /// # Errors
    ///
    /// Fails if a stored user is unreadable.
    pub fn list(&self, after: Option<&str>, limit: usize) -> io::Result<Vec<(Box<str>, User)>> {
        self.search(after, limit, |_, _| true)
    }

    /// Like [`Self::list`], for the users whose name and superuser flag `selects` accepts. The others are not decoded.
    ///
    /// # Errors
    ///
    /// Fails if a selected user, or any name, is unreadable.
    pub fn search(
        &self,
        after: Option<&str>,
        limit: usize,
        selects: impl Fn(&str, bool) -> bool,
    ) -> io::Result<Vec<(Box<str>, User)>> {
        let Some(map) = self.map.as_ref().filter(|_| limit > 0) else {
            return Ok(Vec::new());
        };
        let mut users = Vec::new();
        let mut visit = |name: &[u8], text: &[u8]| {
            if str::from_utf8(name).is_ok_and(|name| !selects(name, is_superuser(text))) {
                return ControlFlow::Continue(());
            }
            users.push(self.read(name, text));
            if users.len() == limit {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        map.walk(after.unwrap_or_default().as_bytes(), &mut visit)?;
        users.into_iter().collect()
    }

    /// The number of users.
    #[must_use]
    pub fn len(&self) -> usize {
        *locked(&self.count)
    }

    /// Whether there are no users.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Applies `changes` atomically.
    ///
    /// # Errors
    ///
    /// Fails if they can't be stored.
    pub fn change(&self, changes: &[UserChange]) -> io::Result<()> {
        self.write(&mut locked(&self.count), changes)
    }

    /// Applies `changes` atomically, unless one of their users exists. Then it writes nothing and returns that name.
    ///
    /// # Errors
    ///
    /// Fails if the users can't be read or stored.
    pub fn create<'a>(&self, changes: &'a [UserChange]) -> io::Result<Option<&'a str>> {
        let mut count = locked(&self.count);
        for UserChange::Set(name, _) | UserChange::Remove(name) in changes {
            if self.find(name)?.is_some() {
                return Ok(Some(name));
            }
        }
        self.write(&mut count, changes).map(|()| None)
    }

    /// Reads and modifies a user atomically. If `change` returns `None`, writes nothing and returns false.
    ///
    /// # Errors
    ///
    /// Fails if the user can't be read or stored.
    pub fn update(
        &self,
        name: &str,
        change: impl FnOnce(Option<User>) -> Option<UserChange>,
    ) -> io::Result<bool> {
        let mut count = locked(&self.count);
        match change(self.find(name)?) {
            Some(change) => self.write(&mut count, &[change]).map(|()| true),
            None => Ok(false),
        }
    }

    /// Whether the store has never been written to.
    ///
    /// # Errors
    ///
    /// Fails if the store is unreadable.
    pub fn is_uninitialized(&self) -> io::Result<bool> {
        Ok(self.map()?.find(b"")?.is_none())
    }

    /// Adds the initial users atomically and returns their number; `None` if the store is already initialized.
    ///
    /// An operator's change to such a user always wins, on whichever node and at whatever time it is made.
    ///
    /// # Errors
    ///
    /// Fails if they can't be stored.
    pub fn bootstrap(&self, users: &[UserChange]) -> io::Result<Option<usize>> {
        let mut count = locked(&self.count);
        if !self.is_uninitialized()? {
            return Ok(None);
        }
        let (changes, mut after) = (last_changes(users), 0);
        let header = &mut |delta| header(0, delta, &mut after);
        self.map()?.bootstrap(entries(&changes), header)?;
        *count = after;
        Ok(Some(after))
    }

    fn write(&self, count: &mut usize, changes: &[UserChange]) -> io::Result<()> {
        for change in changes {
            if let UserChange::Set(_, user) = change {
                self.note(user);
            }
        }
        let (changes, mut after) = (last_changes(changes), *count);
        let header = &mut |delta| header(*count, delta, &mut after);
        let revoked = self.revoked_by(entries(&changes))?;
        self.map()?.change(entries(&changes), header)?;
        *count = after;
        self.revocations.add(revoked);
        Ok(())
    }

    /// Merges another node's changes, which take effect immediately.
    pub(super) fn merge(&self, mut remote: RemoteChanges) -> io::Result<()> {
        let map = self.map()?;
        let mut count = locked(&self.count);
        remote.changes = map.newer(remote.changes)?;
        remote.changes.retain(|change| {
            let text = change.text.as_deref();
            let decoded = text.map_or(Ok(()), |text| self.read(&change.key, text).map(drop));
            decoded.inspect_err(|error| {
                warn!(code = "user_not_taken", %error, "Skipped a user from another node that this version does not understand");
            }).is_ok()
        });
        let mut after = *count;
        let changes = remote.changes.iter();
        let revoked = self.revoked_by(changes.map(|it| (&it.key[..], it.text.as_deref())))?;
        map.merge(&remote, &mut |delta| header(*count, delta, &mut after))?;
        *count = after;
        self.revocations.add(revoked);
        Ok(())
    }

    /// The stored users that `changes` delete, or take the superuser flag from. An unreadable user counts as one.
    fn revoked_by<'a>(
        &self,
        changes: impl Iterator<Item = Entry<'a>>,
    ) -> io::Result<Vec<Box<str>>> {
        let map = self.map()?;
        let revoked = changes.filter(|(name, after)| match (map.find(name), *after) {
            (Ok(None), _) => false,
            (Ok(Some(before)), Some(after)) => is_superuser(&before) && !is_superuser(after),
            (Ok(Some(_)), None) | (Err(_), _) => true,
        });
        let names = revoked.map(|(name, _)| String::from_utf8_lossy(name).into());
        Ok(names.collect())
    }

    /// Returns once an enrolled device has been read or written.
    pub(crate) async fn until_device_found(&self) {
        // The sender outlives this call.
        _ = self.has_devices.subscribe().wait_for(|it| *it).await;
    }

    fn read(&self, name: &[u8], text: &[u8]) -> io::Result<(Box<str>, User)> {
        decode(name, text).inspect(|(_, user)| self.note(user))
    }

    fn note(&self, user: &User) {
        if user.password.is_for_device() && !*self.has_devices.borrow() {
            self.has_devices.send_replace(true);
        }
    }

    /// The replicated map.
    pub(super) fn map(&self) -> io::Result<&LwwMap> {
        let map = self.map.as_ref();
        map.ok_or_else(|| io::Error::other("there is no directory for users"))
    }
}

/// Keeps the last change for each name.
fn last_changes(changes: &[UserChange]) -> BTreeMap<&str, Option<String>> {
    changes.iter().map(UserChange::entry).collect()
}

fn entries<'a>(changes: &'a BTreeMap<&str, Option<String>>) -> impl Iterator<Item = Entry<'a>> {
    let entries = changes.iter();
    entries.map(|(name, text)| (name.as_bytes(), text.as_deref().map(str::as_bytes)))
}

/// Encodes the header for `before + delta` users, and stores that number in `after`.
fn header(before: usize, delta: isize, after: &mut usize) -> Vec<u8> {
    *after = before.saturating_add_signed(delta);
    format!("{FORMAT} {after}").into_bytes()
}

/// Whether a stored user is a superuser.
fn is_superuser(text: &[u8]) -> bool {
    text.ends_with(b":superuser")
}

/// Decodes a stored user.
fn decode(name: &[u8], text: &[u8]) -> io::Result<(Box<str>, User)> {
    let user = || {
        let text = core::str::from_utf8(text).ok()?.strip_prefix(':')?;
        let name = core::str::from_utf8(name).ok()?;
        Some((name.into(), User::new(text).ok()?))
    };
    user().ok_or_else(|| {
        let name = String::from_utf8_lossy(name);
        io::Error::other(format!("the stored user {name} is damaged"))
    })
}

#[cfg(test)]
mod tests;
