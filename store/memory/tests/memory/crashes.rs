//! A crash recovers to a group boundary that includes every durable batch.

use store_memory::{Disk, FaultPlan, MemoryStore, Opened};
use store_model::{Batch, Event, Family, Sequence, StoreState, UnixMillis, WallClock};
use wire_message::{Seed, ShardId};

use crate::oracle::Oracle;
use crate::script::{Actor, TestRng};

const SHARDS: u8 = 3;

fn shards() -> impl Iterator<Item = ShardId> {
    (0..SHARDS).map(ShardId)
}

fn open(disk: Disk, plan: FaultPlan) -> (MemoryStore, Opened) {
    let clock = WallClock::new(UnixMillis(1_000));
    MemoryStore::open(disk, plan, usize::from(SHARDS), clock, Seed(5))
        .expect("the disk is readable")
}

/// A batch sequence number for each shard.
type Progress = [Sequence; SHARDS as usize];

/// One run of the process, from its start to its end.
struct Incarnation {
    store: MemoryStore,
    actors: Vec<Actor>,
    batches: Vec<Vec<Batch>>,
    /// The state at startup.
    before: Oracle,
    /// The states that the store went through, one for each group.
    states: Vec<Progress>,
    durable: Progress,
    failed: bool,
}

impl Incarnation {
    fn new(disk: Disk, plan: FaultPlan) -> Self {
        let before = Oracle::of(&disk.recovered());
        let (store, opened) = open(disk, plan);
        Self {
            store,
            actors: shards()
                .map(|shard| Actor::new(shard, opened.first))
                .collect(),
            batches: vec![Vec::new(); usize::from(SHARDS)],
            before,
            states: vec![Progress::default()],
            durable: Progress::default(),
            failed: false,
        }
    }

    fn act(&mut self, rng: &mut TestRng) {
        if rng.below(3) == 0 {
            let shard =
                ShardId(u8::try_from(rng.below(usize::from(SHARDS))).expect("the value is small"));
            let batches = &mut self.batches[shard.index()];
            let batch = self.actors[shard.index()].batch(rng);
            // Retry a rejected batch, as a shard would.
            let mut waiting = batch.clone();
            for _ in 0..10_000 {
                match self.store.submit(shard, waiting) {
                    Ok(()) => {
                        batches.push(batch);
                        break;
                    }
                    Err(back) => waiting = back,
                }
                if self.store.state() == StoreState::Failed {
                    break;
                }
                Self::step(&mut self.store, &mut self.states);
            }
        }
        Self::step(&mut self.store, &mut self.states);
        self.poll_events();
    }

    fn step(store: &mut MemoryStore, states: &mut Vec<Progress>) {
        store.step();
        let mut state = Progress::default();
        for shard in shards() {
            state[shard.index()] = store.written(shard);
        }
        if states.last() != Some(&state) {
            states.push(state);
        }
    }

    fn poll_events(&mut self) {
        for shard in shards() {
            while let Some(event) = self.store.poll(shard) {
                match event {
                    Event::Durable { through } => {
                        let known = &mut self.durable[shard.index()];
                        assert!(through > *known, "watermarks rise");
                        assert!(!self.failed || through <= self.store.written(shard));
                        *known = through;
                    }
                    Event::State(state) => self.failed |= state == StoreState::Failed,
                    Event::Answer(..) | Event::Space(_) => unreachable!("nobody asked"),
                }
            }
        }
    }

    /// The expected content after the groups up to `state`.
    fn expected(&self, state: &Progress) -> Oracle {
        let mut oracle = self.before.clone();
        for (batches, through) in self.batches.iter().zip(state) {
            let written = batches.iter().filter(|batch| batch.sequence <= *through);
            written
                .flat_map(|batch| &batch.operations)
                .for_each(|operation| oracle.apply(operation));
        }
        oracle
    }

    /// The disk after a crash, which must be in one of the allowed states.
    fn crash(self, coverage: &mut Coverage) -> Disk {
        let mut allowed = Vec::new();
        for state in &self.states {
            if self
                .durable
                .iter()
                .zip(state)
                .all(|(durable, there)| durable <= there)
            {
                allowed.push(self.expected(state));
            }
        }
        assert!(!allowed.is_empty(), "what is durable was written");
        let done = self.store.stats();
        coverage.groups += done.groups;
        coverage.gc += done.upkeep;
        coverage.full += done.full;
        coverage.failed += u64::from(self.store.state() == StoreState::Failed);
        let (durable, states) = (self.durable, self.states);
        let disk = self.store.crash();
        let found = Oracle::of(&disk.recovered());
        assert!(
            allowed.contains(&found),
            "durable {durable:?}, groups {states:?}, found {found:#?}"
        );
        coverage.lost += u64::from(allowed.last() != Some(&found));
        coverage.kept += u64::from(allowed.first() != Some(&found));
        disk
    }
}

