//! Whether the store in a folder is sound.

use std::path::Path;
use std::sync::atomic::Ordering;

use store_model::Check;

use crate::open::RECORDS;
use crate::view::View;
use crate::{Database, LogDamage, OpenError, Options, wal};

/// What a check of a folder found.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Checked {
    /// Records, and what is wrong with them and among them.
    pub check: Check,
    /// How often a table's block was damaged when it was read. Records in it that are whole count
    /// as such; but the database, when it comes to merge the table, writes no more.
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

/// Reads everything in the store of a broker that does not run, and writes nothing.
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

/// Looks for damage in the write-ahead log of the store of a broker that does not run. A torn tail is none.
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
    /// Reads everything, as it is now. See [`store_model::check`].
    #[must_use]
    pub fn check(&self) -> Checked {
        let before = self.damaged_blocks.load(Ordering::Relaxed);
        let check = store_model::check(&View::of(self));
        let after = self.damaged_blocks.load(Ordering::Relaxed);
        Checked {
            check,
            damaged_blocks: after - before,
            damaged_files: Vec::new(),
        }
    }
}
