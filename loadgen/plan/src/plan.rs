//! The plan of a run.

use core::net::{Ipv4Addr, SocketAddr};
use core::num::NonZeroU32;
use core::time::Duration;

use serde::{Deserialize, Serialize};

use crate::{Group, Identity, Partition, RunId, SourceRange, TemplateContext, Transport};

/// The client groups and stages of a run.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub struct Plan {
    /// What the run is called in reports.
    pub name: String,
    /// The kind of scenario.
    pub scenario: String,
    /// The client groups.
    pub groups: Vec<Group>,
    /// The stages, in order.
    pub stages: Vec<Stage>,
    /// Faults to tolerate.
    pub allow: Allow,
    /// Random seed.
    pub seed: u64,
    /// The brokers under test and how to reach them.
    pub target: Target,
}

/// The brokers under test and how to reach them.
#[derive(Clone, Debug, Default, PartialEq, Deserialize, Serialize)]
pub struct Target {
    /// Broker addresses; clients are assigned round-robin.
    pub brokers: Vec<SocketAddr>,
    /// Host name of each broker, for TLS and HTTP. Defaults to its address.
    pub names: Vec<String>,
    /// The transport used for all brokers.
    pub transport: Transport,
    /// Source addresses, used round-robin.
    pub sources: Option<SourceRange>,
    /// No MQTT handshake: the other side is a relay that only moves bytes.
    pub raw: bool,
    /// Set if the run spans machines, so that each of them uses all its addresses.
    pub partition: Option<Partition>,
}

impl Target {
    /// Index of the broker for client `number`.
    ///
    /// # Panics
    ///
    /// If there are no brokers, which validation rules out.
    #[must_use]
    pub fn broker_of(&self, number: u32) -> usize {
        self.turn_of(number) as usize % self.brokers.len()
    }

    /// Source address for client `number`, if configured. It advances after each round over the
    /// brokers, so that every address pair is used.
    #[must_use]
    pub fn source_of(&self, number: u32) -> Option<Ipv4Addr> {
        let brokers = u32::try_from(self.brokers.len()).unwrap_or(u32::MAX);
        let turn = self.turn_of(number) / brokers.max(1);
        self.sources.map(|range| range.address(turn))
    }

    fn turn_of(&self, number: u32) -> u32 {
        self.partition.map_or(number, |it| it.compact(number))
    }
}

/// Faults to tolerate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
#[expect(missing_docs, reason = "each field is named for what it allows")]
#[expect(clippy::struct_excessive_bools, reason = "all combinations exist")]
pub struct Allow {
    pub loss: bool,
    pub duplicates: bool,
    pub reordering: bool,
    pub disconnects: bool,
    pub refusals: bool,
}

/// A part of a run.
#[derive(Clone, Debug, PartialEq, Deserialize, Serialize)]
pub struct Stage {
    /// Its name in reports.
    pub name: String,
    /// What happens at its beginning, in order.
    pub actions: Vec<Action>,
    /// When it ends.
    pub until: Until,
    /// Whether the stage counts towards the results.
    pub measured: bool,
}

/// What a group does from the beginning of a stage on.
#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize)]
pub struct Action {
    /// The group index.
    pub group: u16,
    /// What it does.
    pub verb: Verb,
}

/// What the clients of a group do.
#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Serialize)]
pub enum Verb {
    /// Connect the clients that are offline.
    Connect {
        /// Connections per second for a group; `None` connects all clients at once.
        rate_per_s: Option<f64>,
        /// Connects wait while this many clients of a worker are connecting, subscribing or closing.
        window: Option<NonZeroU32>,
        /// Whether to subscribe after connecting.
        subscribe: bool,
    },
    /// Repeatedly connect, and disconnect on CONNACK.
    Cycle,
    /// Start or continue publishing.
    Publish,
    /// Start churn.
    Churn,
    /// Stop publishing, cycling and churn. Operations in progress continue.
    Stop,
    /// Clear retained messages by publishing an empty one to each topic used.
    Clear,
    /// Send DISCONNECT and close.
    Disconnect {
        /// Whether to expire the sessions immediately; MQTT 5.0 only.
        forget: bool,
    },
    /// Close without DISCONNECT.
    Drop,
}

/// When a stage ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Deserialize, Serialize)]
pub enum Until {
    /// After this time.
    Elapsed(Duration),
    /// When all connects, subscribes and publishes are complete, regardless of deliveries.
    Sent {
        /// The timeout.
        at_most: Duration,
    },
    /// Like `Sent`, but also waits for all expected deliveries.
    Settled {
        /// The timeout.
        at_most: Duration,
    },
}

impl Until {
    /// How long the stage lasts at most.
    #[must_use]
    pub const fn at_most(self) -> Duration {
        match self {
            Self::Elapsed(time)
            | Self::Sent { at_most: time }
            | Self::Settled { at_most: time } => time,
        }
    }
}

