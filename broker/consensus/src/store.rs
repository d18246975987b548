//! A member's two JSON files, each replaced as a whole: the configuration is small, and the log is short.

mod log;
mod machine;
#[cfg(test)]
mod tests;

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, ErrorKind, Write as _};
use std::os::unix::fs::{DirBuilderExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use cluster_link::FeatureLevel;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

pub(crate) use self::log::LogStore;
pub(crate) use self::machine::{Record, StateMachine};
use crate::{State, Values};

/// The vote and the log.
const LOG: &str = "log.json";

/// The member's identity and its state machine.
const STATE: &str = "state.json";

/// The state of the group that the member was in before.
const FORMER_STATE: &str = "former-state.json";

/// Begins the last field of a file: the CRC-32C of all bytes before it. Versions up to 0.5.0 write none, and ignore it.
const CHECKSUM_FIELD: &str = r#","crc32c":"#;

#[derive(Deserialize, Serialize)]
struct Stored<T> {
    /// The feature level that the content needs, so that a version without it refuses the file.
    format: u32,
    /// The Raft ID that the content belongs to.
    id: u64,
    content: T,
}

/// The folder with the files. Clones share their state.
#[derive(Clone, Debug)]
pub(crate) struct Folder {
    path: PathBuf,
    /// The Raft ID that may write, so that a late write of a replaced member changes nothing.
    owner: Arc<Mutex<u64>>,
}

impl Folder {
    pub(crate) fn new(path: PathBuf) -> Self {
        let owner = Arc::default();
        Self { path, owner }
    }

    /// The member that was stored last, if any.
    pub(crate) async fn open(&self) -> io::Result<Option<(LogStore, StateMachine)>> {
        self.blocking(|folder| {
            let mut owner = lock(&folder.owner);
            let Some(state) = read::<Record>(&folder.path.join(STATE))? else {
                return Ok(None);
            };
            let own = |path: PathBuf| {
                read::<log::Log>(&path).map(|log| log.filter(|log| log.id == state.id))
            };
            let log = match own(folder.path.join(LOG)) {
                Ok(Some(log)) => log,
                other => {
                    // The process may have ended in `create`, after the state was written.
                    let Ok(Some(log)) = own(staged(&folder.path, LOG)) else {
                        other?;
                        return Err(io::Error::new(ErrorKind::InvalidData, "the log is missing"));
                    };
                    commit(&folder.path, LOG)?;
                    log
                }
            };
            state
                .content
                .state
                .validate()
                .and_then(|()| log.content.validate())
                .map_err(|reason| io::Error::new(ErrorKind::InvalidData, reason))?;
            *owner = state.id;
            Ok(Some((
                LogStore::new(folder.clone(), state.id, log.content),
                StateMachine::new(folder.clone(), state.id, state.content),
            )))
        })
        .await
    }

    /// Replaces the member by a new one with an empty log. After a crash, the former member or the new one opens.
    pub(crate) async fn create(
        &self,
        id: u64,
        record: Record,
    ) -> io::Result<(LogStore, StateMachine)> {
        self.blocking(move |folder| {
            let mut owner = lock(&folder.owner);
            let path = &folder.path;
            DirBuilder::new().recursive(true).mode(0o700).create(path)?;
            if let Ok(former) = fs::read(path.join(STATE)) {
                replace(path, FORMER_STATE, &former)?;
            }
            *owner = id;
            let log = log::Log::default();
            stage(path, LOG, &encode(id, log.level(), &log)?)?;
            replace(path, STATE, &encode(id, record.state.level(), &record)?)?;
            commit(path, LOG)?;
            Ok((
                LogStore::new(folder.clone(), id, log),
                StateMachine::new(folder.clone(), id, record),
            ))
        })
        .await
    }

    /// The stored state without its log, for a member whose log is lost.
    pub(crate) async fn salvage(&self) -> Option<Record> {
        let read = self.blocking(|folder| read(&folder.path.join(STATE)));
        let record: Record = read.await.ok()??.content;
        record.state.validate().is_ok().then_some(record)
    }

    async fn write(&self, name: &'static str, id: u64, bytes: Vec<u8>) -> io::Result<()> {
        self.blocking(move |folder| {
            let owner = lock(&folder.owner);
            if *owner != id {
                return Err(io::Error::other("the member has been replaced"));
            }
            replace(&folder.path, name, &bytes)
        })
        .await
    }

    async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let folder = self.clone();
        let done = tokio::task::spawn_blocking(move || work(&folder)).await;
        done.map_err(io::Error::other)?
    }
}

