//! The control plane of all processes: it authenticates, plays the ACL's backend, and distributes the ACL.

use core::time::Duration;
use std::collections::{BTreeMap, BTreeSet};

use shard_engine::{AclRequest, ControlInput, ControlOutput};
use store_memory::Rng;
use wire_message::Instant;

use super::admin::Admin;
use super::host::{Address, Host, Process};
use super::policy::decide;
use super::{Scenario, TenancyDefect};
use crate::history::{Acl, AclVersion, Right};
use crate::violation::Checked;

/// How long a shard may cache a verdict of the backend.
const CACHE_TIME: Duration = Duration::from_millis(500);

/// The longest time for an authentication or an authorization.
const REPLY_DELAY: Duration = Duration::from_millis(20);

/// The longest time for an ACL to reach a shard.
const ACL_DELAY: Duration = Duration::from_millis(150);

/// What is on its way to a shard.
enum Pending {
    Input(ControlInput),
    /// A request of the shard, which is decided when it is due.
    Request(ControlOutput),
    /// The ACL that is the latest when it is due.
    Acl,
}

pub(super) struct ControlPlane {
    scenario: Scenario,
    /// Grows with the requests of shards and of the API, which each wait for their reply.
    pending: Vec<(Instant, Address, Pending)>,
    /// The version of the ACL that each shard has started with, or has confirmed.
    confirmed: BTreeMap<Address, u32>,
    changed_at: Instant,
}

impl ControlPlane {
    pub(super) const fn new(scenario: Scenario) -> Self {
        Self {
            scenario,
            pending: Vec::new(),
            confirmed: BTreeMap::new(),
            changed_at: Instant::ZERO,
        }
    }

    /// Exchanges what is due with the shards. It must run before the ACL changes, to see the processes that have started.
    pub(super) fn step(
        &mut self,
        (admin, processes): (&Admin, &[Process]),
        rng: &mut Rng,
        host: &mut impl Host,
    ) -> Checked {
        let (now, version) = (host.recorder().now, host.recorder().history.acl.version());
        let is_running = |address: &Address| processes.iter().any(|it| it.id == address.0);
        self.confirmed.retain(|address, _| is_running(address));
        for address in processes.iter().flat_map(|it| it.addresses()) {
            self.confirmed.entry(address).or_insert(version);
        }
        for (from, output) in host.take_control() {
            if let ControlOutput::Reply { id, reply } = output {
                admin.complete(id, reply);
            } else if let ControlOutput::RulesApplied(applied) = output {
                self.confirmed.insert(from, applied);
            } else {
                let due = now + rng.delay(REPLY_DELAY);
                self.pending.push((due, from, Pending::Request(output)));
            }
        }
        for (to, mut input) in admin.take_queries() {
            if let Some(defect) = self.scenario.defect {
                defect.corrupt_query(&mut input);
            }
            self.pending.push((now, to, Pending::Input(input)));
        }
        self.pending.retain(|(_, to, _)| is_running(to));
        let due = self
            .pending
            .extract_if(.., |(due, to, _)| *due <= now && host.is_responsive(to.0));
        for (_, to, pending) in due.collect::<Vec<_>>() {
            let input = self.input(pending, &host.recorder().history.acl);
            host.control(to, input)?;
        }
        self.supersede(host);
        Ok(())
    }

    /// Replaces the ACL.
    pub(super) fn change_acl(
        &mut self,
        denied: BTreeSet<Right>,
        rng: &mut Rng,
        host: &mut impl Host,
    ) {
        let to = host.recorder();
        to.trace
            .line(to.now, format_args!("the ACL denies {denied:?}"));
        let requested = to.history.next();
        to.history.acl.versions.push(AclVersion {
            denied,
            requested,
            superseded: None,
        });
        to.history.acl.has_backend = self.scenario.has_backend;
        self.changed_at = to.now;
        // A backend does not announce its changes.
        for address in self.confirmed.keys().filter(|_| !self.scenario.has_backend) {
            let due = to.now + rng.delay(ACL_DELAY);
            self.pending.push((due, *address, Pending::Acl));
        }
    }

    /// Records which versions of the ACL are certainly out of force.
    fn supersede(&self, host: &mut impl Host) {
        let to = host.recorder();
        let oldest = if self.scenario.has_backend {
            (to.now > self.changed_at + CACHE_TIME).then(|| to.history.acl.version())
        } else {
            self.confirmed.values().min().copied()
        };
        for index in 0..oldest.map_or(0, |it| it as usize - 1) {
            if to.history.acl.versions[index].superseded.is_none() {
                to.trace
                    .line(to.now, format_args!("ACL {} is out of force", index + 1));
                to.history.acl.versions[index].superseded = Some(to.history.next());
            }
        }
    }

    fn input(&self, pending: Pending, acl: &Acl) -> ControlInput {
        let defect = self.scenario.defect;
        match pending {
            Pending::Input(input) => input,
            Pending::Acl => ControlInput::Access(self.scenario.policy(acl)),
            Pending::Request(ControlOutput::Authenticate {
                connection,
                credentials,
            }) => {
                let (username, client) = (credentials.username.as_deref(), &credentials.client);
                ControlInput::Authenticated {
                    connection,
                    verdict: Ok(TenancyDefect::grant(defect, username, client.as_str())),
                    detail: None,
                }
            }
            Pending::Request(ControlOutput::Authorize {
                connection,
                principal,
                requests,
                trigger,
            }) => {
                let denied = TenancyDefect::denied(defect, acl);
                let verdict =
                    |it: &AclRequest| decide(&denied, &principal.principal(), &it.intent());
                ControlInput::Authorized {
                    connection,
                    trigger,
                    verdicts: requests.iter().map(verdict).collect(),
                    ttl: CACHE_TIME,
                }
            }
            Pending::Request(other) => unreachable!("{other:?} is not a request"),
        }
    }
}
