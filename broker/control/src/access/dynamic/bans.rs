//! Bans: few, so that all of them are in memory, too. On the disk each is a JSON object, under the kind of its name and that.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::{Arc, Mutex, RwLock};

use broker_access::{BanFilter, BannedBy, Bans};
use serde_json::{Value, json};
use shard_engine::{Access, OwnedPrincipal};
use store_model::UnixMillis;
use tracing::warn;
use wire_message::Seed;

use super::lww_map::{LwwMap, RemoteChanges};
use crate::sync::{locked, read_locked, write_locked};

/// Bytes of bans, indexes and filters that are kept in memory beside the bans themselves.
const CACHE_BYTES: usize = 256 << 10;

/// How bans are written down.
const FORMAT: &[u8] = b"1";

/// Bans that there may be. Full: the next is refused, unless another node has it; more belong into the file that `banned.file` names.
const BANS_MAX: usize = 10_000;

/// Those by regular expression: each is compared with every client that comes, and may take megabytes. Full: the next is
/// refused, unless another node has it.
const PATTERNS_MAX: usize = 100;

/// Somebody who is banned.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Ban {
    /// By what.
    pub by: BannedBy,
    /// Who.
    pub who: Box<str>,
    /// Not from then on; `None`: for ever.
    pub until: Option<UnixMillis>,
    /// Since when.
    pub since: UnixMillis,
    /// Who wanted it, if anybody said.
    pub author: Box<str>,
    /// Why, if anybody said.
    pub reason: Box<str>,
}

/// A ban that can't be; nothing has changed.
#[derive(Debug, thiserror::Error)]
pub enum BanError {
    /// There are too many.
    #[error("the limit of {BANS_MAX} bans is reached; put further ones in `banned.file`")]
    Full,
    /// There are too many by regular expression.
    #[error("the limit of {PATTERNS_MAX} bans by regular expression is reached")]
    FullOfPatterns,
    /// The list can't be written.
    #[error("the list of bans can't be written: {0}")]
    Io(#[from] io::Error),
    /// Nobody is like that.
    #[error("{0}")]
    Who(String),
}

/// Bans that come and go.
#[derive(Debug, Default)]
pub struct BanStore {
    /// Replaced whole, so that nobody who looks waits for the disk.
    held: RwLock<Held>,
    /// Held while it changes.
    changing: Mutex<()>,
    /// None: nothing is kept.
    map: Option<LwwMap>,
}

type List = BTreeMap<(BannedBy, Box<str>), Ban>;

/// A list, and how clients are looked for in it.
#[derive(Clone, Debug, Default)]
struct Held {
    list: Arc<List>,
    bans: Arc<Bans>,
}

impl Ban {
    fn to_json(&self) -> Value {
        json!({
            "as": self.by.name(), "who": self.who, "until": self.until.map(|it| it.0),
            "at": self.since.0, "by": self.author, "reason": self.reason,
        })
    }

