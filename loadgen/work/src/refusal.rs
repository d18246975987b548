//! Refusals by the broker.

use wire_mqtt::ReasonCode;

/// A refusal or disconnect by the broker. MQTT 3.x return codes are mapped to 5.0 reason codes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Refusal {
    /// The packet type.
    pub packet: RefusingPacket,
    /// The reason code.
    pub reason: ReasonCode,
}

/// The packet type of a refusal.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum RefusingPacket {
    /// A rejected connect.
    Connack,
    /// A disconnect by the broker.
    Disconnect,
    /// A rejected subscription.
    Suback,
}

impl core::fmt::Display for Refusal {
    /// For example `CONNACK refuses: not authorized (0x87)`.
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        let what = match self.packet {
            RefusingPacket::Connack => "CONNACK refuses",
            RefusingPacket::Disconnect => "the broker disconnects",
            RefusingPacket::Suback => "SUBACK refuses",
        };
        write!(f, "{what}: ")?;
        // Split the variant name into lowercase words.
        for (at, letter) in format!("{:?}", self.reason).char_indices() {
            if letter.is_uppercase() && at > 0 {
                write!(f, " ")?;
            }
            write!(f, "{}", letter.to_ascii_lowercase())?;
        }
        write!(f, " ({:#04x})", self.reason.byte())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_refusal_displays_its_reason_and_code() {
        let refusal = |packet, reason| Refusal { packet, reason }.to_string();
        assert_eq!(
            refusal(RefusingPacket::Connack, ReasonCode::NotAuthorized),
            "CONNACK refuses: not authorized (0x87)"
        );
        assert_eq!(
            refusal(RefusingPacket::Disconnect, ReasonCode::Success),
            "the broker disconnects: success (0x00)"
        );
    }
}