/// The state in a copy of a member's `state.json`, marked as restored; `None` without a file, or without a configuration in it.
///
/// # Errors
///
/// If the file is unreadable, damaged, or of a later format.
pub fn read_backup(path: &Path) -> io::Result<Option<State>> {
    let Some(Stored { content, .. }) = read::<Record>(path)? else {
        return Ok(None);
    };
    let mut state = Arc::unwrap_or_clone(content.state);
    // An outdated map would appoint leaders with epochs that have been used.
    state.partitions = None;
    let newest = state.history().next().map(|(revision, _)| revision.at_ms);
    let changed_ms = state.restored_ms.or(newest).unwrap_or_default();
    state.set_restored(state.scope(content.group.lineage), changed_ms);
    Ok(state.since_ms.is_some().then_some(state))
}

/// Changes the values in a copy of a member's `state.json`. A file that [`read_backup`] can't read is left as it is.
///
/// # Errors
///
/// If the file can't be written.
pub fn edit_backup(folder: &Path, name: &str, edit: impl FnOnce(&mut Values)) -> io::Result<()> {
    let Ok(Some(mut stored)) = read::<Record>(&folder.join(name)) else {
        return Ok(());
    };
    let state = Arc::make_mut(&mut stored.content.state);
    edit(&mut state.values);
    let level = state.level();
    replace(folder, name, &encode(stored.id, level, &stored.content)?)
}

fn encode(id: u64, level: FeatureLevel, content: &impl Serialize) -> io::Result<Vec<u8>> {
    let format = level.0.into();
    let mut bytes = serde_json::to_vec(&Stored {
        format,
        id,
        content,
    })?;
    // The closing brace.
    bytes.pop();
    bytes.extend(trailer(&bytes).bytes());
    Ok(bytes)
}

/// What follows `body` in a file. Its length is constant.
fn trailer(body: &[u8]) -> String {
    format!(r#"{CHECKSUM_FIELD}"{:08x}"}}"#, crc32c::crc32c(body))
}

/// Reads a file, if it exists. Damage is [`ErrorKind::InvalidData`], and another format
/// [`ErrorKind::Unsupported`].
fn read<T: DeserializeOwned>(path: &Path) -> io::Result<Option<Stored<T>>> {
    let bytes = match fs::read(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        read => read?,
    };
    let (body, end) = bytes.split_at(bytes.len().saturating_sub(trailer(&[]).len()));
    if end.starts_with(CHECKSUM_FIELD.as_bytes()) && end != trailer(body).as_bytes() {
        let why = format!("the checksum of {} does not match", path.display());
        return Err(io::Error::new(ErrorKind::InvalidData, why));
    }
    let damaged = |error| io::Error::new(ErrorKind::InvalidData, error);
    let head: Stored<serde::de::IgnoredAny> = serde_json::from_slice(&bytes).map_err(damaged)?;
    if !(1..=FeatureLevel::LATEST.0.into()).contains(&head.format) {
        let why = format!("format {} is of a later version", head.format);
        return Err(io::Error::new(ErrorKind::Unsupported, why));
    }
    serde_json::from_slice(&bytes).map(Some).map_err(damaged)
}

/// Writes a file durably and atomically.
fn replace(folder: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    stage(folder, name, bytes)?;
    commit(folder, name)
}

/// Where the next content of a file is written.
fn staged(folder: &Path, name: &str) -> PathBuf {
    folder.join(format!("{name}.new"))
}

fn stage(folder: &Path, name: &str, bytes: &[u8]) -> io::Result<()> {
    let mut options = OpenOptions::new();
    options.write(true).create(true).truncate(true).mode(0o600);
    let mut file = options.open(staged(folder, name))?;
    file.write_all(bytes)?;
    file.sync_all()
}

fn commit(folder: &Path, name: &str) -> io::Result<()> {
    fs::rename(staged(folder, name), folder.join(name))?;
    File::open(folder)?.sync_all()
}

/// A poisoned lock is used as it is: no critical section here can leave its data half changed.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
