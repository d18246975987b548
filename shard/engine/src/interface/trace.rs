//! Packet traces and topic metrics as the control plane gets them.

use core::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use store_model::UnixMillis;
use wire_message::{TopicFilter, TopicName};
use wire_mqtt::Version;

/// What a packet trace covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TraceTarget {
    /// Everybody at this address.
    Address(IpAddr),
    /// The client with this id.
    Client(Box<str>),
    /// Nobody, but publishes to these topics are counted; see [`crate::AdminQuery::TopicCounts`].
    Counted(TopicFilter),
    /// Like [`Self::Topic`], but only packets from clients, so that fan-out does not use up the rate limit.
    Published(TopicFilter),
    /// Whoever wants something about which this rule decides: see [`crate::Access::rests_on`]. Only that is told.
    Rule(Box<str>),
    /// Whoever sends or gets what is published to one of these topics, in the broker's names. Only that is told.
    Topic(TopicFilter),
}

impl TraceTarget {
    /// Whether this is the client.
    #[must_use]
    pub fn is(&self, client: &str, address: IpAddr) -> bool {
        match self {
            Self::Address(watched) => *watched == address,
            Self::Client(watched) => **watched == *client,
            Self::Counted(_) | Self::Published(_) | Self::Rule(_) | Self::Topic(_) => false,
        }
    }

    /// Whether something was seen for this.
    #[must_use]
    pub fn wants(&self, sight: &TraceEvent) -> bool {
        if let Some(acl_trace) = &sight.acl_trace {
            return matches!(self, Self::Rule(rule) if *rule == acl_trace.rule);
        }
        match (self, &sight.topic) {
            (Self::Published(filter), Some(topic)) => {
                sight.is_from_client && filter.as_ref().matches(topic.as_ref())
            }
            (Self::Topic(filter), Some(topic)) => filter.as_ref().matches(topic.as_ref()),
            (Self::Address(_) | Self::Client(_), None) => self.is(&sight.client, sight.peer.ip()),
            (Self::Counted(_) | Self::Rule(_), _)
            | (Self::Published(_) | Self::Topic(_), None)
            | (Self::Address(_) | Self::Client(_), Some(_)) => false,
        }
    }
}

/// Packets between the broker and a traced client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceEvent {
    /// The client id; empty before its CONNECT is accepted.
    pub client: Arc<str>,
    /// The far end.
    pub peer: SocketAddr,
    /// What it speaks.
    pub version: Version,
    /// When.
    pub at: UnixMillis,
    /// Whether the client sent them.
    pub is_from_client: bool,
    /// Whole packets, one after the other.
    pub packets: Vec<u8>,
    /// The topic for which it was seen, if that is watched: then there is one packet, a PUBLISH.
    pub topic: Option<TopicName>,
    /// What the rule has decided for which it was seen, if that is watched: then there is one packet, too.
    pub acl_trace: Option<AclTrace>,
    /// How many sights were passed over since the last one, because there was too much to be seen.
    pub missed: u64,
}

/// A traced ACL rule's decision about a packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclTrace {
    /// The rule, as [`TraceTarget::Rule`] has it.
    pub rule: Box<str>,
    /// Topics and filters that it has allowed, as rules see them.
    pub allowed: Vec<Box<str>>,
    /// Those that it has denied.
    pub denied: Vec<Box<str>>,
}

/// Publishes to some topics, each by quality of service.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicCounts {
    /// From clients.
    pub received: [u64; 3],
    /// To clients.
    pub sent: [u64; 3],
}
