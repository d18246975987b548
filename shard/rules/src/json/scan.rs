//! Validates JSON text and records where each value is.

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

/// The bytes that a string may contain without an escape.
const UNESCAPED: [bool; 256] = {
    let mut table = [true; 256];
    let mut control = 0;
    while control < 0x20 {
        table[control] = false;
        control += 1;
    }
    table[b'"' as usize] = false;
    table[b'\\' as usize] = false;
    table
};

/// Replaces `spans` with those of `text`, which is within the size limit.
pub(super) fn scan(text: &[u8], spans: &mut Vec<Span>) -> Result<(), JsonError> {
    spans.clear();
    str::from_utf8(text).map_err(|error| syntax(error.valid_up_to()))?;
    let mut scanner = Scanner { text, spans };
    let end = scanner.value(scanner.skip_space(0), 0)?;
    let end = scanner.skip_space(end);
    // C programs send the terminator of their string.
    if text[end..].iter().all(|&byte| byte == 0) {
        Ok(())
    } else {
        Err(syntax(end))
    }
}

/// Each method takes the offset where its token starts and returns the one after it.
struct Scanner<'a> {
    text: &'a [u8],
    spans: &'a mut Vec<Span>,
}

impl Scanner<'_> {
    /// The byte at `at`. Past the end it is 0, which is valid nowhere.
    #[inline]
    fn byte(&self, at: usize) -> u8 {
        self.text.get(at).copied().unwrap_or(0)
    }

    #[inline]
    fn skip_space(&self, mut at: usize) -> usize {
        while matches!(self.byte(at), b' ' | b'\n' | b'\r' | b'\t') {
            at += 1;
        }
        at
    }

    #[inline]
    fn record(&mut self, shape: Shape, start: usize, end: usize) {
        self.spans.push(Span {
            shape,
            start: narrow(start),
            end: narrow(end),
            size: 1,
        });
    }

    #[inline]
    fn value(&mut self, at: usize, depth: usize) -> Result<usize, JsonError> {
        match self.byte(at) {
            b'"' => self.string(at),
            b'{' => self.container(at, depth, Shape::Object, b'}'),
            b'[' => self.container(at, depth, Shape::Array, b']'),
            b't' => self.word(at, b"true", Shape::True),
            b'f' => self.word(at, b"false", Shape::False),
            b'n' if self.byte(at + 1) == b'u' => self.word(at, b"null", Shape::Null),
            _ => self
                .number(at)
                .or_else(|error| self.not_finite(at).ok_or(error)),
        }
    }

    /// What `printf` and JavaScript write for a float that JSON cannot express. It reads as `null`.
    #[cold]
    fn not_finite(&mut self, start: usize) -> Option<usize> {
        let at = start + usize::from(self.byte(start) == b'-');
        let is_next = |word: &&[u8]| {
            let next = self.text.get(at..at + word.len());
            next.is_some_and(|next| next.eq_ignore_ascii_case(word))
        };
        let words: [&[u8]; 3] = [b"nan", b"infinity", b"inf"];
        let end = at + words.into_iter().find(is_next)?.len();
        self.record(Shape::Null, start, end);
        Some(end)
    }

    fn container(
        &mut self,
        start: usize,
        depth: usize,
        shape: Shape,
        close: u8,
    ) -> Result<usize, JsonError> {
        if depth == JSON_DEPTH_MAX {
            return Err(JsonError::TooDeep);
        }
        let own = self.spans.len();
        self.record(shape, start, start);
        let mut at = self.skip_space(start + 1);
        let mut more = self.byte(at) != close;
        while more {
            if shape == Shape::Object {
                self.require(at, b'"')?;
                at = self.string(at)?;
                at = self.skip_space(at);
                self.require(at, b':')?;
                at = self.skip_space(at + 1);
            }
            at = self.value(at, depth + 1)?;
            at = self.skip_space(at);
            more = self.byte(at) == b',';
            if more {
                at = self.skip_space(at + 1);
            }
        }
        self.require(at, close)?;
        self.spans[own].size = narrow(self.spans.len() - own);
        self.spans[own].end = narrow(at + 1);
        Ok(at + 1)
    }

    #[inline]
    fn require(&self, at: usize, byte: u8) -> Result<(), JsonError> {
        if self.byte(at) == byte {
            Ok(())
        } else {
            Err(syntax(at))
        }
    }

    #[inline]
    fn string(&mut self, quote: usize) -> Result<usize, JsonError> {
        let mut shape = Shape::String;
        let mut at = quote + 1;
        loop {
            while UNESCAPED[usize::from(self.byte(at))] {
                at += 1;
            }
            if self.byte(at) == b'"' {
                self.record(shape, quote + 1, at);
                return Ok(at + 1);
            }
            let (_, length) = unescape(&self.text[at..]).ok_or(syntax(at))?;
            shape = Shape::EscapedString;
            at += length;
        }
    }

    fn word(&mut self, at: usize, word: &[u8], shape: Shape) -> Result<usize, JsonError> {
        if !self.text[at..].starts_with(word) {
            return Err(syntax(at));
        }
        self.record(shape, at, at + word.len());
        Ok(at + word.len())
    }

    #[inline]
    fn number(&mut self, start: usize) -> Result<usize, JsonError> {
        let mut at = start + usize::from(self.byte(start) == b'-');
        at = if self.byte(at) == b'0' {
            at + 1
        } else {
            self.digits(at)?
        };
        if self.byte(at) == b'.' {
            at = self.digits(at + 1)?;
        }
        if matches!(self.byte(at), b'e' | b'E') {
            let sign = matches!(self.byte(at + 1), b'+' | b'-');
            at = self.digits(at + 1 + usize::from(sign))?;
        }
        self.record(Shape::Number, start, at);
        Ok(at)
    }

    #[inline]
    fn digits(&self, start: usize) -> Result<usize, JsonError> {
        let mut at = start;
        while self.byte(at).is_ascii_digit() {
            at += 1;
        }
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
