//! Export of a store as an archive.

use std::io::{self, Write};
use std::path::Path;

use store_archive::{ExportError, Exported};

use crate::data_dir::attachments;
use crate::view::View;
use crate::{Database, ReadError};

impl Database {
    /// Exports a snapshot in bounded memory, skipping and counting damaged records. See `store/archive` for the
    /// format.
    ///
    /// # Errors
    ///
    /// [`ExportError`]; the output is then not a valid archive.
    pub fn export(
        &self,
        to: &mut dyn Write,
    ) -> Result<Exported, ExportError<ReadError, io::Error>> {
        let exported = store_archive::export(&View::of(self), &mut |bytes| to.write_all(bytes))?;
        to.flush().map_err(ExportError::Write)?;
        Ok(exported)
    }

    /// Like [`Self::export`], with all other state of `data_dir`, in which no broker runs.
    ///
    /// # Errors
    ///
    /// [`ExportError`].
    pub fn export_with_state(
        &self,
        data_dir: &Path,
        to: &mut dyn Write,
    ) -> Result<Exported, ExportError<ReadError, io::Error>> {
        let exported = store_archive::export_with(
            &View::of(self),
            |attach| attachments::export(data_dir, attach),
            &mut |bytes| to.write_all(bytes),
        )?;
        to.flush().map_err(ExportError::Write)?;
        Ok(exported)
    }
}
