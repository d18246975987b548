//! A run in which all copies of all partitions are damaged, and later one store beside intact peers.

mod workload;

use core::time::Duration;

use self::workload::{Goal, Workload};
use super::context::{EXCUSES, NEVER, label};
use super::logs::check_store;
use super::world::World;
use crate::known_fault::KnownFault;
use crate::property::{check_deliveries, check_order};
use crate::violation::Checked;

/// The time within which each step of the run must be complete.
const STEP_TIME: Duration = Duration::from_secs(25);

/// The pause between two checks whether a step is complete.
const POLL_MS: u32 = 50;

/// Longer than a replica waits to apply an entry.
const APPLY_MS: u32 = 1500;

/// The number of devices that keep their sessions.
const STAYING: usize = 10;

pub(super) struct LastCopies<'a> {
    world: &'a mut World,
    clients: Workload,
}

impl<'a> LastCopies<'a> {
    pub(super) fn new(world: &'a mut World) -> Self {
        let clients = Workload::new(&mut world.context);
        Self { world, clients }
    }

    pub(super) fn run(mut self) -> Checked {
        self.wait_for(|it| it.world.check_rejoined())?;
        self.clients.set_goal(Goal::Online, 0);
        self.wait_for(|it| it.clients.check_served())?;
        self.damage_all_copies()?;
        self.damage_one_copy()?;
        for node in self.world.nodes.iter().flatten() {
            check_store(node.process.member.node, node.machine.image())?;
        }
        let context = &mut self.world.context;
        check_deliveries(&context.history, EXCUSES)?;
        let order = check_order(&context.history, EXCUSES);
        context
            .findings
            .record(KnownFault::ImportReordersQueue, order);
        self.world.balance.check(&self.world.nodes)
    }

    /// Messages are published before, during and after the import, and all that are acknowledged must arrive.
    fn damage_all_copies(&mut self) -> Checked {
        let online = self.world.context.rng.pick(&[0, 4]);
        self.clients.set_goal(Goal::Offline, online);
        self.clients.publishes = true;
        self.advance(APPLY_MS)?;
        self.wait_for(|it| it.world.check_rejoined())?;
        let context = &mut self.world.context;
        (context.has_faults, context.disturbed_until) = (true, NEVER);
        let crashes = context.rng.pick(&[0, 1, 2]);
        self.world.damage_all_copies();
        for _ in 0..crashes {
            let delay_ms = self.world.context.rng.between(500, 2500);
            self.advance(delay_ms)?;
            self.crash_any();
        }
        self.advance(2500)?;
        self.end_faults()?;
        self.advance(500)?;
        self.drain()
    }

    /// The messages and some sessions that the damaged store holds end while its node is down, and must not return.
    fn damage_one_copy(&mut self) -> Checked {
        self.clients.set_goal(Goal::Offline, 0);
        self.clients.publishes = true;
        self.advance(500)?;
        self.wait_for(|it| it.world.check_rejoined())?;
        let target = self.world.context.rng.below(self.world.hosts.len());
        self.world.context.disturbed_until = NEVER;
        self.world.damage(target, NEVER, true);
        self.drain()?;
        self.clients.set_goal(Goal::Offline, STAYING);
        self.advance(POLL_MS)?;
        self.clients.set_goal(Goal::Ended, STAYING);
        self.wait_for(|it| it.clients.check_idle(it.world.context.now))?;
        self.clients.is_drained = true;
        self.end_faults()?;
        self.advance(300)?;
        self.clients.set_goal(Goal::Online, 0);
        self.wait_for(|it| it.clients.check_served())
    }

    fn crash_any(&mut self) {
        let target = self.world.context.rng.below(self.world.hosts.len());
        let name = label(self.world.hosts[target].process.member.node);
        let restart_at = self.world.context.after(1, 2500);
        self.world
            .context
            .log(format_args!("fault Crash on n{name}"));
        self.world.crash(target, restart_at);
    }

    fn end_faults(&mut self) -> Checked {
        self.world.end_faults();
        self.world.context.disturbed_until = self.world.context.now;
        self.advance(POLL_MS)?;
        self.wait_for(|it| it.world.check_rejoined())
    }

    /// Stops the publishers, and lets all devices take their messages.
    fn drain(&mut self) -> Checked {
        self.clients.publishes = false;
        self.clients.set_goal(Goal::Online, 0);
        self.wait_for(|it| {
            it.clients.check_idle(it.world.context.now)?;
            it.world.oracle.check_delivered(&it.world.context.history)
        })
    }

    fn wait_for(&mut self, check: impl Fn(&Self) -> Checked) -> Checked {
        let deadline = self.world.context.now + STEP_TIME;
        loop {
            self.advance(POLL_MS)?;
            let result = check(self);
            if result.is_ok() || self.world.context.now >= deadline {
                return result;
            }
        }
    }

    fn advance(&mut self, milliseconds: u32) -> Checked {
        for _ in 0..milliseconds {
            self.world.step_cluster()?;
            self.clients.step(&mut self.world.cluster())?;
        }
        Ok(())
    }
}
