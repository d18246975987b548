//! The restore that a running broker leaves to its restart, as a hard link to the archive.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use shard_runtime::error_chain;
use store_rocks::{ImportError, OpenError};
use tracing::{error, info};

use super::checkpoints::sync;
use super::preview::{RestorePreview, RestoreRequest};
use super::restore::{RestoreError, RestoreTarget, Restored};
use crate::files::write_private;

/// The names of the link in the data directory. Only versions up to 0.7.0 write the second.
const LINKS: [&str; 2] = ["import.skein", "import-replace.skein"];

/// The [`RestoreRequest`] as JSON. Backups leave out hidden files.
const REQUEST: &str = ".import.json";

/// Exists from before a restore changes anything until it is finished.
const BEGUN: &str = ".import-begun";

/// Has the next start restore `archive`, also if that is deleted meanwhile.
pub(super) fn schedule(data_dir: &Path, archive: &Path, request: RestoreRequest) -> io::Result<()> {
    clear(data_dir)?;
    write_request(data_dir, request)?;
    fs::hard_link(archive, data_dir.join(LINKS[0]))?;
    sync(data_dir)
}

/// Restores the scheduled archive, if there is one and it is not refused. Call this before the store is opened; it can be slow.
///
/// # Errors
///
/// If the restore is still scheduled. The broker must not start then, because the next start would discard what it acknowledges.
pub fn restore_scheduled_archive(
    data_dir: &Path,
    target: impl FnOnce() -> Result<RestoreTarget, String>,
) -> Result<Option<(RestorePreview, Restored)>, String> {
    let mut links = LINKS.into_iter().map(|it| data_dir.join(it));
    let Some(link) = links.find(|it| it.exists()) else {
        return Ok(None);
    };
    let unfinished = |error: &dyn core::error::Error| {
        format!(
            "the restore is not finished: {}; start again to repeat it, or delete {} to start with what is restored so far",
            error_chain(error),
            link.display()
        )
    };
    info!(code = "archive_begun", "Restoring an archive");
    let begun = data_dir.join(BEGUN);
    let is_repeated = begun.exists();
    let done = match restore(&target()?, &link) {
        Ok((preview, restored)) => {
            let records: u64 = restored.imported.records.iter().sum();
            let (replaced, state) = (restored.imported.replaced, &restored.state.restored);
            info!(
                code = "archive_read",
                records,
                replaced,
                ?state,
                "Archive restored"
            );
            Some((preview, restored))
        }
        Err(
            error @ (RestoreError::Io(_)
            | RestoreError::Import(
                ImportError::Open(OpenError::InUse { .. }) | ImportError::State(_),
            )),
        ) => return Err(unfinished(&error)),
        // An earlier attempt may have replaced the records, but not yet the authentication.
        Err(error) if is_repeated => return Err(unfinished(&error)),
        // The store has this error both before and after it replaces the records.
        Err(error @ RestoreError::Import(ImportError::File { .. })) if begun.exists() => {
            return Err(unfinished(&error));
        }
        Err(error) => {
            let reason = error_chain(&error);
            error!(
                code = "archive_refused",
                reason, "Could not restore an archive; stored data is unchanged"
            );
            None
        }
    };
    clear(data_dir).map_err(|error| unfinished(&error))?;
    Ok(done)
}

fn restore(
    target: &RestoreTarget,
    link: &Path,
) -> Result<(RestorePreview, Restored), RestoreError> {
    let (archive, data_dir) = (File::open(link)?, &target.data_dir);
    let mut request = read_request(data_dir);
    // The running broker has counted its sessions before it accepted the request.
    let preview = target.preview_stopped(&archive, request, false)?;
    // A repeated restore would derive another reason from the half-restored directory.
    request.reason = Some(preview.reason);
    write_request(data_dir, request)?;
    write_private(&data_dir.join(BEGUN), &[])?;
    let restored = target.restore(&archive, &preview)?;
    Ok((preview, restored))
}

fn write_request(data_dir: &Path, request: RestoreRequest) -> io::Result<()> {
    write_private(&data_dir.join(REQUEST), &serde_json::to_vec(&request)?)
}

fn read_request(data_dir: &Path) -> RestoreRequest {
    let text = fs::read(data_dir.join(REQUEST)).unwrap_or_default();
    serde_json::from_slice(&text).unwrap_or_default()
}

fn clear(data_dir: &Path) -> io::Result<()> {
    for name in LINKS.into_iter().chain([REQUEST, BEGUN]) {
        if let Err(error) = fs::remove_file(data_dir.join(name))
            && error.kind() != io::ErrorKind::NotFound
        {
            return Err(error);
        }
    }
    sync(data_dir)
}

#[cfg(test)]
mod tests {
    use scripts_golden::Samples;

    use super::*;
    use crate::backup::RestoreReason;

    #[test]
    fn a_request_is_read_from_its_samples() {
        let mut samples = Samples::open(env!("CARGO_MANIFEST_DIR"), "pending_restore");
        let request = |reason, include_access| RestoreRequest {
            reason,
            include_access,
        };
        let current = request(Some(RestoreReason::LostDisk), true);
        let written = samples.pin_text("reason", &serde_json::to_string(&current).unwrap());
        let mut released = |name| samples.text(name, || unreachable!("a release has written it"));
        for (text, expected) in [
            (written, current),
            (released("include_access"), request(None, true)),
            (released("0.6.0"), request(None, false)),
        ] {
            let data_dir = tempfile::tempdir().unwrap();
            fs::write(data_dir.path().join(REQUEST), text).unwrap();
            assert_eq!(read_request(data_dir.path()), expected);
        }
    }
}