/// Coverage counters, which show that every case was exercised.
#[derive(Debug, Default)]
struct Coverage {
    groups: u64,
    gc: u64,
    full: u64,
    failed: u64,
    /// Crashes that lost something written.
    lost: u64,
    /// Crashes that preserved writes not yet reported durable.
    kept: u64,
}

/// Crashes and restarts repeatedly, then lets garbage collection finish.
fn run(seed: u64, coverage: &mut Coverage) {
    let mut rng = TestRng(seed);
    let mut disk = Disk::new();
    for incarnation in 0..4 {
        let plan = FaultPlan::new(seed.wrapping_mul(31).wrapping_add(incarnation));
        let mut incarnation = Incarnation::new(disk, plan);
        for _ in 0..rng.below(150) {
            incarnation.act(&mut rng);
        }
        disk = incarnation.crash(coverage);
    }
    let held = Oracle::of(&disk.recovered());
    let (mut store, _) = open(disk, FaultPlan::calm(seed));
    while store.step() {}
    let image = store.close().recovered();
    assert_eq!(
        Oracle::of(&image),
        held,
        "upkeep changes nothing that counts"
    );
    let count = |family| image.prefixed(family, &[]).count();
    let needed: std::collections::BTreeSet<_> = held.entries().map(|key| key.number).collect();
    let bodies = image.prefixed(Family::Bodies, &[]).map(|(key, _)| key);
    for key in bodies {
        let number = u64::from_be_bytes(key.try_into().expect("eight bytes"));
        assert!(
            needed.contains(&store_model::Number(number)),
            "nobody holds body {number}"
        );
    }
    assert_eq!(count(Family::Bodies), count(Family::Holders));
    assert_eq!(count(Family::Queue), held.entries().count());
    assert_eq!(count(Family::Dropped) + count(Family::Quarantine), 0);
}

#[test]
fn a_crash_leaves_the_state_after_a_group_and_all_that_was_durable() {
    let mut coverage = Coverage::default();
    // With seed 1152, an ended session is purged after the startup sweep.
    for seed in (0..300).chain([1152]) {
        let run = std::panic::AssertUnwindSafe(|| run(seed, &mut coverage));
        let outcome = std::panic::catch_unwind(run);
        assert!(outcome.is_ok(), "seed {seed}");
    }
    let Coverage {
        groups,
        gc,
        full,
        failed,
        lost,
        kept,
    } = coverage;
    let all = [groups, gc, full, failed, lost, kept];
    assert!(all.iter().all(|count| *count >= 20), "{coverage:?}");
}

#[test]
fn equal_seeds_give_equal_runs() {
    let images = [1, 1].map(|seed| {
        let (mut rng, plan) = (TestRng(seed), FaultPlan::new(seed));
        let mut incarnation = Incarnation::new(Disk::new(), plan);
        for _ in 0..100 {
            incarnation.act(&mut rng);
        }
        (
            incarnation.store.stats(),
            incarnation.crash(&mut Coverage::default()).recovered(),
        )
    });
    assert_eq!(images[0], images[1]);
    assert!(images[0].0.groups > 0);
}

#[test]
fn a_clean_shutdown_keeps_everything() {
    for seed in 0..30 {
        let (mut rng, plan) = (TestRng(seed), FaultPlan::calm(seed));
        let mut incarnation = Incarnation::new(Disk::new(), plan);
        for _ in 0..100 {
            incarnation.act(&mut rng);
        }
        let all = incarnation
            .batches
            .iter()
            .map(|batches| Sequence(batches.len() as u64));
        let all: Vec<_> = all.collect();
        let expected = incarnation.expected(&all.try_into().expect("one for each shard"));
        assert_eq!(Oracle::of(&incarnation.store.close().recovered()), expected);
    }
}

#[test]
fn numbers_are_never_reused() {
    let (mut highest, mut disk) = (0, Disk::new());
    for seed in 0..20 {
        let mut rng = TestRng(seed);
        let mut incarnation = Incarnation::new(disk, FaultPlan::new(seed));
        for _ in 0..60 {
            incarnation.act(&mut rng);
        }
        disk = incarnation.crash(&mut Coverage::default());
        let stored = Oracle::of(&disk.recovered());
        highest = stored
            .entries()
            .map(|key| key.number.0)
            .fold(highest, u64::max);
        let (_, opened) = open(disk.clone(), FaultPlan::calm(0));
        assert!(opened.first.0 > highest, "{opened:?} after {highest}");
    }
    assert!(highest > 0);
}
