//! Rule jobs: the messages that rules republish for one publish or event, and what waits for them.

use store_model::Operation;
use wire_message::Qos;

use super::rules::Ack;
use crate::clients::Clients;
use crate::interface::ControlRequestId;
use crate::key::ConnectionKey;
use crate::persistence::Watermarks;
use crate::rules::{Origin, RuleEffects};

/// The rule outputs of one publish or event that are still to be applied.
#[derive(Debug)]
pub(crate) struct Job {
    pub(super) effects: RuleEffects,
    /// What must be durable for all that has been done so far.
    pub(super) waits: Watermarks,
    /// The origin of the message that is queued as an internal publish.
    pub(super) current: Origin,
    /// Whether that message is the input itself.
    pub(super) is_at_input: bool,
    /// Whether one of its republished messages had a subscriber, a stream or a queue.
    pub(super) has_matched: bool,
    pub(super) requester: Requester,
}

/// The requester of a job.
#[derive(Debug)]
pub(super) enum Requester {
    /// A request of the REST API, and the index of its message.
    Api(ControlRequestId, usize),
    Client(ConnectionKey, Ack),
    Control(ControlRequestId),
    Events,
    /// A will or a delayed message, whose record these operations remove.
    Internal(Vec<Operation>),
}

impl Job {
    pub(super) fn new(effects: RuleEffects, waits: Watermarks, requester: Requester) -> Self {
        Self {
            effects,
            waits,
            current: None,
            is_at_input: false,
            has_matched: false,
            requester,
        }
    }

    /// The job of a delayed message that a rule published.
    pub(super) fn delayed(origin: Origin) -> Self {
        let requester = Requester::Internal(Vec::new());
        Self {
            current: origin,
            ..Self::new(RuleEffects::default(), Watermarks::NONE, requester)
        }
    }

    /// The job of a message from the REST API.
    pub(super) fn api(id: ControlRequestId, index: usize) -> Self {
        let requester = Requester::Api(id, index);
        Self {
            is_at_input: true,
            ..Self::new(RuleEffects::default(), Watermarks::NONE, requester)
        }
    }

    /// Whether its messages add to the store, and do not replace a stored will or delayed message.
    pub(crate) const fn is_new(&self) -> bool {
        !matches!(self.requester, Requester::Internal(_))
    }

    /// The client whose repetition of its PUBLISH would run the rules again, so that their outputs are void with it.
    /// Under relaxed durability, its PUBACK does not wait for them, so they must stay.
    pub(crate) fn repeating_publisher(&self, clients: &Clients) -> Option<ConnectionKey> {
        match self.requester {
            Requester::Client(key, ack) => {
                (ack.qos == Qos::AtLeastOnce && clients.is_strict(key)).then_some(key)
            }
            Requester::Api(..)
            | Requester::Control(_)
            | Requester::Events
            | Requester::Internal(_) => None,
        }
    }

    /// Whether a reply depends on its writes.
    pub(crate) fn is_urgent(&self) -> bool {
        match self.requester {
            Requester::Client(_, ack) => ack.qos != Qos::AtMostOnce,
            Requester::Api(..) | Requester::Control(_) => true,
            Requester::Events | Requester::Internal(_) => false,
        }
    }
}
