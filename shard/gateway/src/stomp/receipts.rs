//! RECEIPT and ERROR frames, in the order of the frames that they answer.

use std::collections::VecDeque;

use wire_message::Qos;
use wire_mqtt::{ConnackProperties, PacketId, ReasonCode};
use wire_stomp::{Command, Frame, Version};

use super::send_error;
use crate::Context;
use crate::upstream::is_transient;

/// Frames whose answer is outstanding, unless the broker allows fewer. Full: the client is not read.
const OUTSTANDING_MAX: u16 = 256;

#[derive(Debug)]
struct Entry {
    receipt: Option<Box<str>>,
    /// The packet whose acknowledgement it waits for.
    awaits: Option<PacketId>,
    error: Option<String>,
    /// It is part of a transaction, whose COMMIT follows and is answered in its place.
    is_in_transaction: bool,
}

/// Answers that cannot be sent yet.
#[derive(Debug, Default)]
pub(super) struct Receipts {
    entries: VecDeque<Entry>,
    /// 0 until CONNACK.
    window: u16,
    last_id: u16,
    /// The broker takes no QoS 1.
    pub(super) is_qos_0_only: bool,
    /// The frames that are added belong to a COMMIT that wants a receipt.
    pub(super) is_committing: bool,
    /// The first error of those frames, until that COMMIT is answered.
    commit_error: Option<Box<str>>,
}

impl Receipts {
    /// Applies the Receive Maximum and the Maximum QoS of a CONNACK.
    pub(super) fn limit(&mut self, connack: &ConnackProperties<'_>) {
        let allowed = connack.receive_maximum.map_or(u16::MAX, Into::into);
        self.window = OUTSTANDING_MAX.min(allowed);
        self.is_qos_0_only = connack.maximum_qos == Some(Qos::AtMostOnce);
    }

    pub(super) fn is_full(&self) -> bool {
        self.entries.len() >= self.window.into()
    }

    /// Adds the receipt, if one is wanted, of a frame that is done.
    pub(super) fn push(&mut self, receipt: Option<&str>) {
        if receipt.is_some() {
            self.add(receipt, None, None);
        }
    }

    /// Adds the ERROR for a frame.
    pub(super) fn refuse(&mut self, receipt: Option<&str>, message: String) {
        self.add(receipt, None, Some(message));
    }

    /// Adds a frame that is done when the packet with the returned identifier is acknowledged.
    pub(super) fn await_packet(&mut self, receipt: Option<&str>) -> PacketId {
        self.last_id = self.last_id % u16::MAX + 1;
        let id = PacketId::new(self.last_id).expect("one was added");
        self.add(receipt, Some(id), None);
        id
    }

    /// Records the broker's acknowledgement of the packet that a frame waits for.
    pub(super) fn answer(&mut self, id: PacketId, reason: ReasonCode) {
        if let Some(entry) = self.entries.iter_mut().find(|it| it.awaits == Some(id)) {
            entry.awaits = None;
            let advice = if is_transient(reason) {
                ", try again"
            } else {
                ""
            };
            entry.error = reason
                .is_error()
                .then(|| format!("Refused: {reason:?}{advice}"));
        }
    }

    /// Sends the answers that are due. Returns whether none is left.
    pub(super) fn flush(&mut self, version: Version, context: &mut Context<'_>) -> bool {
        while self.window > 0
            && let Some(entry) = self.entries.pop_front_if(|it| it.awaits.is_none())
        {
            let error = self.commit_error.take().or(entry.error.map(Into::into));
            match (error, entry.receipt.as_deref()) {
                (error, _) if entry.is_in_transaction => self.commit_error = error,
                (Some(message), receipt) => send_error(&message, receipt, version, context),
                (None, Some(receipt)) => context.send_with(|out| {
                    Frame::write(
                        Command::Receipt,
                        [("receipt-id", receipt)],
                        b"",
                        version,
                        out,
                    );
                }),
                (None, None) => {}
            }
        }
        if self.entries.is_empty() {
            self.entries = VecDeque::new();
        }
        self.entries.is_empty()
    }

    fn add(&mut self, receipt: Option<&str>, awaits: Option<PacketId>, error: Option<String>) {
        let receipt = receipt.map(Into::into);
        self.entries.push_back(Entry {
            receipt,
            awaits,
            error,
            is_in_transaction: self.is_committing,
        });
    }
}
