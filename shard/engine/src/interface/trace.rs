//! Packet traces and topic metrics as the control plane gets them.

use core::net::{IpAddr, SocketAddr};
use std::sync::Arc;

use store_model::UnixMillis;
use wire_message::{TopicFilter, TopicName};
use wire_mqtt::Version;

use super::OwnedPrincipal;
use crate::access::AclRequest;

/// What a packet trace covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum TraceTarget {
    /// All clients at this IP address.
    Address(IpAddr),
    /// The client with this id.
    Client(Box<str>),
    /// Counts publishes to these topics without tracing them; see
    /// [`crate::AdminQuery::TopicCounts`].
    Counted(TopicFilter),
    /// Like [`Self::Topic`], but only packets from clients, so that fan-out does not use up the rate limit.
    Published(TopicFilter),
    /// Every publish from a client, as the ACL sees it and without its packet.
    Publishers,
    /// Only the packets that this ACL rule decides: see [`crate::Access::is_decided_by`].
    Rule(Box<str>),
    /// Only PUBLISH packets, in either direction, whose topic with its mount point matches.
    Topic(TopicFilter),
}

impl TraceTarget {
    /// Whether the target selects this client.
    #[must_use]
    pub fn is(&self, client: &str, address: IpAddr) -> bool {
        match self {
            Self::Address(traced) => *traced == address,
            Self::Client(traced) => **traced == *client,
            Self::Counted(_)
            | Self::Published(_)
            | Self::Publishers
            | Self::Rule(_)
            | Self::Topic(_) => false,
        }
    }

    /// Whether the event belongs to this target.
    #[must_use]
    pub fn wants(&self, event: &TraceEvent) -> bool {
        if let Some(acl_trace) = &event.acl_trace {
            return matches!(self, Self::Rule(rule) if *rule == acl_trace.rule);
        }
        if event.publish.is_some() {
            return *self == Self::Publishers;
        }
        match (self, &event.topic) {
            (Self::Published(filter), Some(topic)) => {
                event.is_from_client && filter.as_ref().matches(topic.as_ref())
            }
            (Self::Topic(filter), Some(topic)) => filter.as_ref().matches(topic.as_ref()),
            (Self::Address(_) | Self::Client(_), None) => self.is(&event.client, event.peer.ip()),
            (Self::Counted(_) | Self::Publishers | Self::Rule(_), _)
            | (Self::Published(_) | Self::Topic(_), None)
            | (Self::Address(_) | Self::Client(_), Some(_)) => false,
        }
    }
}

/// Packets between the broker and a traced client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TraceEvent {
    /// The client ID, as its CONNECT claims it until that is accepted. Empty if it is unknown.
    pub client: Arc<str>,
    /// The peer address.
    pub peer: SocketAddr,
    /// The protocol version.
    pub version: Version,
    /// The capture time.
    pub at: UnixMillis,
    /// Whether the client sent them.
    pub is_from_client: bool,
    /// Complete packets, concatenated.
    pub packets: Vec<u8>,
    /// The matched topic in a topic trace. `packets` is then a single PUBLISH.
    pub topic: Option<TopicName>,
    /// The rule's decision in an ACL trace. `packets` is then a single packet.
    pub acl_trace: Option<AclTrace>,
    /// The publish in a trace of publishers. `packets` is then empty.
    pub publish: Option<Box<TracedPublish>>,
    /// The number of events dropped by the rate limit since the previous one.
    pub missed: u64,
}

/// What the ACL needs to decide about a publish.
#[derive(Clone, Debug)]
pub struct TracedPublish {
    /// The publisher.
    pub principal: OwnedPrincipal,
    /// Its request, after topic rewrite.
    pub request: AclRequest,
}

/// Grants can't be compared, so the client ID stands for the identity.
impl PartialEq for TracedPublish {
    fn eq(&self, other: &Self) -> bool {
        self.principal.client == other.principal.client && self.request == other.request
    }
}

impl Eq for TracedPublish {}

/// A traced ACL rule's decision about a packet.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclTrace {
    /// The rule, as [`TraceTarget::Rule`] has it.
    pub rule: Box<str>,
    /// Topics and filters that it has allowed, as rules see them.
    pub allowed: Vec<Box<str>>,
    /// Topics and filters that it has denied.
    pub denied: Vec<Box<str>>,
}

/// The publish counts of a topic filter, indexed by QoS.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct TopicCounts {
    /// From clients.
    pub received: [u64; 3],
    /// To clients.
    pub sent: [u64; 3],
}
