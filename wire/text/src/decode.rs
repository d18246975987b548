//! Bytes of a text file to a string with `\n` line ends.

use std::fmt;

/// Why bytes could not be decoded. Displayed as `line N: cause`; the caller adds the file name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DecodeError {
    line: usize,
    cause: &'static str,
}

impl DecodeError {
    /// The line of the first invalid byte, counted from 1.
    #[must_use]
    pub fn line(&self) -> usize {
        self.line
    }

    /// The cause and the remedy, without the line.
    #[must_use]
    pub fn cause(&self) -> &'static str {
        self.cause
    }

    /// An error at the end of `valid`.
    fn after(valid: &str, cause: &'static str) -> Self {
        let line = normalize(valid).split('\n').count();
        Self { line, cause }
    }
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.cause)
    }
}

impl std::error::Error for DecodeError {}

const NOT_UTF8: &str = "invalid UTF-8: save the file as UTF-8";
const NOT_UTF16: &str = "invalid or truncated UTF-16: save the file as UTF-8";
const UTF32: &str = "UTF-32 is not supported: save the file as UTF-8";
const NUL: &str = "NUL byte (binary data, or UTF-16 without a byte order mark): save the file as \
                   UTF-8 text";

/// Decodes UTF-8 (with or without a byte order mark) or UTF-16 (with one).
///
/// CRLF and CR become `\n`. A byte order mark is removed from the start of every line, because
/// concatenated files have one there.
///
/// # Errors
///
/// If the bytes are in another encoding or contain a NUL character.
pub fn decode(bytes: &[u8]) -> Result<String, DecodeError> {
    let text = match bytes {
        [0xFF, 0xFE, 0, 0, ..] | [0, 0, 0xFE, 0xFF, ..] => Err(DecodeError::after("", UTF32)),
        [0xFF, 0xFE, rest @ ..] => utf16(rest, u16::from_le_bytes),
        [0xFE, 0xFF, rest @ ..] => utf16(rest, u16::from_be_bytes),
        _ => utf8(bytes),
    }?;
    match text.split_once('\0') {
        Some((valid, _)) => Err(DecodeError::after(valid, NUL)),
        None => Ok(text),
    }
}

fn utf8(bytes: &[u8]) -> Result<String, DecodeError> {
    match bytes.utf8_chunks().next() {
        None => Ok(String::new()),
        Some(chunk) if chunk.invalid().is_empty() => Ok(normalize(chunk.valid())),
        Some(chunk) => Err(DecodeError::after(chunk.valid(), NOT_UTF8)),
    }
}

fn utf16(bytes: &[u8], unit: fn([u8; 2]) -> u16) -> Result<String, DecodeError> {
    let (pairs, odd) = bytes.as_chunks();
    let mut text = String::with_capacity(pairs.len());
    for character in char::decode_utf16(pairs.iter().copied().map(unit)) {
        text.push(character.map_err(|_| DecodeError::after(&text, NOT_UTF16))?);
    }
    if odd.is_empty() {
        Ok(normalize(&text))
    } else {
        Err(DecodeError::after(&text, NOT_UTF16))
    }
}

fn normalize(text: &str) -> String {
    let mut normal = String::with_capacity(text.len());
    let mut previous = '\n';
    for character in text.chars() {
        match (previous, character) {
            ('\r', '\n') => {}
            ('\r' | '\n', '\u{FEFF}') => continue,
            (_, '\r') => normal.push('\n'),
            _ => normal.push(character),
        }
        previous = character;
    }
    normal
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_encoding_and_line_end_gives_the_same_text() {
        let clean = "zoë:1\n\n🧶:2\n";
        for end in ["\n", "\r\n", "\r"] {
            let plain = clean.replace('\n', end);
            let marked = format!("\u{FEFF}{plain}");
            let little = marked.encode_utf16().flat_map(u16::to_le_bytes).collect();
            let big = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
            for bytes in [plain.into_bytes(), marked.into_bytes(), little, big] {
                assert_eq!(decode(&bytes).as_deref(), Ok(clean), "{bytes:?}");
            }
        }
        assert_eq!(decode(b"").as_deref(), Ok(""));
    }

    #[test]
    fn a_byte_order_mark_is_removed_only_at_the_start_of_a_line() {
        let joined = "\u{FEFF}a\r\n\u{FEFF}b\u{FEFF}\n";
        assert_eq!(decode(joined.as_bytes()).as_deref(), Ok("a\nb\u{FEFF}\n"));
    }

    #[test]
    fn an_error_names_the_line_and_the_cause() {
        let cases: [(&[u8], usize, &str); 5] = [
            (b"a\r\nb\rzo\xEB\n", 3, NOT_UTF8),
            (b"a\0\n\0", 1, NUL),
            (b"\xFF\xFEa\0\n\0b", 2, NOT_UTF16),
            (b"\xFE\xFF\0\n\xD8\0\0a", 2, NOT_UTF16),
            (b"\xFF\xFE\0\0a\0\0\0", 1, UTF32),
        ];
        for (bytes, line, cause) in cases {
            assert_eq!(decode(bytes), Err(DecodeError { line, cause }));
        }
        let shown = decode(b"\n\xFF").map_err(|error| error.to_string());
        assert_eq!(shown, Err(format!("line 2: {NOT_UTF8}")));
    }
}
