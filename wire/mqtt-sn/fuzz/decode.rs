//! Any bytes as one datagram.

use wire_mqtt_sn::Packet;

/// What decodes encodes again, no longer than before, and decodes to an equal packet.
pub fn decode(bytes: &[u8]) {
    let Ok(packet) = Packet::decode(bytes) else {
        return;
    };
    let mut again = Vec::new();
    packet.encode(&mut again).expect("a decoded packet fits");
    assert!(again.len() <= bytes.len());
    assert_eq!(Packet::decode(&again), Ok(packet));
}
