//! A workload with isolated tenants, an ACL that changes, and commands. It runs on one node and on a cluster, under their faults.
//!
//! Three tenants have two devices and an application each, and the operator has a service. Their messages are live, retained,
//! delayed, wills, replies and the outputs of a rule. Besides the properties that all runs share, it checks `tenants`, `access` and
//! `commands`.
//!
//! The engines are real. Authentication, the ACL's rules and its backend, and the API's requests for commands are models. These
//! stay outside: the API's choice of an addressee, its keys and limits, the network between the APIs of nodes, and the removal of a
//! tenant.

mod admin;
mod api;
mod commander;
mod control_plane;
mod defect;
mod host;
mod policy;
mod queue;
mod roles;
mod scenario;
mod script;

use core::time::Duration;
use std::collections::BTreeSet;

use store_memory::Rng;
use wire_message::Instant;

use self::admin::Admin;
use self::commander::Commander;
use self::control_plane::ControlPlane;
pub use self::defect::TenancyDefect;
pub(crate) use self::host::{Address, Host, Process, ProcessId, Socket, is_for_workload};
use self::roles::Kind;
pub(crate) use self::scenario::Scenario;
use self::script::{Behavior, Script};
use crate::history::{History, Right, Seq, mount_of};
use crate::known_fault::{Findings, KnownFault};
use crate::property::{Excuses, TenancyOracle};
use crate::stats::TenancyStats;
use crate::violation::{Checked, Violation, ensure};

/// The shortest time of each phase after the faults. It is longer than the delay of a message.
const PHASE_TIME_MIN: Duration = Duration::from_millis(1500);

/// The time within which each of them must be complete.
const PHASE_TIME_MAX: Duration = Duration::from_secs(40);

/// The pause between two checks whether a phase is complete.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The result of one seed with tenants.
#[derive(Clone, Debug)]
pub struct TenancyRun {
    /// The first violated property, or a panic.
    pub violation: Option<Violation>,
    /// What the run covered.
    pub stats: TenancyStats,
    /// One line per event, if requested.
    pub trace: String,
    pub(crate) findings: Findings,
}

impl TenancyRun {
    /// The known faults that the run has shown.
    #[must_use]
    pub fn known_faults(&self) -> Vec<KnownFault> {
        self.findings.faults()
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    Faults,
    /// The same workload without faults, which then excuse nothing.
    Calm,
    /// The ACL allows everything but one will, and all clients take their messages.
    Draining,
    /// The API is asked about all commands, from this event on.
    Following(Seq),
    /// All devices have lost their connections.
    Wills,
    Done,
}

pub(crate) struct Workload {
    scenario: Scenario,
    rng: Rng,
    admin: Admin,
    control_plane: ControlPlane,
    commander: Commander,
    scripts: Vec<Script>,
    phase: Phase,
    phase_began: Instant,
    poll_at: Instant,
    change_acl_at: Instant,
    interruptions: u64,
    stats: TenancyStats,
}

impl Workload {
    /// A cluster has `partitions`.
    pub(crate) fn new(scenario: Scenario, partitions: Option<u16>) -> Self {
        let admin = Admin::default();
        Self {
            scenario,
            rng: Rng::new(scenario.seed ^ 0x7e4a_0000),
            control_plane: ControlPlane::new(scenario),
            commander: Commander::new(admin.clone(), partitions),
            admin,
            scripts: roles::all().map(Script::new).collect(),
            phase: Phase::Faults,
            phase_began: Instant::ZERO,
            poll_at: Instant::ZERO,
            change_acl_at: Instant::ZERO,
            interruptions: 0,
            stats: TenancyStats::default(),
        }
    }

    /// Lets the control plane, the API and every client act once.
    pub(crate) fn step(&mut self, host: &mut impl Host) -> Checked {
        let (now, processes) = (host.recorder().now, host.processes());
        if core::mem::replace(&mut self.interruptions, host.interruptions()) != self.interruptions {
            let history = host.recorder().history;
            let seq = history.next();
            history.interruptions.push(seq);
        }
        self.control_plane
            .step((&self.admin, &processes), &mut self.rng, host)?;
        let behavior = match self.phase {
            Phase::Faults | Phase::Calm => Behavior::Random,
            Phase::Draining | Phase::Following(_) => Behavior::Draining,
            Phase::Wills | Phase::Done => Behavior::DevicesGone,
        };
        for script in &mut self.scripts {
            script.step((behavior, &processes), &mut self.rng, host)?;
        }
        self.admin.update(now, processes);
        if behavior == Behavior::Random {
            self.operate_at_random(host);
        }
        self.commander.poll(&mut host.recorder())?;
        if self.phase != Phase::Faults && now >= self.poll_at {
            self.poll_at = now + POLL_INTERVAL;
            self.poll_phase(host)?;
        }
        Ok(())
    }

