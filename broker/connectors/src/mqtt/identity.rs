//! How the bridge appears to the remote broker: exact client IDs, and the will.

use std::collections::BTreeSet;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;
use wire_message::{Qos, TopicRef, check_text};
use wire_mqtt::{Publish, Will, WillProperties};

use crate::Error;
use crate::limits::INFLIGHT_MAX;

/// The client IDs of one node.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct NodeIds {
    /// Node name.
    pub(super) node: String,
    /// Client IDs. The node opens one connection for each.
    pub(super) ids: Vec<String>,
}

/// Checks `static_clientids`. Two connections with the same ID would disconnect each other.
pub(super) fn check_ids(all: &[NodeIds]) -> Result<(), String> {
    let (mut nodes, mut seen) = (BTreeSet::new(), BTreeSet::new());
    for NodeIds { node, ids } in all {
        if !nodes.insert(node) {
            return Err(format!("the node `{node}` is listed twice"));
        }
        if ids.len() > INFLIGHT_MAX {
            return Err(format!("a node has at most {INFLIGHT_MAX} client IDs"));
        }
        for id in ids {
            check_id(id)?;
            if !seen.insert(id) {
                return Err(format!("the client ID `{id}` is listed twice"));
            }
        }
    }
    Ok(())
}

pub(super) fn check_id(id: &str) -> Result<(), &'static str> {
    let is_valid = (1..=65_535).contains(&id.len()) && check_text(id.as_bytes()).is_ok();
    is_valid
        .then_some(())
        .ok_or("a client ID is an MQTT string of 1 to 65535 bytes")
}

/// The will: what the remote broker publishes when the bridge's connection ends.
#[derive(Debug, Deserialize, Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub(super) struct WillSettings {
    /// Topic.
    topic: String,
    /// Payload.
    #[serde(default)]
    payload: String,
    /// QoS: 0, 1 or 2.
    #[serde(default)]
    qos: u8,
    /// RETAIN flag.
    #[serde(default)]
    retain: bool,
    /// A payload that the bridge publishes to the same topic each time it has connected.
    online_payload: Option<String>,
}

impl WillSettings {
    pub(super) fn will(&self) -> Result<Will<'_>, Error> {
        if u16::try_from(self.payload.len()).is_err() {
            return Err(Error::new("will.payload", "must be at most 65535 bytes"));
        }
        let qos = Qos::from_bits(self.qos);
        Ok(Will {
            topic: TopicRef::new(&self.topic).map_err(|it| Error::new("will.topic", it))?,
            payload: self.payload.as_bytes(),
            qos: qos.ok_or_else(|| Error::new("will.qos", "must be 0, 1 or 2"))?,
            retain: self.retain,
            properties: WillProperties::default(),
        })
    }

    /// The message with `online_payload`. It is repeated on each connection, so QoS 1 suffices.
    pub(super) fn online(&self) -> Option<Publish<'_>> {
        let (will, payload) = (self.will().ok()?, self.online_payload.as_ref()?);
        Some(Publish {
            qos: will.qos.min(Qos::AtLeastOnce),
            retain: will.retain,
            ..Publish::new(will.topic, payload.as_bytes())
        })
    }
}
