//! Import of an archive into a store.

mod discards;
mod merge;
mod read;
mod replaced;
pub(crate) mod streams;

use std::io::{self, Read};
use std::path::{Path, PathBuf};

use rocksdb::FlushOptions;
use store_archive::{ArchiveError, Attachment, Header, Item};
use store_model::{Family, Finding, MetaKey, Number, Sink, Source};
use thiserror::Error;
use wire_message::ShardId;

pub use self::discards::take_import_discards;
use self::merge::Merge;
use self::read::Archive;
use crate::checkpoint::sync_folder;
use crate::data_dir::STORE;
use crate::data_dir::attachments::{RestoredState, Staging};
use crate::data_dir::unconfirmed::{SECRET, is_foreign};
use crate::limits::IMPORT_GROUP_BYTES;
use crate::open::{RECORDS, lock, salvage_log, stored_format};
use crate::reseed::{is_imported, mark_imported};
use crate::view::View;
use crate::{Database, DiskError, Group, OpenError, Opened, Options, ReadError, swap};

/// The directory in which the new database is built, next to the old one.
const WORK: &str = "records.import";

/// Where attachments are unpacked, beside the records.
const STAGING: &str = "state.import";

/// Why an import failed. Nothing has changed, except after [`ImportError::State`].
#[derive(Debug, Error)]
pub enum ImportError {
    /// The archive is invalid or incomplete.
    #[error(transparent)]
    Archive(#[from] ArchiveError),
    /// A client of the archive has a session already.
    #[error("client {client:?} already has a session")]
    Client {
        /// The client ID.
        client: Box<str>,
    },
    /// A file or folder can't be made, or the archive can't be read.
    #[error("{verb}")]
    File {
        /// The action that failed.
        verb: &'static str,
        /// The cause.
        #[source]
        error: io::Error,
    },
    /// The combined sequence numbers would overflow.
    #[error("the sequence numbers of the two stores together would overflow")]
    Numbers,
    /// The store can't be opened.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The store can't be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The store has been imported, but not all other state.
    #[error("sessions and messages are restored, but not all other state; repeat the restore")]
    State(#[source] io::Error),
    /// A topic of the archive has a retained message already.
    #[error("topic {topic:?} already has a retained message")]
    Topic {
        /// The topic.
        topic: Box<str>,
    },
    /// The result fails the consistency check.
    #[error("the store would be inconsistent: {} findings, the first in {}", count, first.family.name())]
    Unsound {
        /// The number of findings.
        count: u64,
        /// The first finding.
        #[source]
        first: Box<Finding>,
    },
    /// The store can't be written.
    #[error(transparent)]
    Write(#[from] DiskError),
}

/// The policy for conflicts with existing data.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Existing {
    /// A session of the same client, or a retained message on the same topic, is an error.
    Keep,
    /// The archive's data replaces the existing data, except that streams keep their messages.
    Replace,
}

/// What was imported.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Imported {
    /// Records of each family, in the order of [`Family::ALL`].
    pub records: [u64; Family::ALL.len()],
    /// Sessions and retained messages that were replaced.
    pub replaced: u64,
    /// Queued messages of the replaced sessions that the archive lacks.
    pub discarded: u64,
    /// Delayed messages skipped as duplicates.
    pub known: u64,
    /// What was added to every number: 0 if the store was empty.
    pub added: u64,
    /// Dedup records skipped because their QoS 2 messages were only partly stored. A store with another seed cannot
    /// interpret them.
    pub receipts_left_out: u64,
    /// Streams skipped because another stream of the same name has messages.
    pub streams_left_out: u64,
}

/// Tells whether an item of an archive is restored. A session's other records must not be taken without its first.
pub type Select<'s> = dyn FnMut(&Item<'_>) -> bool + 's;

/// The result of [`inspect`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Inspection {
    /// The content of the file, if the archive has it.
    pub file: Option<Vec<u8>>,
    /// Whether another data directory has made the archive.
    pub is_foreign: bool,
}

/// Imports an archive into the store of a stopped broker, creating the store if necessary. The import is atomic: it
/// fills a copy of the database, checks it and swaps it in.
///
/// An empty store adopts the archive's numbers and seed. Otherwise the archive's numbers are shifted above the
/// existing ones. Attachments are skipped: see [`restore`].
///
/// # Errors
///
/// [`ImportError`].
pub fn import(
    folder: &Path,
    options: Options,
    archive: &mut dyn Read,
    existing: Existing,
) -> Result<Imported, ImportError> {
    let done = import_all(folder, None, options, archive, existing, &mut |_| true);
    done.map(|(imported, _)| imported)
}

