//! Imports sources into the store of a standalone broker.

use std::collections::BTreeMap;
use std::io;
use std::path::Path;

use store_model::{
    Due, Forward, ImportPhase, ImportRecord, Number, Numbers, Operation, SharedAppend, StreamWrite,
    UnixMillis, WallClock, Writer,
};
use tracing::warn;
use wire_message::ShardId;

use super::ImportSource;
use crate::import::streams::merge_streams;
use crate::limits::IMPORT_GROUP_BYTES;
use crate::{Database, Opened};

impl Database {
    /// Moves the sources of `data_dir` into this store, unpartitioned. Of two sessions of one client, loading keeps the
    /// one that was written last. Streams are merged.
    ///
    /// # Errors
    ///
    /// If a source can't be read, or the store can't be written.
    pub fn absorb_sources(
        &self,
        data_dir: &Path,
        opened: &mut Opened,
        now: UnixMillis,
    ) -> io::Result<()> {
        let mut sequences = BTreeMap::new();
        for folder in ImportSource::list(data_dir)? {
            let source = ImportSource::open(&folder)?;
            let mut writer = Writer::new(WallClock::default(), opened.first, 0);
            let (mut numbers, mut session, mut group) = (
                Numbers::new(opened.first, ShardId(0)),
                Number(0),
                self.group(),
            );
            for phase in [ImportPhase::Sessions, ImportPhase::Messages] {
                let damaged = source.items(phase, &mut |_, item| {
                    if phase == ImportPhase::Messages {
                        let last = sequences.entry(item.producer).or_insert(0);
                        if item.sequence <= *last {
                            return Ok(());
                        }
                        *last = item.sequence;
                    }
                    for operation in operations(item.record, &mut session, &mut numbers, now) {
                        writer.apply(&operation, &mut group);
                    }
                    if group.size_bytes() >= IMPORT_GROUP_BYTES {
                        writer.finish_group(&mut group);
                        self.write_unsynced(&group).map_err(io::Error::other)?;
                        group.clear();
                    }
                    Ok(())
                })?;
                if damaged > 0 {
                    warn!(
                        code = "import_damaged",
                        damaged, "An import has skipped damaged records"
                    );
                }
            }
            writer.finish_group(&mut group);
            self.write_synced(&group).map_err(io::Error::other)?;
            merge_streams(self).map_err(io::Error::other)?;
            opened.first = numbers.peek();
            drop(source);
            ImportSource::delete(&folder)?;
        }
        Ok(())
    }
}

/// The writes for a record. `session` is the number of the last session.
fn operations(
    record: ImportRecord,
    session: &mut Number,
    numbers: &mut Numbers,
    now: UnixMillis,
) -> Vec<Operation> {
    let number = numbers.take();
    match record {
        ImportRecord::Buffered(append) => {
            vec![Operation::Append(SharedAppend::new(*append, None).into())]
        }
        ImportRecord::Entry(_, entry) => entry.into_operations(*session, number).collect(),
        // A record names its group by a hash, which depends on the store's seed. The client of a copied will may be connected to its old cluster.
        ImportRecord::Group(..)
        | ImportRecord::Outbox(Due::Now(Forward::Group) | Due::OnNodeLoss, _)
        | ImportRecord::Spooled(_) => Vec::new(),
        ImportRecord::Outbox(due, message) => vec![Operation::Delay {
            number,
            due: due.max(Due::At(now)),
            message,
        }],
        ImportRecord::Session(imported) => {
            *session = number;
            imported.operations(number, numbers, now)
        }
        ImportRecord::Stream(.., record) => {
            vec![Operation::Stream(*session, StreamWrite::Put(record))]
        }
    }
}
