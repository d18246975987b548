//! Denials and client diagnostics as the control plane gets them.

use core::net::IpAddr;

use store_model::UnixMillis;
use wire_message::ClientId;
use wire_mqtt::ReasonCode;

use super::cause::Cause;
use super::control::OwnedPrincipal;
use crate::access::AclRequest;
use crate::metrics::RefusalCause;

/// The action that was denied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeniedAction {
    /// Connecting.
    Connect,
    /// Keeping an existing subscription or will.
    Keep(AclRequest),
    /// Staying connected.
    Stay,
    /// Connecting with a will.
    Will(AclRequest),
    /// Publishing or subscribing.
    Request(AclRequest),
}

/// The reason for a denial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DenyReason {
    /// The access policy or an external backend.
    Access,
    /// The listener accepts no more connections, or none from this address. Nothing was read or
    /// sent.
    Listener,
    /// A handshake failed, or a CONNECT was refused for none of the other reasons.
    Refusal(RefusalCause),
    /// The credentials have expired.
    Expiry,
    /// The client is banned for flapping.
    Flapping,
    /// A count or rate limit is reached.
    Limit,
    /// The broker or its disk is overloaded.
    Load,
    /// The client requested enhanced authentication, which is not configured.
    Method,
    /// Re-authentication yielded a different identity.
    Name,
    /// The client ID has a session that belongs to another user.
    Owner,
    /// The connect rate of the client or its address is exceeded.
    ConnectRate,
    /// The client's ID, username or attributes are not valid for a topic placeholder.
    Placeholder,
    /// Tenants are isolated, and it has no valid tenant.
    Tenant,
    /// The topic is invalid, or reserved regardless of the ACL.
    Topic,
}

/// A denied action of a client.
#[derive(Clone, Debug)]
pub struct Denial {
    /// The client.
    pub principal: OwnedPrincipal,
    /// The denied action.
    pub action: DeniedAction,
    /// Why it was denied.
    pub deny_reason: DenyReason,
    /// The reason code, sent if the protocol allows.
    pub reason: ReasonCode,
    /// The error behind a [`DenyReason::Refusal`]; may be empty.
    pub detail: Box<str>,
}

/// The failed connection attempts with the same cause, listener, address and client ID.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RefusalView {
    /// The cause.
    pub cause: RefusalCause,
    /// The listener's name, such as `ssl:default`.
    pub listener: Box<str>,
    /// The client's address.
    pub address: IpAddr,
    /// The client ID, truncated if long; empty if it is unknown.
    pub client: Box<str>,
    /// The reason code of the latest attempt, if it got as far as CONNECT.
    pub reason: Option<ReasonCode>,
    /// The error or the limit behind the latest attempt; may be empty.
    pub detail: Box<str>,
    /// The number of attempts.
    pub times: u64,
    /// The first attempt.
    pub first: UnixMillis,
    /// The latest attempt.
    pub last: UnixMillis,
}

/// Something that happened to a client, once or several times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnostic {
    /// The cause.
    pub cause: Cause,
    /// The reason code sent to the client, if it adds information.
    pub reason: Option<ReasonCode>,
    /// The limit behind it, usually a configuration key in backticks.
    pub limit: Option<&'static str>,
    /// The client's mistake, with the rule of MQTT that it broke.
    pub violation: Option<String>,
    /// A sentence that is more exact than [`Cause::about`], and replaces it.
    pub about: Option<&'static str>,
    /// The topic or filter, truncated if long.
    pub topic: Option<Box<str>>,
    /// The number of occurrences.
    pub times: u64,
    /// The first occurrence.
    pub first: UnixMillis,
    /// The latest occurrence.
    pub last: UnixMillis,
}

/// A reason for drops that are sampled, and are not client diagnostics.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SampledDrop {
    /// The queue of internal publishes was full.
    BacklogFull,
    /// The message expired before it reached a queue.
    Expired,
    /// The subscription excludes the client's own messages.
    NoLocal,
    /// No subscription matched.
    NoSubscribers,
    /// The session is offline, and does not queue QoS 0.
    Qos0Offline,
}

impl SampledDrop {
    /// The number of variants.
    pub(crate) const COUNT: usize = 5;
}

/// One dropped message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DropSample {
    /// Why it was dropped.
    pub reason: SampledDrop,
    /// The subscriber of a delivery, or else the publisher if its session is on this shard.
    pub client: Option<ClientId>,
    /// The topic, truncated if long.
    pub topic: Box<str>,
    /// When it was dropped.
    pub at: UnixMillis,
}