/// Like [`import`] into the store of `data_dir`, and then restores the archive's other state there. KV tables are
/// merged by key. `existing` also decides conflicts with existing files, and `entries` those with the keys of KV tables.
/// The files `withheld` are returned instead of written, and the items that `select` refuses are skipped. An archive of
/// another data directory makes this one an [unconfirmed copy](crate::is_unconfirmed).
///
/// # Errors
///
/// [`ImportError`].
pub fn restore(
    data_dir: &Path,
    options: Options,
    archive: &mut dyn Read,
    existing: Existing,
    entries: Existing,
    withheld: &[&str],
    select: &mut Select<'_>,
) -> Result<(Imported, RestoredState), ImportError> {
    import_all(
        &data_dir.join(STORE),
        Some((data_dir, entries, withheld)),
        options,
        archive,
        existing,
        select,
    )
}

fn import_all(
    folder: &Path,
    data_dir: Option<(&Path, Existing, &[&str])>,
    options: Options,
    archive: &mut dyn Read,
    existing: Existing,
    select: &mut Select<'_>,
) -> Result<(Imported, RestoredState), ImportError> {
    // Validate the header first, so that invalid input leaves no files behind.
    let (mut archive, header) = Archive::open(archive)?;
    let lock = lock(folder)?;
    let (records, work) = (folder.join(RECORDS), folder.join(WORK));
    let staged = folder.join(STAGING);
    clear(&work).and_then(|()| clear(&staged))?;
    salvage_log(folder)?;
    let is_new = stored_format(folder, &records)?.is_none();
    if !is_new {
        let (old, _) = Database::open_records(folder, records.clone(), options, header.seed, None)?;

        old.copy_records(&work).map_err(DiskError::Failed)?;
    }
    let mut staging = Staging::new(staged.clone());
    let source = (&mut archive, header, &mut staging);
    let made = fill(folder, work.clone(), options, source, existing, select).and_then(|imported| {
        // Only an empty store keeps the archive's numbers, and it takes the archive's seed with them.
        let has_archive_seed = imported.added == 0 || is_imported(&records);
        let marked = if has_archive_seed {
            mark_imported(&work)
        } else {
            Ok(())
        };
        // Before the records, so that no crash leaves an unmarked copy.
        let marked = marked.and_then(|()| data_dir.map_or(Ok(()), |it| staging.mark_copy(it.0)));
        let swapped = marked.and_then(|()| swap::swap_in(&work, &records, is_new));
        let swapped = swapped.and_then(|()| sync_folder(folder));
        let verb = "put the new records in place";
        swapped.map_err(|error| ImportError::File { verb, error })?;
        // The records are replaced by now, and the caller gets the count anyway.
        _ = discards::record(folder, imported.discarded);
        let state = data_dir.map(|(data_dir, entries, withheld)| {
            staging.apply(data_dir, existing, entries, withheld)
        });
        let state = state.transpose().map_err(ImportError::State)?;
        Ok((imported, state.unwrap_or_default()))
    });
    drop(staging);
    // The work directory holds either a failed import or the old records.
    let cleared = clear(&work).and(clear(&staged));
    drop(lock);
    let imported = made?;
    cleared?;
    Ok(imported)
}

/// Verifies an archive's integrity in bounded memory. Does not check for conflicts with any store.
///
/// Call it before an import, which reads as many bytes into memory as a damaged frame claims.
///
/// # Errors
///
/// [`ImportError::Archive`], and [`ImportError::File`] if it can't be read.
pub fn verify(archive: &mut dyn Read) -> Result<(), ImportError> {
    let (mut archive, _) = Archive::open(archive)?;
    while archive.verify_frame()? {}
    archive.finish()
}

