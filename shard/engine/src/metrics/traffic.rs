//! Per-connection traffic counters.

/// The traffic in one direction of a connection. Packet counts wrap at 2³², which saves memory per
/// connection.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Traffic {
    /// Bytes of all packets.
    pub bytes: u64,
    /// PUBLISH packets.
    pub messages: u32,
    /// All other packets.
    pub others: u32,
}

impl Traffic {
    /// A count of PUBLISH packets, without their bytes.
    pub(crate) const fn of_messages(messages: u32) -> Self {
        Self {
            bytes: 0,
            messages,
            others: 0,
        }
    }

    /// A count of other packets, without their bytes.
    pub(crate) const fn of_others(others: u32) -> Self {
        Self {
            bytes: 0,
            messages: 0,
            others,
        }
    }

    /// Packets of all types.
    #[must_use]
    pub fn packets(self) -> u64 {
        u64::from(self.messages) + u64::from(self.others)
    }

    pub(crate) fn add(&mut self, bytes: u32, messages: u32, others: u32) {
        self.bytes += u64::from(bytes);
        self.messages = self.messages.wrapping_add(messages);
        self.others = self.others.wrapping_add(others);
    }
}
