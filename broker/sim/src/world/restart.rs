//! Process exit and restart from the surviving disk.

use core::time::Duration;
use shard_testkit::shard_id;
use shard_topics::RouteVersions;
use std::sync::Arc;

use store_memory::Disk;
use store_model::{Family, StoreState};

use super::World;
use crate::context::SimContext;
use crate::defect::Defect;
use crate::driver::Driver;
use crate::plan::End;
use crate::property::check_entries;
use crate::rings::Rings;
use crate::storage::Storage;
use crate::violation::{Checked, Violation, ensure};

/// Steps allowed for the store to finish its remaining work.
const DRAIN_STEPS_MAX: usize = 10_000;

/// Maximum number of shards.
const SHARDS_MAX: usize = 4;

impl World {
    /// How the process is to end before step `number`, if it is.
    pub(super) fn end_due(&mut self, number: usize) -> Option<End> {
        let context = &mut self.context;
        let ends = &mut context.plan.store.as_mut()?.ends;
        let due = ends.first().filter(|(step, _)| *step <= number).copied();
        if let Some((_, end)) = due {
            ends.remove(0);
            return Some(end);
        }
        // An operator eventually notices the failed disk.
        let has_failed = context.storage.as_ref()?.state() == StoreState::Failed;
        (has_failed && context.rng.chance(3)).then_some(End::Killed)
    }

    /// Restarts the broker process.
    pub(super) fn restart(&mut self, end: End) -> Checked {
        let storage = self.context.storage.as_ref();
        let has_failed = storage.is_some_and(|storage| storage.state() == StoreState::Failed);
        let end = match end {
            End::Stopped if has_failed => End::Killed,
            End::Killed | End::PowerLost | End::Stopped => end,
        };
        if end == End::Stopped {
            self.stop()?;
        }
        let Some(disk) = self.end(end)? else {
            return Ok(());
        };
        let longest = self.context.rng.pick(&[1, 100, 20_000]);
        let context = &mut self.context;
        context.now = context.now + context.rng.delay(Duration::from_millis(longest));
        self.start(disk)
    }

    /// Ends the process and returns the surviving disk.
    fn end(&mut self, end: End) -> Result<Option<Disk>, Violation> {
        self.past = self.counters()?;
        check_entries(&self.context.history, &self.context)?;
        self.drivers.clear();
        let context = &mut self.context;
        context.log(format_args!("the process ends: {end:?}"));
        let now = context.now;
        context.links.end_of_process(now, &mut context.rng);
        context.monitors.end_of_process();
        context.history.end_process(now, end != End::Stopped);
        let ended = match end {
            End::Killed => &mut context.stats.killed,
            End::PowerLost => &mut context.stats.power_lost,
            End::Stopped => &mut context.stats.stopped,
        };
        *ended += 1;
        let storage = context.storage.take();
        Ok(storage.map(|storage| {
            context.stats.disk_full += storage.full();
            storage.end(end)
        }))
    }

    /// Starts a process from `disk`.
    pub(super) fn start(&mut self, disk: Disk) -> Checked {
        let context = &mut self.context;
        context.is_stopping = false;
        context.is_quiescent = false;
        if context.history.process() > 0 {
            let is_clock_new = context.rng.chance(500);
            context.process = context.process.next(context.now, is_clock_new);
            let before = context.plan.shards;
            let other = 1 + context.rng.below(SHARDS_MAX);
            context.plan.shards = context.rng.pick(&[before, before, other]);
            context.stats.shards_changed += u64::from(before != context.plan.shards);
        }
        let shards = context.plan.shards;
        context.rings = Rings::new(shards, context.plan.ring_entries, context.plan.ring_delay);
        let (clock, seed) = (context.system_clock(), context.plan.seed);
        if let Some(store) = &mut context.plan.store {
            store.reseed(context.rng.number());
            let storage = Storage::open(disk, store.clone(), shards, clock, seed)?;
            context.storage = Some(storage);
        }
        if let Some(scenario) = context.plan.tenancy {
            scenario.configure(&context.history.acl, &mut context.plan.settings);
        }
        let process = context.process;
        context.log(format_args!("{process:?} begins with {shards} shards"));
        self.drivers = drivers(context);
        Driver::restore(&mut self.drivers, context);
        Ok(())
    }

    /// Checks that ended sessions have left no records.
    pub(super) fn check_disk_leaks(&mut self) -> Checked {
        let Some(storage) = &mut self.context.storage else {
            return Ok(());
        };
        for _ in 0..DRAIN_STEPS_MAX {
            if !storage.step() {
                break;
            }
        }
        // A deduplication record may remain if its message was in flight when the session ended.
        let families = [
            Family::Sessions,
            Family::Queue,
            Family::Bodies,
            Family::Holders,
            Family::Flight,
            Family::Delayed,
            Family::Dropped,
            Family::Quarantine,
        ];
        for family in families {
            let left: Vec<_> = storage.image().prefixed(family, &[]).take(3).collect();
            ensure(left.is_empty(), "leaks", || {
                format!("{family:?} on the disk still has {left:02x?}")
            })?;
        }
        Ok(())
    }
}

/// Shards without connections.
fn drivers(context: &mut SimContext) -> Vec<Driver> {
    let opened = context.storage.as_ref().map(Storage::opened);
    let shards = context.plan.shards;
    let common = Arc::new(RouteVersions::new(shards));
    let driver = |index| {
        let shard = shard_id(index);
        let is_stale = context.plan.defect == Some(Defect::RoutesStale);
        let versions = if is_stale {
            Arc::new(RouteVersions::new(shards))
        } else {
            common.clone()
        };
        Driver::new(shard, versions, opened, context)
    };
    (0..shards).map(driver).collect()
}
