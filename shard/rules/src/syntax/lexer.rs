//! Splits a statement into tokens.

use core::fmt;

use crate::Diagnostic;
use crate::limits::SOURCE_BYTES_MAX;

/// The words that are names only in double quotes or after a dot.
const RESERVED: [&str; 18] = [
    "AND", "AS", "CASE", "DO", "ELSE", "END", "FALSE", "FOREACH", "FROM", "IN", "INCASE", "NOT",
    "OR", "SELECT", "THEN", "TRUE", "WHEN", "WHERE",
];

/// A symbol stands before those that are a prefix of it.
const SYMBOLS: [&str; 19] = [
    "..", "!=", "<>", "<=", ">=", "=~", "=", "<", ">", "+", "-", "*", "/", "(", ")", "[", "]", ",",
    ".",
];

#[derive(Clone, Debug, PartialEq)]
pub(super) enum Token<'a> {
    /// A keyword or a name without quotes.
    Word(&'a str),
    /// Text in double quotes.
    Name(String),
    /// Text in single quotes.
    String(String),
    Integer(i128),
    Float(f64),
    Symbol(&'static str),
    End,
}

impl fmt::Display for Token<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Word(text) | Self::Symbol(text) => write!(f, "`{text:.40}`"),
            Self::Name(text) => write!(f, "`\"{text:.40}\"`"),
            Self::String(text) => write!(f, "`'{text:.40}'`"),
            Self::Integer(number) => write!(f, "`{number}`"),
            Self::Float(number) => write!(f, "`{number:?}`"),
            Self::End => f.write_str("the end of the statement"),
        }
    }
}

/// The tokens of `source` with their offsets. The last is [`Token::End`].
pub(super) fn tokenize(source: &str) -> Result<Vec<(Token<'_>, usize)>, Diagnostic> {
    if source.len() > SOURCE_BYTES_MAX {
        let message = format!("the statement is longer than {SOURCE_BYTES_MAX} bytes");
        return Err(Diagnostic::new(source, SOURCE_BYTES_MAX, message));
    }
    let mut tokens = Vec::new();
    let mut rest = source.trim_start();
    while let Some(first) = rest.chars().next() {
        let offset = source.len() - rest.len();
        let length = if rest.starts_with("--") {
            rest.find('\n').unwrap_or(rest.len())
        } else {
            let is_key = matches!(tokens.last(), Some((Token::Symbol("."), _)));
            let (token, length) =
                token(rest, first, is_key).map_err(|text| Diagnostic::new(source, offset, text))?;
            tokens.push((token, offset));
            length
        };
        rest = rest[length..].trim_start();
    }
    tokens.push((Token::End, source.trim_end().len()));
    Ok(tokens)
}

pub(super) fn is_reserved(word: &str) -> bool {
    RESERVED
        .iter()
        .any(|other| other.eq_ignore_ascii_case(word))
}

pub(super) fn is_word_character(character: char) -> bool {
    character.is_alphanumeric() || matches!(character, '_' | '$')
}

/// The token that starts `text`, and its length. A key may start with a digit.
fn token(text: &str, first: char, is_key: bool) -> Result<(Token<'_>, usize), String> {
    match first {
        '\'' => quoted(text, first).map(|(content, length)| (Token::String(content), length)),
        '"' => quoted(text, first).map(|(content, length)| (Token::Name(content), length)),
        '0'..='9' if !is_key => number(text),
        _ if is_word_character(first) => {
            let length = text.find(|c| !is_word_character(c)).unwrap_or(text.len());
            Ok((Token::Word(&text[..length]), length))
        }
        _ => match SYMBOLS.iter().find(|&symbol| text.starts_with(symbol)) {
            Some(symbol) => Ok((Token::Symbol(symbol), symbol.len())),
            None => Err(format!("unexpected character `{}`", first.escape_debug())),
        },
    }
}

/// The content between two quotes, in which a doubled quote stands for one.
fn quoted(text: &str, quote: char) -> Result<(String, usize), String> {
    let mut content = String::new();
    let mut rest = &text[1..];
    loop {
        let unclosed = || format!("expected a closing {quote} for the one here");
        let (part, after) = rest.split_once(quote).ok_or_else(unclosed)?;
        content.push_str(part);
        let Some(after) = after.strip_prefix(quote) else {
            return Ok((content, text.len() - after.len()));
        };
        content.push(quote);
        rest = after;
    }
}

fn number(text: &str) -> Result<(Token<'_>, usize), String> {
    let bytes = text.as_bytes();
    // The end of the digits at `start`, if there are any.
    let digits = |start: usize| {
        let rest = bytes.get(start..)?.iter();
        let count = rest.take_while(|byte| byte.is_ascii_digit()).count();
        (count > 0).then_some(start + count)
    };
    let whole = digits(0).unwrap_or_default();
    let mut end = whole;
    if bytes.get(end) == Some(&b'.') {
        end = digits(end + 1).unwrap_or(end);
    }
    if matches!(bytes.get(end), Some(b'e' | b'E')) {
        let sign = matches!(bytes.get(end + 1), Some(b'+' | b'-'));
        end = digits(end + 1 + usize::from(sign)).unwrap_or(end);
    }
    if text[end..].starts_with(is_word_character) {
        return Err("expected a space or an operator after this number".to_owned());
    }
    let token = if end == whole {
        text[..end].parse().ok().map(Token::Integer)
    } else {
        let number = text[..end].parse::<f64>().ok();
        number.filter(|number| number.is_finite()).map(Token::Float)
    };
    Ok((token.ok_or("the number is out of range")?, end))
}
