//! A command, and what the API has said of it.

use wire_message::Instant;

use super::{ClientNumber, PublishId, Seq};

/// What the API says has become of a command.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum CommandState {
    Queued,
    Sent,
    Delivered,
    /// With this reply.
    Answered(PublishId),
    Expired,
    Withdrawn,
    Dropped,
    /// There is no such command.
    Unknown,
}

/// A response that states the state of a command.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Report {
    pub(crate) requested: Seq,
    pub(crate) received: Seq,
    /// The time of that.
    pub(crate) at: Instant,
    pub(crate) state: CommandState,
}

/// A message of the API for one device.
#[derive(Clone, Debug)]
pub(crate) struct Command {
    pub(crate) message: PublishId,
    pub(crate) addressee: ClientNumber,
    /// Whether the API has been asked to withdraw it.
    pub(crate) may_be_withdrawn: bool,
    pub(crate) reports: Vec<Report>,
}
