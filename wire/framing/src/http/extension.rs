//! Negotiation of `permessage-deflate`.

use super::headers::Headers;

/// The smallest and largest window of the format, as powers of two.
const WINDOW_BITS: std::ops::RangeInclusive<u8> = 8..=15;

/// Negotiated compression parameters. Context takeover is always disabled on both sides.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct DeflateParameters {
    /// The `server_max_window_bits` that the client requested.
    window_bits: Option<u8>,
}

impl DeflateParameters {
    /// The first of the client's offers that can be accepted.
    ///
    /// # Specification
    ///
    /// RFC 7692 section 7.1.
    pub(crate) fn find(headers: Headers<'_>) -> Option<Self> {
        headers.list("Sec-WebSocket-Extensions").find_map(accept)
    }

    pub(crate) fn window_bits(self) -> u8 {
        self.window_bits.unwrap_or(*WINDOW_BITS.end())
    }

    /// The value of the `Sec-WebSocket-Extensions` response header.
    pub(crate) fn answer(self) -> String {
        let text = "permessage-deflate; server_no_context_takeover; client_no_context_takeover";
        match self.window_bits {
            Some(bits) => format!("{text}; server_max_window_bits={bits}"),
            None => text.to_owned(),
        }
    }
}

/// Accepts an offer, unless it is of another extension or has a parameter that is unknown, wrong or
/// given twice.
fn accept(offer: &str) -> Option<DeflateParameters> {
    let mut parts = offer.split(';').map(str::trim);
    parts.next().filter(|name| *name == "permessage-deflate")?;
    let (mut seen, mut window_bits) = (Vec::new(), None);
    for part in parts {
        let (name, value) = match part.split_once('=') {
            Some((name, value)) => (name.trim(), Some(value.trim().trim_matches('"'))),
            None => (part, None),
        };
        let bits = value.and_then(|value| value.parse().ok());
        let bits = bits.filter(|bits| WINDOW_BITS.contains(bits));
        let valid = match name {
            "server_no_context_takeover" | "client_no_context_takeover" => value.is_none(),
            "server_max_window_bits" => bits.is_some(),
            // Limiting the client's window would save no memory here.
            "client_max_window_bits" => value.is_none() || bits.is_some(),
            _ => false,
        };
        if !valid || seen.contains(&name) {
            return None;
        }
        seen.push(name);
        if name == "server_max_window_bits" {
            window_bits = bits;
        }
    }
    Some(DeflateParameters { window_bits })
}
