//! The restore that waits for the next start.
//!
//! It is a hard link to its archive. Before the node acknowledges anything that an unconfirmed restore could discard, the link is
//! renamed, so that no start finds it, not even one after a crash.

use core::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex};
use std::{fs, io};

use serde::{Deserialize, Serialize};
use shard_runtime::StoreHandle;
use tracing::{error, warn};

use super::checkpoints::sync;
use crate::files::write_private;
use crate::sync::locked;

/// The file in the data directory that the next start restores.
pub(super) const SCHEDULED: &str = "import.skein";

/// Like [`SCHEDULED`], for an archive whose run-time settings replace the current ones.
pub(super) const SCHEDULED_REPLACE: &str = "import-replace.skein";

/// The archive of a restore that is on hold.
const HELD: &str = "import-held.skein";

/// The [`PendingRestore`] as JSON. Backups leave out hidden files.
const DESCRIPTION: &str = ".import.json";

/// A restore that was chosen and has not run yet.
#[derive(Clone, Debug, Default, Deserialize, PartialEq, Eq, Serialize)]
#[expect(
    clippy::struct_excessive_bools,
    reason = "independent flags of a stored format"
)]
pub struct PendingRestore {
    /// The name of the archive.
    pub filename: String,
    /// Whether its run-time settings replace the current ones, instead of being merged with them.
    pub replace: bool,
    /// Whether accounts, users, ACL rules, bans and access settings return to the state of the archive.
    #[serde(default)]
    pub include_access: bool,
    /// Whether the operator has confirmed that it may discard data acknowledged after it was chosen.
    pub discard_newer: bool,
    /// Whether there is such data and no confirmation, so that a start skips the restore.
    pub on_hold: bool,
}

impl PendingRestore {
    /// The restore whose archive is at `link`.
    pub(super) fn read(data_dir: &Path, link: &str) -> Self {
        let text = fs::read(data_dir.join(DESCRIPTION)).unwrap_or_default();
        serde_json::from_slice(&text).unwrap_or_else(|_| Self {
            filename: link.to_owned(),
            replace: link == SCHEDULED_REPLACE,
            ..Self::default()
        })
    }

    pub(crate) const fn yields_to_new_data(&self) -> bool {
        !self.discard_newer && !self.on_hold
    }

    const fn link(&self) -> &'static str {
        if self.replace {
            SCHEDULED_REPLACE
        } else {
            SCHEDULED
        }
    }
}

impl fmt::Display for PendingRestore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (name, replace) = (&self.filename, if self.replace { " --replace" } else { "" });
        let access = if self.include_access {
            " --include-access"
        } else {
            ""
        };
        if self.discard_newer {
            return write!(
                f,
                "{name} will be restored at the broker's next start, even over newer data"
            );
        }
        let state = if self.on_hold {
            "will not be restored, because newer data was acknowledged after it was chosen"
        } else {
            "will be restored at the broker's next start, unless newer data is acknowledged first"
        };
        write!(
            f,
            "{name} {state}; to restore it anyway, run `skein data backup restore {name}{replace}{access} --discard-newer`"
        )
    }
}

/// The pending restore of a data directory. Changes block on disk I/O.
#[derive(Debug, Default)]
pub(crate) struct RestoreSchedule {
    data_dir: PathBuf,
    pending: Mutex<Option<PendingRestore>>,
    /// Held during a change. `pending` is not, so that its readers never wait for the disk.
    changing: Mutex<()>,
}

impl RestoreSchedule {
    /// Finds the restore that this start has skipped or failed to complete, if any.
    pub(super) fn open(data_dir: &Path) -> Self {
        let mut links = [SCHEDULED_REPLACE, SCHEDULED, HELD].into_iter();
        let pending = links.find(|it| data_dir.join(it).exists()).map(|link| {
            // A confirmation covers one start.
            PendingRestore {
                discard_newer: false,
                on_hold: link == HELD,
                ..PendingRestore::read(data_dir, link)
            }
        });
        if let Some(held) = pending.as_ref().filter(|it| it.on_hold) {
            warn_on_hold(held);
        }
        Self {
            data_dir: data_dir.to_owned(),
            pending: Mutex::new(pending),
            changing: Mutex::default(),
        }
    }

