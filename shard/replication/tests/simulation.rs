//! Runs the real map, controller and replicas on simulated disks and links, with seeded faults.
//!
//! `SIM_SEEDS=5000..6000` runs other seeds.

mod disk;
mod faults;
mod node;
mod oracle;
mod random;
mod world;

use core::ops::Range;

use self::world::World;

#[expect(clippy::disallowed_methods, reason = "the caller chooses the seeds")]
fn seeds() -> Range<u64> {
    let text = std::env::var("SIM_SEEDS").unwrap_or_else(|_| "0..100".into());
    let (first, end) = text.split_once("..").expect("SIM_SEEDS is a range");
    first.parse().expect("a seed is a number")..end.parse().expect("a seed is a number")
}

#[test]
fn committed_entries_survive_all_faults_and_service_returns() {
    for seed in seeds() {
        println!("seed {seed}");
        let mut world = World::new(seed);
        for _ in 0..40 {
            faults::inject(&mut world);
            let ticks = world.random.below(80);
            world.run(ticks, true);
        }
        faults::heal(&mut world);
        world.assert_recovery(3);
        // One more machine is lost for good.
        let victim = world.random.index(world.nodes.len());
        world.nodes[victim].crash(&mut world.random);
        world.assert_recovery(2);
    }
}
