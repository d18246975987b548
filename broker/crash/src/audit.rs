//! Checks a history against MQTT and the guarantees of an acknowledgement.
//!
//! Shares no code with the broker. Each check has its own file, and `tests.rs` has a history that
//! it must reject.

mod deliveries;
mod index;
mod latency;
mod order;
mod retained;
mod sessions;
#[cfg(test)]
mod tests;

use std::fmt::Write as _;

use wire_message::Qos;

use crate::history::{ClientId, Event, History, MessageId};
use index::HistoryIndex;

pub(crate) use latency::latencies;

/// The kind of a violation.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ViolationKind {
    /// A payload or topic that no client of this round has sent.
    Corrupt,
    /// An acknowledged message did not reach a subscribed session.
    Lost,
    /// Its first delivery followed a later message of the same publisher, topic and QoS.
    Misordered { after: MessageId },
    /// No subscription of the session can have matched it when it was published.
    NotSubscribed,
    /// Deliveries on one connection went back to an earlier message more often than publisher reconnects explain.
    Repeated { times: usize },
    /// The retained value is missing, or older than the last acknowledged one.
    RetainedLost {
        topic: String,
        instead_of: MessageId,
    },
    /// The broker violated the protocol or refused a valid request.
    Protocol(String),
    /// A session that was acknowledged is not present.
    SessionLost,
    /// An expired or discarded session is present.
    SessionResurrected,
    /// A delayed message or will arrived early.
    TooEarly,
    /// A message arrived after its expiry.
    TooLate,
    /// A QoS 1 message arrived more often on one connection than it was sent.
    Qos1Duplicate { times: usize },
    /// A QoS 2 message reached one session more than once.
    Qos2Duplicate,
    /// A will was published after a normal DISCONNECT.
    Withdrawn,
    /// A subscription identifier that belongs to none of the session's matching subscriptions.
    WrongIdentifier,
    /// Delivered with another QoS than the lower of message and subscription.
    WrongQos(Qos),
}

/// A violation, with the affected client and message.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Violation {
    pub(crate) kind: ViolationKind,
    pub(crate) client: ClientId,
    pub(crate) message: Option<MessageId>,
}

/// Number of violations reported with their event history.
const DETAILED_MAX: usize = 8;

/// Returns all violations of a finished round.
pub(crate) fn audit(history: &History) -> Vec<Violation> {
    let index = HistoryIndex::of(history);
    let mut found = Vec::new();
    sessions::check(history, &mut found);
    deliveries::check(&index, &mut found);
    order::check(&index, &mut found);
    retained::check(&index, &mut found);
    found.extend(missing(history));
    let is_rollback = |(_, event): &(_, Event)| matches!(event, Event::RolledBack { .. });
    if history.events.iter().any(is_rollback) {
        found.retain(|violation| violation.kind.is_loss());
    }
    found.sort();
    found
}

/// Required deliveries that have not arrived yet.
pub(crate) fn missing(history: &History) -> Vec<Violation> {
    deliveries::missing(&HistoryIndex::of(history))
}

/// Whether a probe has received all required retained messages. If the cluster has not converged,
/// the caller may probe again.
pub(crate) fn has_seen_all(history: &History, client: ClientId) -> bool {
    retained::has_seen_all(&HistoryIndex::of(history), client)
}

/// Formats the violations with the events of their messages.
pub(crate) fn format_violations(history: &History, violations: &[Violation]) -> String {
    let mut text = format!("{} violations\n", violations.len());
    for violation in violations.iter().take(DETAILED_MAX) {
        // Writing to a String cannot fail.
        let _ = writeln!(text, "  {}", violation.describe(history));
        text.push_str(&history.describe_message(violation.message, Some(violation.client)));
    }
    if violations.len() > DETAILED_MAX {
        let _ = writeln!(text, "  and:");
    }
    for violation in violations.iter().skip(DETAILED_MAX).take(10 * DETAILED_MAX) {
        let _ = writeln!(text, "  {}", violation.describe(history));
    }
    text
}

impl ViolationKind {
    /// Whether this remains a violation after a rollback to an earlier state, which may repeat
    /// deliveries and revive sessions.
    const fn is_loss(&self) -> bool {
        match self {
            Self::Corrupt
            | Self::Lost
            | Self::RetainedLost { .. }
            | Self::Protocol(_)
            | Self::SessionLost => true,
            Self::Misordered { .. }
            | Self::NotSubscribed
            | Self::WrongIdentifier
            | Self::WrongQos(_)
            | Self::Repeated { .. }
            | Self::SessionResurrected
            | Self::TooEarly
            | Self::TooLate
            | Self::Qos1Duplicate { .. }
            | Self::Qos2Duplicate
            | Self::Withdrawn => false,
        }
    }
}

impl Violation {
    fn describe(&self, history: &History) -> String {
        let name = &history.client(self.client).name;
        let mut text = format!("{:?}: client {name}", self.kind);
        let message = self.message.and_then(|id| Some((id, history.message(id)?)));
        if let Some((id, message)) = message {
            let publisher = &history.client(message.publisher).name;
            // Writing to a String cannot fail.
            let _ = write!(
                text,
                ", message {} of {publisher} to {}, {:?}, {:?}",
                id.0, message.topic, message.qos, message.kind
            );
        }
        text
    }
}
