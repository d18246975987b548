//! Users who come and go: a map on the disk in which each is found by his name, however many there are.
//!
//! What stands under a name is a colon and the user as he stands in a file of users: `:hash`, or `:hash:superuser`. Under the name
//! that nobody has, the empty one, stand the format and how many there are.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Mutex;

use broker_access::User;
use store_rocks::Entry;
use tracing::warn;

use super::lww_map::{LwwMap, RemoteChanges};
use crate::sync::locked;

/// Bytes of users, indexes and filters that are kept in memory.
const CACHE_BYTES: usize = 16 << 20;

/// How users are written down.
const FORMAT: &str = "2";

/// The same, before other nodes were told of them.
const FORMER_FORMAT: &str = "1";

/// What becomes of a name.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum UserChange {
    /// There is no such user from now on.
    Remove(Box<str>),
    /// The user is like this from now on.
    Set(Box<str>, User),
}

/// Users who come and go. What has changed is on the disk before anybody is told, and holds from then on. All of it may wait for
/// the disk. By default there are none, and can be none.
#[derive(Debug, Default)]
pub struct UserStore {
    map: Option<LwwMap>,
    /// How many there are. Held while that, or anything else, changes.
    count: Mutex<usize>,
}

impl UserChange {
    /// The name, and what stands under it from now on.
    fn entry(&self) -> (&str, Option<String>) {
        match self {
            Self::Remove(name) => (name, None),
            Self::Set(name, user) => (name, Some(format!(":{}", user.to_text()))),
        }
    }
}

impl UserStore {
    /// Opens the map in a folder; there may be none.
    pub(super) fn open(folder: &Path) -> io::Result<Self> {
        let map = LwwMap::open(folder, CACHE_BYTES)?;
        let head = map.find(b"")?;
        let mut count = match &head {
            None => 0,
            Some(head) => {
                let text = core::str::from_utf8(head).ok();
                let numbers = text.and_then(|text| text.split_once(' '));
                let count = numbers.and_then(|(format, count)| {
                    let count = count.parse().ok();
                    count.filter(|_| [FORMAT, FORMER_FORMAT].contains(&format))
                });
                let wrong = || format!("{} has an unsupported format version", folder.display());
                count.ok_or_else(|| io::Error::other(wrong()))?
            }
        };
        if head.is_some() && map.is_restored() {
            count = 0;
            map.walk(b"", &mut |_, _| {
                count += 1;
                ControlFlow::Continue(())
            })?;
            map.change([], &mut |_| self::head(count, 0, &mut 0))?;
        }
        Ok(Self {
            map: Some(map),
            count: Mutex::new(count),
        })
    }

    /// The user of that name.
    ///
    /// # Errors
    ///
    /// If the disk can't be read.
    pub fn find(&self, name: &str) -> io::Result<Option<User>> {
        let Some(map) = self.map.as_ref().filter(|_| !name.is_empty()) else {
            return Ok(None);
        };
        let text = map.find(name.as_bytes())?;
        text.map(|text| read(name.as_bytes(), &text).map(|(_, user)| user))
            .transpose()
    }

    /// Users by name, those behind `after`, `limit` at the most.
    ///
    /// # Errors
    ///
    /// If the disk can't be read.
    pub fn list(&self, after: Option<&str>, limit: usize) -> io::Result<Vec<(Box<str>, User)>> {
        let Some(map) = self.map.as_ref().filter(|_| limit > 0) else {
            return Ok(Vec::new());
        };
        let mut users = Vec::new();
        let mut visit = |name: &[u8], text: &[u8]| {
            users.push(read(name, text));
            if users.len() == limit {
                ControlFlow::Break(())
            } else {
                ControlFlow::Continue(())
            }
        };
        map.walk(after.unwrap_or_default().as_bytes(), &mut visit)?;
        users.into_iter().collect()
    }

    /// How many there are.
    #[must_use]
    pub fn len(&self) -> usize {
        *locked(&self.count)
    }