    /// Begins the phases that end the run.
    pub(crate) const fn end_faults(&mut self, now: Instant) {
        (self.phase, self.phase_began) = (Phase::Calm, now);
    }

    pub(crate) fn is_done(&self) -> bool {
        self.phase == Phase::Done
    }

    /// Checks all properties at the end of a run.
    pub(crate) fn check(
        &mut self,
        history: &History,
        excuses: Excuses,
        findings: &mut Findings,
    ) -> Checked {
        TenancyOracle {
            history,
            scenario: self.scenario,
            findings,
            stats: &mut self.stats,
        }
        .check(excuses)
    }

    pub(crate) fn into_run(
        self,
        outcome: Checked,
        trace: String,
        findings: Findings,
    ) -> TenancyRun {
        TenancyRun {
            violation: outcome.err(),
            stats: self.stats,
            trace,
            findings,
        }
    }

    /// Changes the ACL and uses the API, when each is due.
    fn operate_at_random(&mut self, host: &mut impl Host) {
        let (rng, now) = (&mut self.rng, host.recorder().now);
        if now >= self.change_acl_at {
            self.change_acl_at = after(now, 1500, rng);
            let rights: Vec<_> = roles::all()
                .flat_map(|it| it.rights(self.scenario.denies_members))
                .collect();
            let denied = (0..rng.below(4)).map(|_| rights[rng.below(rights.len())].clone());
            self.control_plane.change_acl(denied.collect(), rng, host);
        }
        if self.commander.is_due(now) {
            let to = &mut host.recorder();
            let devices = self
                .scripts
                .iter()
                .filter(|it| it.takes_commands(to.history));
            let devices: Vec<_> = devices.map(|it| it.role).collect();
            self.commander.act_at_random(&devices, rng, to);
        }
    }

    /// Goes on to the next phase if this one is complete.
    fn poll_phase(&mut self, host: &mut impl Host) -> Checked {
        let now = host.recorder().now;
        let (complete, waited) = (self.check_phase(host), now.since(self.phase_began));
        if complete.is_err() || waited < PHASE_TIME_MIN {
            return if waited < PHASE_TIME_MAX {
                Ok(())
            } else {
                complete
            };
        }
        self.phase_began = now;
        self.phase = match self.phase {
            Phase::Faults | Phase::Calm => {
                let devices: Vec<_> = roles::all().filter(|it| it.kind == Kind::Device).collect();
                let device = self.rng.pick(&devices);
                let will = mount_of(device.tenant) + &device.status_topic();
                let denied = BTreeSet::from([Right::Publish(device.number, will)]);
                self.control_plane.change_acl(denied, &mut self.rng, host);
                Phase::Draining
            }
            Phase::Draining => Phase::Following(host.recorder().history.next()),
            Phase::Following(_) => {
                let scripts = self.scripts.iter_mut();
                for script in scripts.filter(|it| it.role.kind == Kind::Device) {
                    script.vanish(host);
                }
                Phase::Wills
            }
            Phase::Wills | Phase::Done => Phase::Done,
        };
        let to = host.recorder();
        to.trace.line(now, format_args!("phase {:?}", self.phase));
        Ok(())
    }

    /// Says what the phase still waits for.
    fn check_phase(&mut self, host: &mut impl Host) -> Checked {
        let to = &mut host.recorder();
        if let Phase::Following(since) = self.phase {
            self.commander.follow_all(since, &mut self.rng, to)?;
        }
        if self.phase == Phase::Calm {
            return Ok(());
        }
        let history = &*to.history;
        for script in &self.scripts {
            let is_gone = self.phase == Phase::Wills && script.role.kind == Kind::Device;
            ensure(is_gone || script.is_served(history), "liveness", || {
                format!("{:?} is not served", script.role)
            })?;
        }
        ensure(history.acl.is_settled(), "liveness", || {
            "a shard does not confirm the ACL".to_owned()
        })?;
        TenancyOracle {
            history,
            scenario: self.scenario,
            findings: &mut Findings::default(),
            stats: &mut TenancyStats::default(),
        }
        .check_received()
    }
}

/// A random time within the next milliseconds.
fn after(now: Instant, within_ms: u32, rng: &mut Rng) -> Instant {
    now + Duration::from_millis(rng.between(0, within_ms).into())
}
