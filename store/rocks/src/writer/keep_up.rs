//! What the store does of its own accord, when its thread has nothing to write for others.

use std::sync::Arc;
use std::time::Instant;

use store_model::StoreState;
use tracing::{error, warn};

use super::Writer;
use crate::limits::UPKEEP_REST;
use crate::view::View;
use crate::{Disk, WriteSync};

impl<D: Disk> Writer<D> {
    /// Does a piece of the store's own work if some is due; false if not.
    pub(super) fn keep_up(&mut self, is_idle: bool) -> bool {
        for reader in &mut self.line.readers {
            self.upkeep
                .found_damaged(std::iter::from_fn(|| reader.damaged()));
        }
        let begun = Instant::now();
        let rests = self.upkeep_from.is_some_and(|from| begun < from);
        let is_idle = is_idle && self.sweeps.may_begin(begun);
        let is_due = self.upkeep.is_due(&self.records, is_idle);
        if rests || !is_due || self.line.state != StoreState::Healthy {
            return false;
        }
        for (family, key) in self.upkeep.damaged() {
            let (family, key) = (family.name(), hex(key));
            warn!(
                code = "record_damaged",
                family, key, "Damaged record quarantined"
            );
        }
        let damaged = self.upkeep.damaged().len() as u64;
        let (was_sweeping, unswept) = (self.upkeep.is_sweeping(), self.records.unswept());
        let database = Arc::clone(&self.database);
        let mut group = database.group();
        let view = View::of(&database);
        if let Err(error) = self.upkeep.write(&view, &mut self.records, &mut group) {
            error!(code = "store_work_rests", %error, "Background storage maintenance is paused");
            self.upkeep_from = Some(Instant::now() + UPKEEP_REST);
            return false;
        }
        let is_sweeping = self.upkeep.is_sweeping();
        if was_sweeping || is_sweeping || self.records.unswept() < unswept {
            self.sweeps.went_on(begun, Instant::now(), is_sweeping);
        }
        if !group.is_empty() && self.line.write(&group, WriteSync::Later) {
            let mut stats = self.line.stats();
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
