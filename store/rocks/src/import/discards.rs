//! Counts the queued messages that an import deletes with the sessions that it replaces.

use std::collections::BTreeMap;
use std::ops::{Bound, ControlFlow};
use std::path::Path;
use std::{fs, io};

use store_model::{Family, Number, Source};

use crate::ReadError;
use crate::data_dir::STORE;
use crate::view::View;

/// The file beside the records that holds the count until a broker starts.
const FILE: &str = "import-discards";

/// The entries of replaced sessions that the archive does not bring back under the same number.
#[derive(Default)]
pub(super) struct ReplacedQueues {
    /// The replaced sessions that have entries, by their number in the archive.
    sessions: BTreeMap<Number, Number>,
    pub(super) discarded: u64,
}

impl ReplacedQueues {
    /// Counts the queue of `existing`, which the session `archived` replaces.
    pub(super) fn replace(
        &mut self,
        view: &View<'_>,
        existing: Number,
        archived: Number,
    ) -> Result<(), ReadError> {
        view.walk(
            Family::Queue,
            &existing.0.to_be_bytes(),
            Bound::Unbounded,
            &mut |_, _| {
                self.sessions.insert(archived, existing);
                self.discarded += 1;
                ControlFlow::Continue(())
            },
        )
    }

    /// Subtracts the archive's entry with this key, if the replaced session has it too.
    pub(super) fn restore(
        &mut self,
        view: &View<'_>,
        archived: Number,
        key: &[u8],
    ) -> Result<(), ReadError> {
        if let Some(existing) = self.sessions.get(&archived) {
            let key = [&existing.0.to_be_bytes()[..], &key[size_of::<u64>()..]].concat();
            let is_kept = view.value(Family::Queue, &key)?.is_some();
            self.discarded = self.discarded.saturating_sub(is_kept.into());
        }
        Ok(())
    }
}

/// Adds to the count for the next start.
pub(super) fn record(folder: &Path, count: u64) -> io::Result<()> {
    if count == 0 {
        return Ok(());
    }
    let path = folder.join(FILE);
    fs::write(&path, count.saturating_add(read(&path)).to_string())
}

/// Returns the number of queued messages that imports have deleted since the previous call.
#[must_use]
pub fn take_import_discards(data_dir: &Path) -> u64 {
    let path = data_dir.join(STORE).join(FILE);
    let count = read(&path);
    // If the file stays, the next start reports the count again.
    _ = fs::remove_file(path);
    count
}

fn read(path: &Path) -> u64 {
    fs::read_to_string(path)
        .ok()
        .and_then(|it| it.parse().ok())
        .unwrap_or(0)
}
