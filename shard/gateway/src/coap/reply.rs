//! Replies that need no state.

use wire_coap::{Code, Kind, Message};
use wire_mqtt::ReasonCode;

use crate::upstream::is_transient;
use crate::{Context, Counter};

/// Bytes of anti-amplification credit that are reserved for two pings.
pub(super) const PING_RESERVE: usize = 8;

/// A response, whose type, id and token the endpoint sets.
pub(crate) fn response(code: Code) -> Message {
    Message::new(Kind::Acknowledgement, code, 0)
}

/// An error response, with `cause` as its diagnostic payload if the amplification limit allows.
pub(crate) fn refusal(code: Code, cause: &str, context: &Context<'_>) -> Message {
    let mut message = response(code);
    if cause.len() + 13 + PING_RESERVE <= context.credit {
        message.payload = cause.into();
    }
    message
}

/// Answers a request from an address that is not the peer's.
pub(crate) fn refuse_unknown_peer(request: &Message, code: Code, context: &mut Context<'_>) {
    let kind = if request.kind == Kind::Confirmable {
        Kind::Acknowledgement
    } else {
        Kind::NonConfirmable
    };
    let mut message = Message::new(kind, code, request.id);
    message.token = request.token;
    context.send(&message.encode());
}

/// The request in a datagram from an address without state. A response is rejected.
pub(crate) fn first_request(datagram: &[u8], context: &mut Context<'_>) -> Option<Message> {
    let message = decode(datagram, context)?;
    if matches!(message.kind, Kind::Acknowledgement | Kind::Reset) {
        return None;
    }
    if message.code.is_response() {
        context.send(&Message::new(Kind::Reset, Code::EMPTY, message.id).encode());
        return None;
    }
    Some(message)
}

/// Answers a ping or a malformed CON with RST, and returns what else is well-formed.
pub(super) fn decode(datagram: &[u8], context: &mut Context<'_>) -> Option<Message> {
    match Message::decode(datagram) {
        Ok(message)
            if message.code.is_request()
                || message.code.is_response()
                || matches!(message.kind, Kind::Acknowledgement | Kind::Reset) =>
        {
            return Some(message);
        }
        Ok(message) if message.code == Code::EMPTY => {}
        _ => context.count(Counter::Malformed),
    }
    if let Some((Kind::Confirmable, id)) = Message::header(datagram) {
        context.send(&Message::new(Kind::Reset, Code::EMPTY, id).encode());
    }
    None
}

/// The response code for an MQTT reason code; `success` if that is no error.
#[expect(
    clippy::wildcard_enum_match_arm,
    reason = "the others blame the request"
)]
pub(crate) fn code_of(reason: ReasonCode, success: Code) -> Code {
    match reason {
        _ if !reason.is_error() => success,
        _ if is_transient(reason) => Code::SERVICE_UNAVAILABLE,
        ReasonCode::NotAuthorized | ReasonCode::BadUserNameOrPassword => Code::UNAUTHORIZED,
        ReasonCode::Banned => Code::FORBIDDEN,
        ReasonCode::PacketTooLarge => Code::REQUEST_ENTITY_TOO_LARGE,
        ReasonCode::UnspecifiedError => Code::INTERNAL_SERVER_ERROR,
        _ => Code::BAD_REQUEST,
    }
}
