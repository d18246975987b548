//! Export of a store as an archive.

use std::hash::{BuildHasher as _, RandomState};
use std::io::{self, Write};
use std::ops::{Bound, ControlFlow};
use std::path::Path;

use store_archive::{Attachment, ExportError, Exported};
use store_model::{Family, Number, Source, Visit};

use crate::data_dir::attachments;
use crate::import_source::copy::{copy_partitions, mark_incomplete, read_map_id};
use crate::import_source::{IMPORTS, last_by_scan};
use crate::partitions::is_incomplete;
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
        let mut exported =
            store_archive::export(&View::of(self), &mut |bytes| to.write_all(bytes))?;
        to.flush().map_err(ExportError::Write)?;
        exported.damaged += self.lost_blocks();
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
        let local = Unpartitioned {
            view: View::of(self),
            has_partitions: self.has_partitions(),
        };
        let mut replicated = [0; Family::ALL.len()];
        let mut exported = store_archive::export_with(
            &local,
            |attach| {
                attachments::export(data_dir, attach)?;
                if local.has_partitions {
                    let path = &format!("{IMPORTS}/{:016x}", RandomState::new().hash_one(0));
                    let map = read_map_id(data_dir);
                    let emit = &mut |key: &[u8], value: &[u8]| {
                        attach(Attachment::Entry { path, key, value })
                    };
                    mark_incomplete(self.lost_blocks() > 0 || is_incomplete(self.path()), emit)?;
                    replicated = copy_partitions(&local.view, map.as_deref(), emit)?;
                }
                Ok(())
            },
            &mut |bytes| to.write_all(bytes),
        )?;
        to.flush().map_err(ExportError::Write)?;
        exported.damaged += self.lost_blocks();
        for (count, more) in exported.records.iter_mut().zip(replicated) {
            *count += more;
        }
        Ok(exported)
    }
}

/// A store without its partitions, which an archive holds as an [`ImportSource`](crate::ImportSource).
struct Unpartitioned<'a> {
    view: View<'a>,
    has_partitions: bool,
}

impl Source for Unpartitioned<'_> {
    type Error = ReadError;

    fn last_key(&self, family: Family, prefix: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
        if self.has_partitions {
            last_by_scan(self, family, prefix)
        } else {
            self.view.last_key(family, prefix)
        }
    }

    fn value(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, ReadError> {
        self.view.value(family, key)
    }

    fn walk(
        &self,
        family: Family,
        prefix: &[u8],
        from: Bound<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), ReadError> {
        let is_partitioned = self.has_partitions && Family::PARTITIONED.contains(&family);
        let end = Number::FIRST_REPLICATED.0.to_be_bytes();
        self.view.walk(family, prefix, from, &mut |key, value| {
            if family == Family::Log || is_partitioned && key >= end.as_slice() {
                return ControlFlow::Break(());
            }
            visit(key, value)
        })
    }
}
