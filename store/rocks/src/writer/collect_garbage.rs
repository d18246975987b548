//! Runs garbage collection on the writer thread, between group commits.

use std::sync::Arc;
use std::time::Instant;

use store_model::StoreState;
use tracing::{error, warn};

use super::Writer;
use crate::limits::GC_RETRY;
use crate::view::View;
use crate::{Disk, WriteSync};

impl<D: Disk> Writer<D> {
    /// Runs one garbage collection step; false if none ran.
    pub(super) fn collect_garbage(&mut self, is_idle: bool) -> bool {
        self.gc.found_damaged(self.database.take_damaged());
        for reader in &mut self.committer.readers {
            self.gc
                .found_damaged(std::iter::from_fn(|| reader.damaged()));
        }
        let begun = Instant::now();
        let is_paused = self.gc_resume_at.is_some_and(|from| begun < from);
        let is_idle = is_idle && self.sweeps.may_begin(begun);
        let is_due = self.gc.is_due(&self.encoder, is_idle);
        if is_paused || !is_due || self.committer.state != StoreState::Healthy {
            return false;
        }
        for (family, key) in self.gc.damaged() {
            let (family, key) = (family.name(), hex(key));
            warn!(
                code = "record_damaged",
                family, key, "Damaged record quarantined"
            );
        }
        let damaged = self.gc.damaged().len() as u64;
        let (was_sweeping, unswept) = (self.gc.is_sweeping(), self.encoder.unswept());
        let database = Arc::clone(&self.database);
        let mut group = database.group();
        let view = View::of(&database);
        if let Err(error) = self.gc.write(&view, &mut self.encoder, &mut group) {
            error!(code = "store_work_rests", %error, "Background storage maintenance is paused");
            self.gc_resume_at = Some(Instant::now() + GC_RETRY);
            return false;
        }
        let is_sweeping = self.gc.is_sweeping();
        if was_sweeping || is_sweeping || self.encoder.unswept() < unswept {
            self.sweeps.record_step(begun, Instant::now(), is_sweeping);
        }
        if !group.is_empty() && self.committer.write(&group, WriteSync::Later) {
            let mut stats = self.committer.stats();
            stats.upkeep += 1;
            stats.damaged += damaged;
        }
        true
    }
}

fn hex(bytes: &[u8]) -> String {
    use std::fmt::Write;
    bytes.iter().fold(String::new(), |mut text, byte| {
        _ = write!(text, "{byte:02x}");
        text
    })
}
