//! Bounds on what one input may hold.

/// Options in one message. Full: the message is malformed.
pub const OPTIONS_MAX: usize = 128;

/// Links in one link-format document. Full: the document is refused.
pub const LINKS_MAX: usize = 1024;

/// Values in one `LwM2M` payload. Full: the payload is refused.
pub const RECORDS_MAX: usize = 4096;
