//! Validates JSON text and records where each value is.
#![expect(
    clippy::inline_always,
    reason = "a call costs as much as a token, which the gate's mix `rule` shows"
)]

use core::hint::cold_path;

use super::search::{skip_digits, skip_unescaped};
use crate::JsonError;
use crate::limits::JSON_DEPTH_MAX;

/// Where a value or a key is in the text. Spans are in document order, a key before its value.
#[derive(Clone, Copy, Debug)]
pub(super) struct Span {
    pub(super) shape: Shape,
    /// The first byte; for a string, the one after the quote.
    pub(super) start: u32,
    /// The byte after the last; for a string, the closing quote.
    pub(super) end: u32,
    /// How many spans the value takes, with everything in it.
    pub(super) size: u32,
}

impl Span {
    const fn new(shape: Shape, start: usize, end: usize) -> Self {
        Self {
            shape,
            start: narrow(start),
            end: narrow(end),
            size: 1,
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Shape {
    Null,
    False,
    True,
    Number,
    String,
    EscapedString,
    Array,
    Object,
}

/// The offset after a token, or why the text is not JSON.
type Scanned = Result<usize, JsonError>;

/// Replaces `spans` with those of `text`, which is within the size limit.
pub(super) fn scan(text: &[u8], spans: &mut Vec<Span>) -> Result<(), JsonError> {
    spans.clear();
    simdutf8::compat::from_utf8(text).map_err(|error| syntax(error.valid_up_to()))?;
    let scanner = Scanner { text };
    let end = scanner.skip_space(scanner.value(0, 0, spans)?);
    // C programs send the terminator of their string.
    if text[end..].iter().all(|&byte| byte == 0) {
        Ok(())
    } else {
        Err(syntax(end))
    }
}

/// Each method takes the offset where its token starts and returns the one after it.
///
/// It is passed by value and all hot methods but `container` are inlined, so the text stays in
/// registers.
#[derive(Clone, Copy)]
struct Scanner<'a> {
    text: &'a [u8],
}

impl Scanner<'_> {
    /// The byte at `at`. Past the end it is 0, which is valid nowhere.
    #[inline(always)]
    fn byte(self, at: usize) -> u8 {
        self.text.get(at).copied().unwrap_or(0)
    }

    #[inline(always)]
    fn skip_space(self, mut at: usize) -> usize {
        while matches!(self.byte(at), b' ' | b'\n' | b'\r' | b'\t') {
            at += 1;
        }
        at
    }

    /// Optional white space, then `byte`.
    #[inline(always)]
    fn punctuation(self, mut at: usize, byte: u8) -> Scanned {
        if self.byte(at) != byte {
            cold_path();
            at = self.skip_space(at);
            if self.byte(at) != byte {
                return Err(syntax(at));
            }
        }
        Ok(at + 1)
    }

    /// Optional white space, then a value.
    #[inline(always)]
    fn value(self, mut at: usize, depth: usize, spans: &mut Vec<Span>) -> Scanned {
        if self.byte(at) <= b' ' {
            at = self.skip_space(at);
        }
        let first = self.byte(at);
        if first == b'"' {
            return self.string(at + 1, spans);
        }
        let (shape, end) = match first {
            b'0'..=b'9' => (Shape::Number, self.unsigned(at)?),
            b'-' if self.byte(at + 1).is_ascii_digit() => (Shape::Number, self.unsigned(at + 1)?),
            b'{' => return self.container::<b'}'>(at, depth, spans),
            b'[' => return self.container::<b']'>(at, depth, spans),
            b't' => (Shape::True, self.word(at, b"true")?),
            b'f' => (Shape::False, self.word(at, b"false")?),
            b'n' if self.byte(at + 1) == b'u' => (Shape::Null, self.word(at, b"null")?),
            _ => (Shape::Null, self.not_finite(at)?),
        };
        spans.push(Span::new(shape, at, end));
        Ok(end)
    }

    /// What `printf` and JavaScript write for a float that JSON cannot express. It reads as `null`.
    #[cold]
    fn not_finite(self, start: usize) -> Scanned {
        let at = start + usize::from(self.byte(start) == b'-');
        let is_next = |word: &&[u8]| {
            let next = self.text.get(at..at + word.len());
            next.is_some_and(|next| next.eq_ignore_ascii_case(word))
        };
        let words: [&[u8]; 3] = [b"nan", b"infinity", b"inf"];
        Ok(at + words.into_iter().find(is_next).ok_or(syntax(at))?.len())
    }

    /// The object or array that `CLOSE` ends.
    #[inline(never)]
    fn container<const CLOSE: u8>(
        self,
        start: usize,
        depth: usize,
        spans: &mut Vec<Span>,
    ) -> Scanned {
        if depth == JSON_DEPTH_MAX {
            return Err(JsonError::TooDeep);
        }
        let shape = if CLOSE == b'}' {
            Shape::Object
        } else {
            Shape::Array
        };
        let own = spans.len();
        spans.push(Span::new(shape, start, start));
        let mut at = self.skip_space(start + 1);
        if self.byte(at) != CLOSE {
            loop {
                if shape == Shape::Object {
                    at = self.string(self.punctuation(at, b'"')?, spans)?;
                    at = self.punctuation(at, b':')?;
                }
                at = self.value(at, depth + 1, spans)?;
                let Ok(next) = self.punctuation(at, b',') else {
                    break;
                };
                at = next;
            }
        }
        let end = self.punctuation(at, CLOSE)?;
        spans[own].size = narrow(spans.len() - own);
        spans[own].end = narrow(end);
        Ok(end)
    }

    /// The rest of a string after its opening quote.
    #[inline(always)]
    fn string(self, start: usize, spans: &mut Vec<Span>) -> Scanned {
        let (mut shape, mut end) = (Shape::String, skip_unescaped(self.text, start));
        if self.byte(end) != b'"' {
            (shape, end) = (Shape::EscapedString, self.escaped(end)?);
        }
        spans.push(Span::new(shape, start, end));
        Ok(end + 1)
    }

    /// The content of a string from its first escape on.
    #[cold]
    fn escaped(self, mut at: usize) -> Scanned {
        while self.byte(at) != b'"' {
            let (_, length) = unescape(&self.text[at..]).ok_or(syntax(at))?;
            at = skip_unescaped(self.text, at + length);
        }
        Ok(at)
    }

    #[inline(always)]
    fn word(self, at: usize, word: &[u8]) -> Scanned {
        let is_next = self.text[at..].starts_with(word);
        is_next.then_some(at + word.len()).ok_or(syntax(at))
    }

    /// A number from its first digit on.
    #[inline(always)]
    fn unsigned(self, start: usize) -> Scanned {
        let mut at = start + 1;
        if self.byte(start) != b'0' {
            at = skip_digits(self.text, at);
        }
        if self.byte(at) == b'.' {
            at = self.digits(at + 1)?;
        }
        if matches!(self.byte(at), b'e' | b'E') {
            let sign = matches!(self.byte(at + 1), b'+' | b'-');
            at = self.digits(at + 1 + usize::from(sign))?;
        }
        Ok(at)
    }

    #[inline(always)]
    fn digits(self, start: usize) -> Scanned {
        let at = skip_digits(self.text, start);
        if at == start { Err(syntax(at)) } else { Ok(at) }
    }
}

/// The character of the escape sequence that starts `text`, and the length of the sequence.
pub(super) fn unescape(text: &[u8]) -> Option<(char, usize)> {
    let character = match text.strip_prefix(b"\\")?.first()? {
        b'"' => '"',
        b'\\' => '\\',
        b'/' => '/',
        b'b' => '\x08',
        b'f' => '\x0c',
        b'n' => '\n',
        b'r' => '\r',
        b't' => '\t',
        _ => {
            let first = code_unit(text)?;
            let units = [first, code_unit(&text[6..]).unwrap_or(0)];
            let character = char::decode_utf16(units).next()?.ok()?;
            return Some((character, 6 * character.len_utf16()));
        }
    };
    Some((character, 2))
}

/// The UTF-16 code unit of the `\u` escape that starts `text`.
fn code_unit(text: &[u8]) -> Option<u16> {
    let digits = text.strip_prefix(b"\\u")?.get(..4)?;
    let add = |unit: u32, &digit| Some(16 * unit + char::from(digit).to_digit(16)?);
    u16::try_from(digits.iter().try_fold(0, add)?).ok()
}

const fn syntax(offset: usize) -> JsonError {
    JsonError::Syntax { offset }
}

#[expect(
    clippy::cast_possible_truncation,
    reason = "the size limit of JSON is far below 4 GiB"
)]
const fn narrow(number: usize) -> u32 {
    number as u32
}