    /// Whether there is none.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// Has all of these changes hold, or none.
    ///
    /// # Errors
    ///
    /// If they can't be kept.
    pub fn change(&self, changes: &[UserChange]) -> io::Result<()> {
        self.keep(&mut locked(&self.count), changes)
    }

    /// Has what `change` makes of a user hold, and nobody changes him in the meantime. `None` leaves him as he is: then
    /// it is false.
    ///
    /// # Errors
    ///
    /// If it can't be kept.
    pub fn revise(
        &self,
        name: &str,
        change: impl FnOnce(Option<User>) -> Option<UserChange>,
    ) -> io::Result<bool> {
        let mut count = locked(&self.count);
        match change(self.find(name)?) {
            Some(change) => self.keep(&mut count, &[change]).map(|()| true),
            None => Ok(false),
        }
    }

    /// Whether nobody has changed anything here, ever.
    ///
    /// # Errors
    ///
    /// If the disk can't be read.
    pub fn are_new(&self) -> io::Result<bool> {
        Ok(self.map()?.find(b"")?.is_none())
    }

    /// Has these users be there from the beginning, all or none, and says how many they are; `None`: it has begun. Whatever operators
    /// say of them, on any node and at any time, counts for more.
    ///
    /// # Errors
    ///
    /// If they can't be kept.
    pub fn begin_with(&self, users: &[UserChange]) -> io::Result<Option<usize>> {
        let mut count = locked(&self.count);
        if !self.are_new()? {
            return Ok(None);
        }
        let (changes, mut after) = (last_changes(users), 0);
        let head = &mut |more| head(0, more, &mut after);
        self.map()?.begin_with(entries(&changes), head)?;
        *count = after;
        Ok(Some(after))
    }

    fn keep(&self, count: &mut usize, changes: &[UserChange]) -> io::Result<()> {
        let (changes, mut after) = (last_changes(changes), *count);
        let head = &mut |more| head(*count, more, &mut after);
        self.map()?.change(entries(&changes), head)?;
        *count = after;
        Ok(())
    }

    /// Takes over what another node has told. It holds from then on.
    pub(super) fn merge(&self, mut remote: RemoteChanges) -> io::Result<()> {
        let map = self.map()?;
        let mut count = locked(&self.count);
        remote.changes = map.newer(remote.changes)?;
        remote.changes.retain(|change| {
            let text = change.text.as_deref();
            let read = text.map_or(Ok(()), |text| read(&change.key, text).map(drop));
            read.inspect_err(|error| {
                warn!(code = "user_not_taken", %error, "Skipped a user from another node that this version does not understand");
            }).is_ok()
        });
        let mut after = *count;
        map.merge(&remote, &mut |more| head(*count, more, &mut after))?;
        *count = after;
        Ok(())
    }

    /// What other nodes read.
    pub(super) fn map(&self) -> io::Result<&LwwMap> {
        let map = self.map.as_ref();
        map.ok_or_else(|| io::Error::other("there is no directory for users"))
    }
}

/// The last change of each name, which counts.
fn last_changes(changes: &[UserChange]) -> BTreeMap<&str, Option<String>> {
    changes.iter().map(UserChange::entry).collect()
}

fn entries<'a>(changes: &'a BTreeMap<&str, Option<String>>) -> impl Iterator<Item = Entry<'a>> {
    let entries = changes.iter();
    entries.map(|(name, text)| (name.as_bytes(), text.as_deref().map(str::as_bytes)))
}

/// What stands under the empty name when there are so many more than `before`; `after` is how many there are then.
fn head(before: usize, more: isize, after: &mut usize) -> Vec<u8> {
    *after = before.saturating_add_signed(more);
    format!("{FORMAT} {after}").into_bytes()
}

/// A user as he is written down.
fn read(name: &[u8], text: &[u8]) -> io::Result<(Box<str>, User)> {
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