    pub(super) fn read(text: &[u8]) -> Option<Self> {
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

    fn is_over(&self, now: UnixMillis) -> bool {
        self.until.is_some_and(|until| until <= now)
    }

    /// Whether clients can be compared with it.
    fn is_sound(&self) -> bool {
        Bans::new(Seed(0))
            .add(self.by, &self.who, self.until)
            .is_ok()
    }
}

/// Where a ban stands on the disk.
fn key(by: BannedBy, who: &str) -> Vec<u8> {
    format!("{} {who}", by.name()).into_bytes()
}

fn split_key(key: &[u8]) -> Option<(BannedBy, Box<str>)> {
    let (by, who) = core::str::from_utf8(key).ok()?.split_once(' ')?;
    Some((BannedBy::named(by)?, who.into()))
}

/// Bans in their places; of several in one the last.
fn list(bans: Vec<Ban>) -> List {
    let bans = bans.into_iter();
    bans.map(|ban| ((ban.by, ban.who.clone()), ban)).collect()
}

/// Bans as they stand on the disk, and where.
fn written(bans: &List) -> Vec<(Vec<u8>, String)> {
    let bans = bans.values();
    bans.map(|ban| (key(ban.by, &ban.who), ban.to_json().to_string()))
        .collect()
}

fn entries(texts: &[(Vec<u8>, String)]) -> impl Iterator<Item = (&[u8], Option<&[u8]>)> {
    let texts = texts.iter();
    texts.map(|(key, text)| (&key[..], Some(text.as_bytes())))
}

impl BanStore {
    /// Reads them from a folder; there may be none.
    pub(super) fn open(folder: &Path) -> io::Result<Self> {
        let map = LwwMap::open(folder, CACHE_BYTES)?;
        let wrong = |why: &str| io::Error::other(format!("{}: {why}", folder.display()));
        let format = map.find(b"")?;
        if format.is_some_and(|format| format != FORMAT) {
            return Err(wrong("has an unsupported format version"));
        }
        let (mut list, mut is_damaged) = (List::new(), false);
        map.walk(b"", &mut |_, text| {
            let Some(ban) = Ban::read(text) else {
                is_damaged = true;
                return ControlFlow::Break(());
            };
            list.insert((ban.by, ban.who.clone()), ban);
            ControlFlow::Continue(())
        })?;
        if is_damaged {
            return Err(wrong("a stored ban is damaged"));
        }
        Ok(Self {
            held: RwLock::new(Held::new(list).map_err(|why| wrong(&why))?),
            changing: Mutex::default(),
            map: Some(map),
        })
    }

    /// All that hold at this time.
    #[must_use]
    pub fn list(&self, now: UnixMillis) -> Vec<Ban> {
        let list = self.all();
        let bans = list.values().filter(|ban| !ban.is_over(now));
        bans.cloned().collect()
    }

    /// The ban of a client by one of its names, or by its address, in words.
    pub(crate) fn about(&self, asker: &OwnedPrincipal) -> Option<String> {
        let list = self.all();
        let address = asker.peer.ip().to_canonical().to_string();
        let names = [
            (BannedBy::ClientId, asker.client.as_str()),
            (BannedBy::ClientId, asker.who().client),
            (
                BannedBy::Username,
                asker.username.as_deref().unwrap_or_default(),
            ),
            (BannedBy::Address, &address),
        ];
        let mut names = names.into_iter();
        let ban = names.find_map(|(by, who)| list.get(&(by, who.into())))?;
        Some(
            format!("{} {} {}", ban.by.name(), ban.who, ban.reason)
                .trim_end()
                .to_owned(),
        )
    }

    /// Bans these, each in place of an earlier ban of the same: all of them or none. Waits for the disk.
    ///
    /// # Errors
    ///
    /// [`BanError`].
    pub(crate) fn add(&self, bans: Vec<Ban>, now: UnixMillis) -> Result<(), BanError> {
        let _changing = locked(&self.changing);
        let mut new = List::clone(&self.all());
        let over = new.extract_if(.., |_, ban| ban.is_over(now));
        let over: Vec<_> = over.map(|((by, who), _)| key(by, &who)).collect();
        let has_pattern = bans.iter().any(|ban| ban.by.is_pattern());
        let added = list(bans);
        let texts = written(&added);
        new.extend(added);
        if new.len() > BANS_MAX {
            return Err(BanError::Full);
        }
        let patterns = new.keys().filter(|(by, _)| by.is_pattern());
        if has_pattern && patterns.count() > PATTERNS_MAX {
            return Err(BanError::FullOfPatterns);
        }
        let held = Held::new(new).map_err(BanError::Who)?;
        if let Some(map) = &self.map {
            map.drop_ended(&over)?;
            map.change(entries(&texts), &mut head)?;
        }
        self.hold(held);
        Ok(())
    }

