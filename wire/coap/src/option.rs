//! Option numbers, from RFC 7252 section 5.10, RFC 7641 and RFC 7959.

/// Uri-Host.
pub const URI_HOST: u16 = 3;
/// The entity tag of a representation.
pub const ETAG: u16 = 4;
/// Observe.
pub const OBSERVE: u16 = 6;
/// Uri-Port.
pub const URI_PORT: u16 = 7;
/// Location-Path, one segment each.
pub const LOCATION_PATH: u16 = 8;
/// Uri-Path, one segment each.
pub const URI_PATH: u16 = 11;
/// Content-Format.
pub const CONTENT_FORMAT: u16 = 12;
/// Max-Age.
pub const MAX_AGE: u16 = 14;
/// Uri-Query, one argument each.
pub const URI_QUERY: u16 = 15;
/// Accept.
pub const ACCEPT: u16 = 17;
/// Block2: the block of a response.
pub const BLOCK2: u16 = 23;
/// Block1: the block of a request.
pub const BLOCK1: u16 = 27;
/// Size2: the size of a response's body.
pub const SIZE2: u16 = 28;
/// Size1: the size of a request's body, or its limit.
pub const SIZE1: u16 = 60;

/// Whether a recipient that does not know the option must reject the message.
#[must_use]
pub const fn is_critical(number: u16) -> bool {
    number & 1 == 1
}
