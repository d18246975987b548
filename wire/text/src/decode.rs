//! Bytes of a text file to a string with `\n` line ends.

use std::fmt;
use std::str::FromStr;

const NUL: &str = "NUL byte (binary data, UTF-32, or UTF-16 without a byte order mark): save the \
                   file as UTF-8";

/// The character encoding of a file, by default UTF-8.
///
/// It is parsed from a label of the WHATWG Encoding Standard, such as `gbk`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Encoding(&'static encoding_rs::Encoding);

impl Encoding {
    /// Decodes text in this encoding, or in the one that its byte order mark names.
    ///
    /// CRLF and CR become `\n`. A byte order mark is removed from the start of every line, because
    /// concatenated files have one there. So is the NUL that `MySQL` writes after PEM.
    ///
    /// # Errors
    ///
    /// If the bytes are invalid in the encoding or contain any other NUL character.
    pub fn decode(self, bytes: &[u8]) -> Result<String, DecodeError> {
        let (text, encoding, is_malformed) = self.0.decode(bytes);
        let text = normalize(&text);
        let (mark, invalid) = if is_malformed {
            (char::REPLACEMENT_CHARACTER, Some(Self(encoding)))
        } else {
            ('\0', None)
        };
        match text.split_once(mark) {
            Some((valid, _)) => Err(DecodeError {
                line: valid.split('\n').count(),
                invalid,
            }),
            None => Ok(text),
        }
    }
}

impl Default for Encoding {
    fn default() -> Self {
        Self(encoding_rs::UTF_8)
    }
}

impl FromStr for Encoding {
    type Err = String;

    fn from_str(label: &str) -> Result<Self, String> {
        let known = encoding_rs::Encoding::for_label_no_replacement(label.as_bytes());
        known.map(Self).ok_or_else(|| {
            format!("unknown encoding `{label}`: use a label such as gbk, big5 or windows-1252")
        })
    }
}

impl fmt::Display for Encoding {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.0.name())
    }
}

/// Why bytes could not be decoded. Displayed as `line N: cause`; the caller adds the file name.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DecodeError {
    line: usize,
    /// The encoding in which the line is invalid; `None` if it has a NUL character.
    invalid: Option<Encoding>,
}

impl DecodeError {
    /// The first line that has an invalid byte or U+FFFD, which stands for one. Counted from 1.
    #[must_use]
    pub fn line(&self) -> usize {
        self.line
    }

    /// The cause and the remedy, without the line.
    #[must_use]
    pub fn cause(&self) -> String {
        match self.invalid {
            Some(encoding) => format!("invalid {encoding}: save the file as UTF-8"),
            None => NUL.to_owned(),
        }
    }
}

impl fmt::Display for DecodeError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "line {}: {}", self.line, self.cause())
    }
}

impl std::error::Error for DecodeError {}

/// Decodes UTF-8 (with or without a byte order mark) or UTF-16 (with one).
///
/// # Errors
///
/// As [`Encoding::decode`].
pub fn decode(bytes: &[u8]) -> Result<String, DecodeError> {
    Encoding::default().decode(bytes)
}

/// Like [`decode`], with U+FFFD for invalid bytes. It is for PEM, which is ASCII, so that the text around it does not matter.
#[must_use]
pub fn decode_lossy(bytes: &[u8]) -> String {
    normalize(&encoding_rs::UTF_8.decode(bytes).0)
}

fn normalize(text: &str) -> String {
    let mut normal = String::with_capacity(text.len());
    let mut previous = '\n';
    for character in text.chars() {
        match (previous, character) {
            ('\r', '\n') => {}
            ('\r' | '\n', '\u{FEFF}') => continue,
            ('\r' | '\n', '\0') if normal.ends_with("-----\n") => {}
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
    fn a_named_encoding_is_used_unless_the_file_has_a_byte_order_mark() {
        let cases: [(&str, &[u8], &str); 5] = [
            ("GBK", b"\xB1\xB1\xBE\xA9\r\n", "北京\n"),
            ("latin1", b"\xB1\xB1\xBE\xA9", "±±¾©"),
            ("shift_jis", b"\x93\x8C\x8B\x9E", "東京"),
            ("utf-16le", b"a\0", "a"),
            ("gbk", "\u{FEFF}北京".as_bytes(), "北京"),
        ];
        for (label, bytes, text) in cases {
            let encoding: Encoding = label.parse().expect("a known label");
            assert_eq!(encoding.decode(bytes).as_deref(), Ok(text), "{label}");
        }
        assert!("auto".parse::<Encoding>().is_err());
    }

    #[test]
    fn a_nul_is_removed_only_after_the_end_of_pem() {
        let pem = "-----BEGIN A-----\nAA==\n-----END A-----\n";
        let joined = format!("{pem}\0{pem}\0");
        assert_eq!(decode(joined.as_bytes()), Ok(pem.repeat(2)));
        assert!(decode(b"a\n\0").is_err() && decode(b"-----\n\0\0").is_err());
    }

    #[test]
    fn an_error_names_the_line_and_the_cause() {
        let cases: [(&str, &[u8], &str); 7] = [
            ("utf-8", b"a\r\nb\rzo\xEB\n", "line 3: invalid UTF-8: "),
            ("utf-8", b"\n\xB1\xB1\xBE\xA9", "line 2: invalid UTF-8: "),
            ("gbk", b"\xB1\xB1\n\xBE", "line 2: invalid GBK: "),
            ("utf-8", b"a\0\n\0", "line 1: NUL byte"),
            ("utf-8", b"\xFF\xFEa\0\n\0b", "line 2: invalid UTF-16LE: "),
            ("utf-8", b"\xFE\xFF\0\n\xD8\0", "line 2: invalid UTF-16BE: "),
            ("utf-8", b"\xFF\xFE\0\0a\0\0\0", "line 1: NUL byte"),
        ];
        for (label, bytes, start) in cases {
            let encoding: Encoding = label.parse().expect("a known label");
            let error = encoding.decode(bytes).expect_err("invalid").to_string();
            assert!(error.starts_with(start), "{error}");
            assert!(error.ends_with(": save the file as UTF-8"), "{error}");
        }
    }
}
