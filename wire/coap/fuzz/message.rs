//! Any bytes as one datagram.

use wire_coap::{Block, Message, option};

/// What decodes encodes to the same bytes, and no accessor panics.
pub fn message(bytes: &[u8]) {
    let Ok(message) = Message::decode(bytes) else {
        return;
    };
    assert_eq!(message.encode(), bytes);
    assert_eq!(Message::header(bytes), Some((message.kind, message.id)));
    assert!(message.path().unwrap_or_default().len() + message.queries().count() < bytes.len());
    if let Some(value) = message.uint(option::BLOCK1)
        && let Some(block) = Block::from_value(value)
    {
        assert_eq!(block.value(), value);
        assert!(
            block
                .cut(bytes)
                .is_none_or(|(_, part)| part.len() <= block.size())
        );
    }
}