    pub(crate) fn pending(&self) -> Option<PendingRestore> {
        locked(&self.pending).clone()
    }

    /// The link to the pending archive, if it has this name. The archive itself may be deleted.
    pub(super) fn link_to(&self, name: &str) -> Option<PathBuf> {
        let pending = self.pending().filter(|it| it.filename == name)?;
        Some(self.data_dir.join(if pending.on_hold {
            HELD
        } else {
            pending.link()
        }))
    }

    /// Makes `archive` the pending restore, in place of an earlier one.
    pub(super) fn set(&self, archive: &Path, restore: PendingRestore) -> io::Result<()> {
        let _changing = locked(&self.changing);
        self.remove_files()?;
        *locked(&self.pending) = None;
        write_private(
            &self.data_dir.join(DESCRIPTION),
            &serde_json::to_vec(&restore)?,
        )?;
        fs::hard_link(archive, self.data_dir.join(restore.link()))?;
        *locked(&self.pending) = Some(restore);
        sync(&self.data_dir)
    }

    /// Cancels the pending restore, and returns whether there was one.
    pub(super) fn cancel(&self) -> io::Result<bool> {
        let _changing = locked(&self.changing);
        self.remove_files()?;
        Ok(locked(&self.pending).take().is_some())
    }

    /// Has `store` call [`Self::hold`] before it writes new data.
    pub(crate) fn watch(self: &Arc<Self>, store: Option<&StoreHandle>) {
        if let Some(store) = store.filter(|_| self.pending().is_some()) {
            let schedule = Arc::clone(self);
            store.before_client_data(Box::new(move || schedule.hold()));
        }
    }

    /// Puts an unconfirmed restore on hold.
    pub(crate) fn hold(&self) {
        let _changing = locked(&self.changing);
        let Some(mut restore) = self.pending().filter(PendingRestore::yields_to_new_data) else {
            return;
        };
        let link = self.data_dir.join(restore.link());
        // Unlike renaming, removing needs no free space.
        let moved = fs::rename(&link, self.data_dir.join(HELD)).or_else(|_| fs::remove_file(&link));
        match moved.and_then(|()| sync(&self.data_dir)) {
            Ok(()) => {
                restore.on_hold = true;
                warn_on_hold(&restore);
                *locked(&self.pending) = Some(restore);
            }
            Err(error) => {
                error!(code = "restore_not_held", %error, "Could not put a restore on hold; the next start may discard newer data");
            }
        }
    }

    fn remove_files(&self) -> io::Result<()> {
        for name in [SCHEDULED, SCHEDULED_REPLACE, HELD, DESCRIPTION] {
            if let Err(error) = fs::remove_file(self.data_dir.join(name))
                && error.kind() != io::ErrorKind::NotFound
            {
                return Err(error);
            }
        }
        sync(&self.data_dir)
    }
}

fn warn_on_hold(what: &PendingRestore) {
    warn!(code = "restore_on_hold", %what, "A restore is on hold until it is confirmed");
}

#[cfg(test)]
mod tests {
    use scripts_golden::Samples;

    use super::*;

    #[test]
    fn a_pending_restore_is_read_from_its_samples() {
        let mut samples = Samples::open(env!("CARGO_MANIFEST_DIR"), "pending_restore");
        let restore = |include_access| PendingRestore {
            filename: "a.skein".to_owned(),
            replace: true,
            include_access,
            ..PendingRestore::default()
        };
        let written = serde_json::to_string(&restore(true)).unwrap();
        let current = samples.pin_text("include_access", &written);
        let released = samples.text("0.6.0", || unreachable!("only 0.6.0 writes it"));
        for (text, include_access) in [(current, true), (released, false)] {
            let data_dir = tempfile::tempdir().unwrap();
            fs::write(data_dir.path().join(".import.json"), text).unwrap();
            fs::write(data_dir.path().join("import-replace.skein"), "").unwrap();
            let pending = RestoreSchedule::open(data_dir.path()).pending();
            assert_eq!(pending, Some(restore(include_access)));
        }
    }
}