impl Plan {
    /// Total number of clients.
    #[must_use]
    pub fn clients(&self) -> u32 {
        self.groups.iter().map(|group| group.clients).sum()
    }

    /// Number of streams, one per publisher.
    #[must_use]
    pub fn streams(&self) -> u32 {
        let publishers = self.groups.iter().filter(|group| group.publish.is_some());
        publishers.map(|group| group.clients).sum()
    }

    /// The stream (publisher number) of a group's first client, for groups that publish.
    #[must_use]
    pub fn first_stream(&self, group: u16) -> u32 {
        let before = self.groups.iter().take(group.into());
        let publishers = before.filter(|group| group.publish.is_some());
        publishers.map(|group| group.clients).sum()
    }

    /// The group of client `number`, and the client's index in it.
    #[must_use]
    pub fn find_client(&self, number: u32) -> Option<(u16, u32)> {
        let mut groups = (0..).zip(&self.groups);
        groups.find_map(|(at, group)| {
            let index = number.checked_sub(group.first)?;
            (index < group.clients).then_some((at, index))
        })
    }

    /// The certificate of the client with `index` in `group`; `None` unless it has one of its own,
    /// from its credentials or from a pattern.
    #[must_use]
    pub fn own_identity(&self, group: &Group, index: u32, run: RunId) -> Option<Identity> {
        let row = group.connect.credentials.get(index as usize);
        row.and_then(|row| row.identity.clone()).or_else(|| {
            let identity = self.target.transport.tls.as_ref()?.identity.as_ref()?;
            let variables = TemplateContext {
                index,
                number: group.first + index,
                run,
                seed: self.seed,
                sequence: 0,
            };
            identity.is_pattern().then(|| identity.expand(&variables))
        })
    }

    /// Whether `group` is subscribed before stage `at`, and stays connected until that stage's
    /// messages have been delivered.
    #[must_use]
    pub fn stays_until_settled(&self, group: u16, at: usize) -> bool {
        let changes = |stage: &Stage| {
            let actions = stage.actions.iter().filter(|action| action.group == group);
            let changes = actions.filter_map(|action| match action.verb {
                Verb::Connect { subscribe, .. } => Some(subscribe),
                Verb::Cycle | Verb::Disconnect { .. } | Verb::Drop => Some(false),
                Verb::Churn | Verb::Clear | Verb::Publish | Verb::Stop => None,
            });
            changes.collect::<Vec<_>>()
        };
        let (before, after) = self.stages.split_at(at);
        let is_subscribed = before.iter().flat_map(changes).last() == Some(true);
        let settles = |stage: &Stage| matches!(stage.until, Until::Settled { .. });
        let last = after.iter().position(settles);
        is_subscribed
            && last.is_some_and(|last| after[..=last].iter().flat_map(changes).all(|stays| stays))
    }

    /// The tenant of client `number`; empty if it has none.
    #[must_use]
    pub fn tenant_of(&self, number: u32, run: RunId) -> String {
        self.find_client(number).map_or_default(|(group, index)| {
            self.groups[usize::from(group)].tenant_of(&TemplateContext {
                index,
                number,
                run,
                seed: self.seed,
                sequence: 0,
            })
        })
    }

    /// The group that publishes `stream`, and the publisher's index in it.
    #[must_use]
    pub fn find_stream(&self, stream: u32) -> Option<(u16, u32)> {
        let mut index = stream;
        for (at, group) in (0..).zip(&self.groups) {
            if group.publish.is_some() {
                if index < group.clients {
                    return Some((at, index));
                }
                index -= group.clients;
            }
        }
        None
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::{Options, scenario};

    #[test]
    fn clients_use_every_pair_of_addresses() {
        let mut target = Target {
            brokers: ["127.0.0.1:1883", "127.0.0.2:1883"]
                .map(|address| address.parse().expect("an address"))
                .to_vec(),
            sources: "127.0.1.1-127.0.1.2".parse().ok(),
            ..Target::default()
        };
        let pairs = (0..4).map(|number| (target.broker_of(number), target.source_of(number)));
        assert_eq!(pairs.collect::<BTreeSet<_>>().len(), 4);

        target.partition = Some(Partition {
            parts: 4,
            workers_per_part: 1,
        });
        let pairs =
            [1, 5, 9, 13].map(|number| (target.broker_of(number), target.source_of(number)));
        assert_eq!(BTreeSet::from(pairs).len(), 4);
    }

    #[test]
    fn clients_stay_from_their_connection_to_the_last_stage_that_settles() {
        let options = Options::default();
        let plan = scenario::p2p(&options, 1).expect("valid plan");
        let names = plan.stages.iter().map(|stage| stage.name.as_str());
        let stays = names
            .enumerate()
            .filter(|(at, _)| plan.stays_until_settled(0, *at));
        let stays = stays.map(|(_, name)| name).collect::<Vec<_>>();
        assert_eq!(stays, ["connect publishers", "warm-up", "measure", "drain"]);
    }
}
