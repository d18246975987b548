//! Messages, block options and the link format.

use proptest::collection::vec;
use proptest::prelude::*;
use wire_coap::link::{self, LinkError};
use wire_coap::{Block, Code, DecodeError, Kind, Message, Token, option};

#[test]
fn the_exchange_of_rfc_7252_figure_17_decodes() {
    let request = Message::decode(b"\x41\x01\x7d\x35\x20\xbbtemperature").unwrap();
    assert_eq!(
        (request.kind, request.code, request.id),
        (Kind::Confirmable, Code::GET, 0x7d35)
    );
    assert_eq!(request.path(), Some(vec!["temperature"]));
    let mut response = Message::new(Kind::Acknowledgement, Code::CONTENT, request.id);
    response.token = request.token;
    response.payload = b"22.3 C".to_vec();
    assert_eq!(response.encode(), b"\x61\x45\x7d\x35\x20\xff22.3 C");
    assert_eq!(
        (response.code.to_string().as_str(), response.code.name()),
        ("2.05", "content")
    );
}

#[test]
fn options_are_sorted_and_integers_are_shortest() {
    let mut message = Message::new(Kind::NonConfirmable, Code::POST, 1);
    message.add(option::URI_QUERY, "a=b=c");
    message.add(option::URI_QUERY, "Q");
    message.set_uint(option::OBSERVE, 7);
    message.set_uint(option::OBSERVE, 0);
    message.set_uint(option::SIZE1, 256);
    assert_eq!(
        message.encode(),
        b"\x50\x02\x00\x01\x60\x95a=b=c\x01Q\xd2\x20\x01\x00"
    );
    assert_eq!(
        (message.query("a"), message.query("Q")),
        (Some("b=c"), Some(""))
    );
    assert_eq!(
        (message.uint(option::OBSERVE), message.uint(option::SIZE1)),
        (Some(0), Some(256))
    );
}

#[test]
fn a_malformed_message_gets_an_error_that_names_the_cause() {
    let many = [&b"\x40\x01\x00\x01"[..], &[0; 129]].concat();
    let cases: [(&[u8], _); 9] = [
        (b"\x40\x01\x00", DecodeError::Truncated),
        (b"\x40\x01\x00\x01\xb5a", DecodeError::Truncated),
        (b"\x80\x01\x00\x01", DecodeError::Version),
        (b"\x49\x01\x00\x01123456789", DecodeError::TokenLength),
        (b"\x40\x01\x00\x01\xf0", DecodeError::OptionHeader),
        (b"\x40\x01\x00\x01\xe0\xff\xff", DecodeError::OptionHeader),
        (b"\x40\x01\x00\x01\xff", DecodeError::EmptyPayload),
        (b"\x41\x00\x00\x01t", DecodeError::NotEmpty),
        (&many, DecodeError::TooManyOptions),
    ];
    for (bytes, error) in cases {
        assert_eq!(Message::decode(bytes), Err(error), "{bytes:?}");
    }
}

#[test]
fn a_block_option_has_number_flag_and_size() {
    let block = Block::from_value(0x2b).unwrap();
    assert_eq!((block.offset(), block.size(), block.more), (256, 128, true));
    assert_eq!(Block::at(256, 200).value(), 0x23);
    assert_eq!(Block::from_value(7), None);
    assert_eq!(block.cut(&[0; 256]), None);
}

#[test]
fn links_keep_separators_inside_quotes() {
    let links = link::parse(br#"</lwm2m>;t="a,b;\"c";rt="oma.lwm2m";hb, </3/0>,"#).unwrap();
    assert_eq!(
        links.iter().map(|link| link.target).collect::<Vec<_>>(),
        ["/lwm2m", "/3/0"]
    );
    assert_eq!(links[0].attribute("rt"), Some("oma.lwm2m"));
    assert_eq!(
        (links[0].attribute("hb"), links[0].attribute("ct")),
        (Some(""), None)
    );
    for bad in ["/3/0", "</3", "</3>x", "</3>;a=\"b"] {
        assert_eq!(link::parse(bad.as_bytes()), Err(LinkError::Syntax));
    }
    assert_eq!(
        link::parse("</1>,".repeat(1025).as_bytes()),
        Err(LinkError::TooMany)
    );
}

proptest! {
    #[test]
    fn messages_survive_a_round_trip(
        (code, id) in (1..=255_u8, any::<u16>()),
        token in vec(any::<u8>(), 0..=8),
        options in vec((prop_oneof![0..600_u16, any::<u16>()], vec(any::<u8>(), 0..300)), 0..6),
        payload in vec(any::<u8>(), 0..20),
    ) {
        let mut message = Message::new(Kind::Confirmable, Code(code), id);
        message.token = Token::new(&token).unwrap();
        message.payload = payload;
        for (number, value) in options {
            message.add(number, value);
        }
        prop_assert_eq!(Message::decode(&message.encode()), Ok(message));
    }

    #[test]
    fn blocks_add_up_to_their_body(body in vec(any::<u8>(), 0..3000), size in 0..2000_usize) {
        let mut whole = Vec::new();
        loop {
            let (block, part) = Block::at(whole.len(), size).cut(&body).unwrap();
            prop_assert_eq!(Block::from_value(block.value()), Some(block));
            whole.extend_from_slice(part);
            if !block.more {
                break;
            }
        }
        prop_assert_eq!(whole, body);
    }
}
