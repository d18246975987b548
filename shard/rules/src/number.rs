//! Converts numbers of up to 15 digits, with the results of the standard library at a lower cost.

use crate::Value;
use crate::buffer::Buffer;
use crate::error::Result;

/// A decimal point and 15 digits, all of which a float preserves.
const SHORT_BYTES_MAX: usize = 16;

const POWERS_OF_TEN: [f64; SHORT_BYTES_MAX] = [
    1e0, 1e1, 1e2, 1e3, 1e4, 1e5, 1e6, 1e7, 1e8, 1e9, 1e10, 1e11, 1e12, 1e13, 1e14, 1e15,
];

/// The value of `text` if it is a short decimal without an exponent.
pub(crate) fn parse_short(text: &[u8]) -> Option<Value<'static>> {
    let (sign, text) = text.strip_prefix(b"-").map_or((1, text), |rest| (-1, rest));
    if !(1..=SHORT_BYTES_MAX).contains(&text.len()) {
        return None;
    }
    let (mut digits, mut decimals) = (0, None);
    for (at, &byte) in text.iter().enumerate() {
        match byte {
            b'0'..=b'9' => digits = 10 * digits + i64::from(byte - b'0'),
            b'.' if at > 0 && decimals.is_none() => decimals = Some(text.len() - at - 1),
            _ => return None,
        }
    }
    Some(match decimals {
        None => Value::from(i64::from(sign) * digits),
        // Both operands are exact, so the quotient is correctly rounded.
        #[expect(clippy::cast_precision_loss, reason = "15 digits fit")]
        Some(decimals) => Value::Float(f64::from(sign) * (digits as f64 / POWERS_OF_TEN[decimals])),
    })
}

/// Appends `number` as `{:?}` formats it.
pub(crate) fn write_float(out: &mut Buffer<'_, '_, u8>, number: f64) -> Result<()> {
    // `zmij` differs in its exponents, and in how it rounds ties beyond 15 digits.
    if (1e-4..1e14).contains(&number.abs()) {
        let mut buffer = zmij::Buffer::new();
        let text = buffer.format_finite(number);
        if text.len() <= SHORT_BYTES_MAX {
            return out.extend(text.as_bytes());
        }
    }
    write!(out, "{number:?}")
}
