//! Denials and client diagnostics as the control plane gets them.

use store_model::UnixMillis;
use wire_mqtt::ReasonCode;

use super::cause::Cause;
use super::control::OwnedPrincipal;
use crate::access::AclRequest;

/// The action that was denied.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeniedAction {
    /// To come in.
    Connect,
    /// To keep a subscription that it had, or a will.
    Keep(AclRequest),
    /// To stay.
    Stay,
    /// To come in with a will.
    Will(AclRequest),
    /// To publish or to subscribe.
    Wish(AclRequest),
}

/// What denied it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum DenyReason {
    /// The snapshot that decides about clients, or whoever was asked instead.
    Access,
    /// Its listener takes no more connections, or none from its address. The client was not heard, and is told nothing.
    Door,
    /// What let it in holds no more.
    Expiry,
    /// It has come and gone too often.
    Flapping,
    /// There are as many as there may be, of its kind or of what it wants; or they come too fast.
    Limit,
    /// The broker, or its disk, can't keep up.
    Load,
    /// It wants to prove itself in several steps, and nobody asks it to.
    Method,
    /// It has proved to be somebody else than before.
    Name,
    /// It connects too often, or others from its address do.
    Pace,
    /// Its names or attributes can't stand where the settings put them into topics.
    Place,
    /// Tenants are isolated, and it has no valid tenant.
    Tenant,
    /// Nobody may publish there, whatever the rules say, or it is no topic.
    Topic,
}

/// A denied action of a client.
#[derive(Clone, Debug)]
pub struct Denial {
    /// Who.
    pub asker: OwnedPrincipal,
    /// What.
    pub act: DeniedAction,
    /// Why not.
    pub deny_reason: DenyReason,
    /// What it is told, if it can be told.
    pub reason: ReasonCode,
}

/// Something that happened to a client, once or several times.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Diagnostic {
    /// What kept it from the client.
    pub cause: Cause,
    /// What the client was told, if that tells more.
    pub reason: Option<ReasonCode>,
    /// The limit behind it, usually a configuration key in backticks.
    pub limit: Option<&'static str>,
    /// The topic or filter it was about; long ones are cut off.
    pub topic: Option<Box<str>>,
    /// How often.
    pub times: u64,
    /// When first.
    pub first: UnixMillis,
    /// When last.
    pub last: UnixMillis,
}
