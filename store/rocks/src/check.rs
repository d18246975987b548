//! Offline consistency check of a store directory.

use std::path::Path;
use std::sync::atomic::Ordering;

use store_model::Check;

use crate::open::RECORDS;
use crate::view::View;
use crate::{Database, LogDamage, OpenError, Options, wal};

/// What a check of a folder found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checked {
    /// Record counts and findings.
    pub check: Check,
    /// Number of damaged SST blocks. Their intact records count as intact, but a store that reads one is rebuilt.
    pub damaged_blocks: u64,
    /// Damaged and missing files, a sentence for each. The records are then incomplete, or not counted at all.
    pub damaged_files: Vec<String>,
}

impl Checked {
    /// Whether nothing is wrong.
    #[must_use]
    pub const fn is_sound(&self) -> bool {
        self.check.is_sound() && self.damaged_blocks == 0 && self.damaged_files.is_empty()
    }
}

/// Reads and checks every record in a stopped broker's store. Writes nothing.
///
/// # Errors
///
/// [`OpenError`] if there is no store or it is in use; damage is a finding.
pub fn check(folder: &Path, options: Options) -> Result<Checked, OpenError> {
    let database = Database::open_to_read(folder, options);
    let mut checked = match database {
        Ok(ref database) => database.check(),
        Err(OpenError::Damaged { ref reason, .. }) => Checked {
            check: Check::default(),
            damaged_blocks: 0,
            damaged_files: vec![format!("the store can't be opened: {reason}")],
        },
        Err(error) => return Err(error),
    };
    let damage = check_log(folder)?.map(|damage| damage.to_string());
    checked.damaged_files.extend(damage);
    Ok(checked)
}

/// Looks for damage in a stopped broker's write-ahead log. A torn tail does not count.
///
/// # Errors
///
/// [`OpenError::Folder`] if a log can't be read.
pub fn check_log(folder: &Path) -> Result<Option<LogDamage>, OpenError> {
    wal::scan(&folder.join(RECORDS)).map_err(|error| OpenError::Folder {
        folder: folder.into(),
        error,
    })
}

impl Database {
    /// Checks a snapshot of the database. See [`store_model::check`].
    #[must_use]
    pub fn check(&self) -> Checked {
        let check = store_model::check(&View::of(self));
        Checked {
            check,
            damaged_blocks: self.damaged_blocks.load(Ordering::Relaxed),
            damaged_files: Vec::new(),
        }
    }
}
