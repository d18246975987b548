//! Receipts, which tell the API what has become of a command in a session's queue.
//!
//! A command is a message of the broker whose correlation data is its own serial number. Its receipts are published by the broker.

use wire_message::{Message, PublisherId, Serial};
use wire_mqtt::PublishProperties;

/// Why a command has left a queue.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Receipt {
    /// A persistent session's client has acknowledged it.
    Delivered,
    /// An operator has removed it.
    Withdrawn,
}

impl Receipt {
    /// The correlation data that makes the message with this serial number a command.
    #[must_use]
    pub fn correlation_data(serial: Serial) -> String {
        format!("{:016x}", serial.value())
    }

    /// The topic of that command's receipts.
    #[must_use]
    pub fn topic(serial: Serial) -> String {
        format!("$command/{}", Self::correlation_data(serial))
    }

    /// The payload of this receipt for a client's copy of the command.
    #[must_use]
    pub fn payload(self, client: &str) -> String {
        match self {
            Self::Delivered => format!("delivered {client}"),
            Self::Withdrawn => format!("withdrawn {client}"),
        }
    }

    /// The serial number of a message, if it is a command.
    pub(crate) fn command_of(message: &Message) -> Option<Serial> {
        let data = PublishProperties::from_forwarded(message.properties()).correlation_data?;
        let serial = message.provenance().serial()?;
        let is_command = message.publisher() == PublisherId::BROKER
            && data == Self::correlation_data(serial).as_bytes();
        is_command.then_some(serial)
    }
}
