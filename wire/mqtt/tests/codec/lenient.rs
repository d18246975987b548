//! What lenient decoding accepts, and what it still refuses.

use proptest::prelude::*;
use wire_mqtt::{Frame, Packet, Side, Version, clear_packet_id, frame_lenient, has_zero_packet_id};

use super::{ALL, from_client, packet};

fn lenient(packet: &[u8]) -> Option<Packet<'_>> {
    Packet::decode_lenient(packet, Version::V311, Side::Server).ok()
}

#[test]
fn a_tolerated_packet_means_its_well_formed_equivalent() {
    let pairs: [(&[u8], &[u8]); 6] = [
        (b"\x38\x03\0\x01t", b"\x30\x03\0\x01t"),
        (b"\x32\x05\0\x01t\0\0", b"\x32\x05\0\x01t\x80\0"),
        (b"\x60\x02\0\0", b"\x62\x02\x80\0"),
        (b"\x80\x06\0\x01\0\x01t\xc1", b"\x82\x06\0\x01\0\x01t\x01"),
        (b"\xaa\x05\0\0\0\x01t", b"\xa2\x05\x80\0\0\x01t"),
        (b"\xc2\0", b"\xc0\0"),
    ];
    for (malformed, equivalent) in pairs {
        let size = u32::try_from(malformed.len()).unwrap();
        assert_eq!(frame_lenient(malformed, 99), Ok(Frame::Whole { size }));
        assert!(from_client(malformed, Version::V311).is_some());
        let expected = Packet::decode(equivalent, Version::V311, Side::Server).unwrap();
        assert_eq!(lenient(malformed), Some(expected));
        assert_eq!(has_zero_packet_id(malformed), equivalent.contains(&0x80));
    }
}

#[test]
fn a_line_break_hides_no_other_fault() {
    let accepts = |last: &[u8]| lenient(&packet(0x30, &[b"\0\x02\n", last])).is_some();
    assert!(accepts(b"a"));
    assert!(!accepts(b"\0") && !accepts(b"#") && !accepts(b"\xff"));
}

#[test]
fn a_packet_id_is_cleared_after_a_length_of_any_size() {
    let mut suback = *b"\x90\x81\x01\x80\x01\x02";
    clear_packet_id(&mut suback);
    assert_eq!(&suback, b"\x90\x81\x01\0\0\x02");
}

proptest! {
    #[test]
    fn a_well_formed_packet_is_decoded_alike(
        first in prop::sample::select(vec![0x30_u8, 0x32, 0x40, 0x62, 0x82, 0xa2, 0xe0]),
        fields in prop::collection::vec(prop::sample::select(vec![&b"\0"[..], b"\0\x01", b"\0\x01t"]), 0..5),
    ) {
        let packet = packet(first, &fields);
        for version in ALL {
            let again = Packet::decode_lenient(&packet, version, Side::Server);
            if let Ok(strict) = Packet::decode(&packet, version, Side::Server) {
                prop_assert_eq!(again, Ok(strict));
            }
        }
    }
}
