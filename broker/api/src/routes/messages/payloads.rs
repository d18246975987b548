//! Payloads in lists of messages.

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;

use crate::auth::Role;
use crate::request::{ErrorCode, Problem};
use crate::routes::context::Context;

/// Payload bytes of a page, which its last message may exceed. Full: the page ends early.
const PAGE_BYTES_MAX: usize = 16 << 20;

/// The payloads of one page.
pub(super) struct Payloads {
    is_wanted: bool,
    bytes: usize,
}

impl Payloads {
    /// Fails if they are wanted by a viewer, or on a page with an offset, which short pages would make wrong.
    pub(super) fn new(context: &Context, is_wanted: bool, offset: u32) -> Result<Self, Problem> {
        if is_wanted && context.caller.role == Role::Viewer {
            let message = "a viewer may not list payloads";
            return Err(Problem::new(ErrorCode::ApiKeyNotAllow, message));
        }
        if is_wanted && offset > 0 {
            return Err(Problem::bad_request(
                "`payload` needs `cursor` instead of `page`",
            ));
        }
        Ok(Self {
            is_wanted,
            bytes: 0,
        })
    }

    /// The payload in Base64, if payloads are wanted.
    pub(super) fn encode(&mut self, payload: &[u8]) -> Option<String> {
        self.is_wanted.then(|| {
            self.bytes += payload.len();
            STANDARD.encode(payload)
        })
    }

    pub(super) const fn is_full(&self) -> bool {
        self.bytes >= PAGE_BYTES_MAX
    }
}
