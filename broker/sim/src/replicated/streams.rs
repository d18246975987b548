//! The workload on streams and queues, which has its own scripts, topics and oracle.

mod oracle;
mod script;

use std::sync::Arc;
use std::time::Duration;

use shard_engine::{MessageKey, QueueDefinition, StreamDefinition};

use self::oracle::StreamOracle;
use self::script::{Role, Script};
use super::context::Context;
use super::node::Node;
use super::node_client::Environment;
use crate::violation::Checked;

/// No wildcard of the other clients matches them.
const TOPICS: [&str; 3] = ["$s/0", "$s/1", "$s/2"];

#[derive(Default)]
pub(super) struct Streams {
    clients: Vec<Script>,
    oracle: StreamOracle,
}

/// Four consumers of the same messages, and a stream for the dead letters of the queue.
pub(super) fn definitions() -> Arc<[StreamDefinition]> {
    let stream = |name: &str, filter: &str| StreamDefinition {
        name: name.into(),
        filter: filter.try_into().expect("the filter is valid"),
        age_max: Duration::MAX,
        bytes_max: u64::MAX,
        messages_max: u64::MAX,
        key: MessageKey::Topic,
        is_last_value: false,
        queue: None,
    };
    let queue = QueueDefinition {
        deliveries_max: 2,
        dead_letter_topic: "$dead".try_into().ok(),
        is_ordered: true,
        ..QueueDefinition::default()
    };
    Arc::new([
        stream("all", "$s/#"),
        stream("dead", "$dead"),
        StreamDefinition {
            messages_max: oracle::SHORT_MESSAGES,
            ..stream("short", "$s/#")
        },
        StreamDefinition {
            is_last_value: true,
            ..stream("last", "$s/+")
        },
        StreamDefinition {
            queue: Some(queue),
            ..stream("jobs", "$s/+")
        },
    ])
}

impl Streams {
    pub(super) fn new(context: &mut Context) -> Self {
        if !context.has_streams {
            return Self::default();
        }
        let roles = [
            (Role::Publisher, false),
            (Role::Publisher, true),
            (Role::Reader("all"), true),
            (Role::Reader("all"), false),
            (Role::Reader("short"), true),
            (Role::Reader("last"), true),
            (Role::Reader("dead"), true),
            (Role::Worker, true),
            (Role::Worker, false),
        ];
        let clients = roles
            .into_iter()
            .enumerate()
            .map(|(number, (role, is_stored))| Script::new(number, role, is_stored, context));
        Self {
            clients: clients.collect(),
            oracle: StreamOracle::default(),
        }
    }

    pub(super) fn step(&mut self, environment: &mut Environment<'_>) -> Checked {
        self.clients
            .iter_mut()
            .try_for_each(|it| it.step(&mut self.oracle, environment))
    }

    /// Checks the state that must be reached after the faults.
    pub(super) fn check_complete(&self, nodes: &[Option<Node>]) -> Checked {
        self.clients
            .iter()
            .try_for_each(|it| it.check_complete(&self.oracle))?;
        self.oracle.check_queue()?;
        nodes
            .iter()
            .flatten()
            .try_for_each(|it| oracle::check_retention(it.machine.image()))
    }
}