    /// Ends a ban; false if there is none. Waits for the disk.
    ///
    /// # Errors
    ///
    /// [`BanError::Io`].
    pub(crate) fn remove(&self, by: BannedBy, who: &str) -> Result<bool, BanError> {
        let _changing = locked(&self.changing);
        let mut new = List::clone(&self.all());
        if new.remove(&(by, who.into())).is_none() {
            return Ok(false);
        }
        let held = Held::new(new).map_err(BanError::Who)?;
        if let Some(map) = &self.map {
            map.change([(&key(by, who)[..], None)], &mut head)?;
        }
        self.hold(held);
        Ok(true)
    }

    /// Ends all bans. Waits for the disk.
    pub(crate) fn clear(&self) -> Result<(), BanError> {
        let _changing = locked(&self.changing);
        let keys: Vec<_> = self.all().keys().map(|(by, who)| key(*by, who)).collect();
        if let Some(map) = &self.map {
            map.change(keys.iter().map(|key| (&key[..], None)), &mut head)?;
        }
        self.hold(Held::new(List::new()).map_err(BanError::Who)?);
        Ok(())
    }

    /// Takes over what another node has told; whether any bans are others now.
    pub(super) fn merge(&self, mut remote: RemoteChanges) -> io::Result<bool> {
        let map = self.map()?;
        let _changing = locked(&self.changing);
        remote.changes = map.newer(remote.changes)?;
        let mut list = List::clone(&self.all());
        remote.changes.retain(|change| {
            let entry = change.text.as_deref().map_or_else(
                || split_key(&change.key).map(|place| (place, None)),
                |text| Ban::read(text).map(|ban| ((ban.by, ban.who.clone()), Some(ban))),
            );
            let entry = entry.filter(|((by, who), ban)| {
                key(*by, who) == change.key && ban.as_ref().is_none_or(Ban::is_sound)
            });
            let Some((place, ban)) = entry else {
                let name = String::from_utf8_lossy(&change.key);
                warn!(code = "ban_not_taken", %name, "Skipped a ban from another node that this version does not understand");
                return false;
            };
            match ban {
                Some(ban) => list.insert(place, ban),
                None => list.remove(&place),
            };
            true
        });
        let held = Held::new(list).map_err(io::Error::other)?;
        map.merge(&remote, &mut head)?;
        self.hold(held);
        Ok(!remote.changes.is_empty())
    }

    /// Takes over bans as they were kept before.
    pub(super) fn restore(&self, bans: Vec<Ban>) -> io::Result<()> {
        let bans = list(bans);
        let texts = written(&bans);
        self.map()?.change(entries(&texts), &mut head)?;
        self.hold(Held::new(bans).map_err(io::Error::other)?);
        Ok(())
    }

    /// What other nodes read.
    pub(super) fn map(&self) -> io::Result<&LwwMap> {
        let map = self.map.as_ref();
        map.ok_or_else(|| io::Error::other("there is no directory for bans"))
    }

    /// What decides about clients, with these bans before it.
    #[must_use]
    pub fn before(&self, rest: Arc<dyn Access>) -> Arc<dyn Access> {
        let bans = self.held().bans;
        if bans.is_empty() {
            return rest;
        }
        Arc::new(BanFilter { bans, rest })
    }

    fn hold(&self, held: Held) {
        *write_locked(&self.held) = held;
    }

    /// The list as it is now.
    fn all(&self) -> Arc<List> {
        self.held().list
    }

    fn held(&self) -> Held {
        read_locked(&self.held).clone()
    }
}

impl Held {
    /// Takes a while if there are many. Clients look into it, and only operators put anything in: the tables need no secret seed.
    fn new(list: List) -> Result<Self, String> {
        let mut bans = Bans::new(Seed(0));
        for ban in list.values() {
            let added = bans.add(ban.by, &ban.who, ban.until);
            added.map_err(|why| format!("{} {}: {why}", ban.by.name(), ban.who))?;
        }
        Ok(Self {
            list: Arc::new(list),
            bans: Arc::new(bans),
        })
    }
}

/// What stands beside them, however many there are.
fn head(_more: isize) -> Vec<u8> {
    FORMAT.to_vec()
}

#[cfg(test)]
mod tests;
