//! What can be said, for diagnosis only, about a first packet that is not a valid CONNECT.

/// Names the protocol that `bytes` seem to begin.
pub(crate) fn guess_protocol(bytes: &[u8]) -> &'static str {
    match bytes {
        [0x16, 1 | 3, ..] => "it begins a TLS handshake",
        [b'G', b'E', b'T', ..] => "it sends an HTTP or WebSocket request",
        [b'P', b'R', b'O', b'X', b'Y', ..] | [b'\r', b'\n', b'\r', b'\n', 0, ..] => {
            "it sends a PROXY header"
        }
        _ => "its first packet is not CONNECT",
    }
}

/// The client ID of a CONNECT, if the lengths that lead to it are intact.
pub(crate) fn claimed_client_id(mut packet: &[u8]) -> Option<&str> {
    let rest = &mut packet;
    rest.split_off_first()?;
    variable_integer(rest)?;
    field(rest).filter(|name| name.starts_with(b"MQ"))?;
    // The level, the flags and the keep-alive. The top bit of the level marks a bridge.
    if rest.split_off(..4)?[0] & 0x7F == 5 {
        let properties = variable_integer(rest)?;
        rest.split_off(..properties)?;
    }
    str::from_utf8(field(rest)?).ok()
}

fn variable_integer(rest: &mut &[u8]) -> Option<usize> {
    let last = rest.iter().take(4).position(|byte| *byte < 0x80)?;
    let digits = rest.split_off(..=last)?.iter().rev();
    Some(digits.fold(0, |value, byte| value << 7 | usize::from(byte & 0x7F)))
}

fn field<'a>(rest: &mut &'a [u8]) -> Option<&'a [u8]> {
    let length = u16::from_be_bytes(rest.split_off(..2)?.try_into().ok()?);
    rest.split_off(..usize::from(length))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_client_id_is_found_only_if_it_is_whole() {
        let v5 = b"\x10\x80\x01\0\x04MQTT\x05\x01\0\0\x02\xff\xff\0\x02id".as_slice();
        for packet in [v5, b"\x10\x7f\0\x06MQIsdp\x03\x01\0\0\0\x02id"] {
            assert_eq!(claimed_client_id(packet), Some("id"));
            assert!((0..packet.len()).all(|end| claimed_client_id(&packet[..end]).is_none()));
        }
    }
}