/// Reads `file` from a [verified](verify) archive, and finds out whether the archive is of `data_dir`. `visit` gets the
/// attachments and the records of the sessions. Changes nothing.
///
/// # Errors
///
/// As [`verify`].
pub fn inspect(
    data_dir: &Path,
    archive: &mut dyn Read,
    file: &str,
    visit: &mut dyn FnMut(&Item<'_>),
) -> Result<Inspection, ImportError> {
    let (mut archive, _) = Archive::open(archive)?;
    let mut contents: [Option<Vec<u8>>; 2] = [None, None];
    loop {
        let item = archive.frame()?;
        match item {
            Item::Attachment(Attachment::File { path, chunk }) => {
                if let Some(index) = [file, SECRET].iter().position(|it| *it == path) {
                    let content = contents[index].get_or_insert_default();
                    content.extend_from_slice(chunk);
                }
            }
            Item::Attachment(Attachment::Entry { .. })
            | Item::Record {
                family: Family::Sessions,
                ..
            } => {}
            // The attachments and the sessions come first.
            Item::End | Item::Record { .. } => break,
        }
        visit(&item);
    }
    let [file, secret] = contents;
    let is_foreign = is_foreign(data_dir, secret.as_deref());
    Ok(Inspection { file, is_foreign })
}

fn clear(work: &Path) -> Result<(), ImportError> {
    let verb = "remove the folder of an import";
    swap::clear(work).map_err(|error| ImportError::File { verb, error })
}

/// Imports the archive into the database at `work` and checks the result.
fn fill(
    folder: &Path,
    work: PathBuf,
    options: Options,
    (archive, header, staging): (&mut Archive<'_>, Header, &mut Staging),
    existing: Existing,
    select: &mut Select<'_>,
) -> Result<Imported, ImportError> {
    let opened = Database::open_records(folder, work, options, header.seed, None)?;
    let (database, opened) = opened;
    let mut group = database.group();
    let mut merge = begin(&database, opened, header, existing, &mut group)?;
    let verb = "unpack the files of the archive";
    let unpacking = |error| ImportError::File { verb, error };
    loop {
        match archive.frame()? {
            Item::End => break,
            item if !select(&item) => {}
            Item::Attachment(attachment) => staging.add(attachment).map_err(unpacking)?,
            Item::Record {
                family,
                key,
                stored,
                value,
            } => merge.record((family, key, value), &stored, &mut group)?,
        }
        if group.size_bytes() >= IMPORT_GROUP_BYTES {
            database.write_unsynced(&group)?;
            group = database.group();
        }
    }
    archive.finish()?;
    staging.finish().map_err(unpacking)?;
    let mut imported = merge.finish(&database, &mut group)?;
    database.write_synced(&group)?;
    imported.streams_left_out = streams::merge_streams(&database)?;
    let check = database.check().check;
    if let Some(first) = check.findings.first() {
        let (count, first) = (check.wrong, Box::new(first.clone()));
        return Err(ImportError::Unsound { count, first });
    }
    // This spares the next start a replay of the log. If it fails, the synced log still has every record.
    let families = Family::ALL.map(|family| database.family(family));
    _ = database
        .rocks()
        .flush_cfs_opt(&families, &FlushOptions::default());
    Ok(imported)
}

/// Chooses the number offset and writes the metadata records.
fn begin<'a>(
    database: &'a Database,
    opened: Opened,
    header: Header,
    existing: Existing,
    group: &mut Group<'_>,
) -> Result<Merge<'a>, ImportError> {
    let view = View::of(database);
    let is_empty = is_empty(&view)?;
    let (added, next) = if is_empty {
        let seed = MetaKey::Seed;
        group.put(Family::Meta, seed.as_bytes(), &seed.value(header.seed.0));
        (0, header.next.max(opened.first))
    } else {
        // The offset is a multiple of the allocator's stride, so each number keeps its shard.
        let first = store_model::Numbers::new(opened.first, ShardId(0)).take();
        let next = first.0.checked_add(header.next.0);
        (first.0, next.map(Number).ok_or(ImportError::Numbers)?)
    };
    let key = MetaKey::Next;
    group.put(Family::Meta, key.as_bytes(), &key.value(next.0));
    let has_other_seed = !is_empty && opened.seed != header.seed;
    Merge::new(view, added, existing, has_other_seed)
}

fn is_empty(view: &View<'_>) -> Result<bool, ReadError> {
    // Leftovers of ended sessions must not collide with imported numbers.
    let others = [Family::Holders, Family::Dropped, Family::Log];
    for family in store_archive::FAMILIES.into_iter().chain(others) {
        if view.last_key(family, &[])?.is_some() {
            return Ok(false);
        }
    }
    Ok(true)
}
