//! What one connection has carried.

/// MQTT packets in one direction of a connection. Their numbers wrap around at 2³², because every connection pays for the width.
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
    /// So many PUBLISH packets, whose bytes are still to be added.
    pub(crate) const fn of_messages(messages: u32) -> Self {
        Self {
            bytes: 0,
            messages,
            others: 0,
        }
    }

    /// The same for other packets.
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

    #[inline]
    pub(crate) fn add(&mut self, bytes: u32, messages: u32, others: u32) {
        self.bytes += u64::from(bytes);
        self.messages = self.messages.wrapping_add(messages);
        self.others = self.others.wrapping_add(others);
    }
}
