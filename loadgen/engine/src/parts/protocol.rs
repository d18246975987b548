//! Messages between the coordinator and a part. Both have the same version.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;

use loadgen_plan::{Plan, RunId, Target};
use serde::{Deserialize, Serialize};

use super::Part;
use crate::execution::Execution;
use crate::message::{Command, Notice};

/// The first message of a part.
#[derive(Debug, Deserialize, Serialize)]
pub(super) struct Hello {
    pub(super) index: u16,
    /// What must be equal in all parts, by name.
    settings: BTreeMap<String, String>,
}

/// A message from the coordinator.
#[derive(Debug, Deserialize, Serialize)]
pub(super) enum Request {
    /// Exit with this error.
    Abort(String),
    /// Answer with [`Reply::Clock`]; only between runs.
    Clock,
    /// Pass this to all workers; only during a run.
    Command(Command),
    /// No further run follows.
    Exit,
    /// Begin a run, which lasts until [`Command::End`].
    Start {
        plan: Arc<Plan>,
        run: RunId,
        clock_offset_ns: i64,
    },
}

/// A message from a part.
#[derive(Debug, Deserialize, Serialize)]
pub(super) enum Reply {
    /// Its monotonic clock in nanoseconds, without an offset.
    Clock(u64),
    /// Its workers have exited, and its machine dropped this many packets during the run.
    Ended { drops: u64 },
    /// A notice of the worker with this index.
    Notice(u16, Notice),
}

impl Hello {
    pub(super) fn new(part: &Part, plan: &Plan, execution: &Execution) -> Self {
        let groups = plan
            .groups
            .iter()
            .map(|it| format!("{} {}", it.clients, it.name));
        let settings = [
            ("version", env!("CARGO_PKG_VERSION").to_owned()),
            ("a part count of", part.count.to_string()),
            ("--threads", execution.threads.to_string()),
            ("--processes", execution.processes.to_string()),
            (
                "--quic-streams",
                plan.target.transport.quic_streams.to_string(),
            ),
            ("groups of", groups.collect::<Vec<_>>().join(" and ")),
        ];
        Self {
            index: part.index,
            settings: settings
                .map(|(name, value)| (name.to_owned(), value))
                .into(),
        }
    }

    /// Describes a setting that differs from the coordinator's.
    pub(super) fn difference(&self, coordinator: &Self) -> Option<String> {
        let index = self.index;
        coordinator.settings.iter().find_map(|(name, expected)| {
            let found = self.settings.get(name).map_or("none", String::as_str);
            (found != expected)
                .then(|| format!("part {index} has {name} {found}, but part 0 has {expected}"))
        })
    }
}

/// The plan as it is sent. Each part has its own addresses and logins, so that no secret crosses
/// the network, and a coordinator cannot direct a part at another broker.
pub(super) fn without_local_settings(plan: &Plan) -> Plan {
    let mut plan = plan.clone();
    plan.target = Target::default();
    for connect in plan.groups.iter_mut().map(|it| &mut it.connect) {
        (connect.username, connect.password) = (None, None);
        connect.credentials = Vec::new();
    }
    plan
}

/// Completes a received plan from the part's `own`.
pub(super) fn with_local_settings(mut plan: Plan, own: &Plan) -> Plan {
    plan.target.clone_from(&own.target);
    for (group, own) in plan.groups.iter_mut().zip(&own.groups) {
        let (connect, own) = (&mut group.connect, &own.connect);
        connect.username.clone_from(&own.username);
        connect.password.clone_from(&own.password);
        connect.credentials.clone_from(&own.credentials);
    }
    plan
}

pub(super) fn unexpected() -> io::Error {
    io::Error::other("unexpected message")
}

#[cfg(test)]
mod tests {
    use loadgen_plan::{Credential, Options, scenario};

    use super::*;

    #[test]
    fn logins_are_not_sent_and_each_part_restores_its_own() {
        let options = Options {
            username: "secret-name".parse().ok(),
            password: Some("secret-password".to_owned()),
            ..Options::default()
        };
        let mut plan = scenario::p2p(&options, 1).expect("valid plan");
        plan.groups[0].connect.credentials.push(Credential {
            password: Some("secret-row".to_owned()),
            ..Credential::default()
        });
        let sent = without_local_settings(&plan);
        let text = serde_json::to_string(&sent).expect("plans serialize");
        assert!(!text.contains("secret-"), "{text}");
        assert_eq!(with_local_settings(sent, &plan), plan);
    }
}
