//! Finding and decoding frames in a stream.

use std::borrow::Cow;

use crate::{Command, Frame, Header, Version};

/// Length of the longest command with a carriage return.
const COMMAND_BYTES_MAX: usize = 12;

/// What a frame may have.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Headers, with `content-length`.
    pub headers_max: usize,
    /// Bytes of one header line.
    pub header_bytes_max: usize,
    /// Bytes of the body.
    pub body_bytes_max: usize,
}

/// What stands at the start of the input.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Decoded<'a> {
    /// A frame, and its size in bytes.
    Frame(Frame<'a>, usize),
    /// So many bytes of line ends, which are heart-beats.
    HeartBeats(usize),
    /// The start of a frame. Nothing changes until the input has `wanted` bytes.
    More {
        /// The minimum total input length at which to decode again.
        wanted: usize,
    },
}

/// Why bytes are not a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum DecodeError {
    /// The first line is no command.
    #[error("unknown command")]
    Command,
    /// A header line has no name or colon, is not UTF-8, or has a NUL or a stray carriage return.
    #[error("malformed header")]
    Header,
    /// A backslash is followed by something undefined.
    #[error("undefined escape sequence in a header")]
    Escape,
    /// [`Limits::headers_max`].
    #[error("more than {0} headers")]
    TooManyHeaders(usize),
    /// [`Limits::header_bytes_max`].
    #[error("a header is longer than {0} bytes")]
    HeaderTooLong(usize),
    /// [`Limits::body_bytes_max`].
    #[error("the body is longer than {0} bytes")]
    BodyTooLong(usize),
    /// `content-length` is no number, or no NUL follows that many bytes.
    #[error("content-length does not match the body")]
    ContentLength,
}

impl<'a> Frame<'a> {
    /// Decodes what stands at the start of `input`. Lines may end in CR LF in every version.
    ///
    /// # Errors
    ///
    /// [`DecodeError`], as soon as the input shows it.
    pub fn decode(
        input: &'a [u8],
        version: Version,
        limits: &Limits,
    ) -> Result<Decoded<'a>, DecodeError> {
        let beats = input.iter().take_while(|it| matches!(it, b'\r' | b'\n'));
        if let beats @ 1.. = beats.count() {
            return Ok(Decoded::HeartBeats(beats));
        }
        let (mut rest, wanted) = (input, input.len() + 1);
        let Some(first) = line(&mut rest, COMMAND_BYTES_MAX, DecodeError::Command)? else {
            return Ok(Decoded::More { wanted });
        };
        let known = Command::ALL
            .iter()
            .find(|(_, name)| name.as_bytes() == first);
        let command = known.ok_or(DecodeError::Command)?.0;
        let (mut headers, mut length) = (Vec::new(), None);
        let too_long = DecodeError::HeaderTooLong(limits.header_bytes_max);
        for count in 0.. {
            let header = match line(&mut rest, limits.header_bytes_max, too_long)? {
                None => return Ok(Decoded::More { wanted }),
                Some([]) => break,
                Some(_) if count == limits.headers_max => {
                    return Err(DecodeError::TooManyHeaders(count));
                }
                Some(line) => header(line, command.escaping(version))?,
            };
            if header.0 != "content-length" {
                headers.push(header);
            } else if length.is_none() {
                let parsed = header.1.trim().parse::<usize>();
                length = Some(parsed.map_err(|_| DecodeError::ContentLength)?);
            }
        }
        let end = length.or_else(|| rest.iter().position(|byte| *byte == 0));
        if end.unwrap_or(rest.len()) > limits.body_bytes_max {
            return Err(DecodeError::BodyTooLong(limits.body_bytes_max));
        }
        let Some(end) = end else {
            return Ok(Decoded::More { wanted });
        };
        let size = (input.len() - rest.len() + 1).saturating_add(end);
        match rest.split_at_checked(end) {
            Some((body, [0, ..])) => Ok(Decoded::Frame(
                Self {
                    command,
                    headers,
                    body,
                },
                size,
            )),
            Some((_, [_, ..])) => Err(DecodeError::ContentLength),
            Some((_, [])) | None => Ok(Decoded::More { wanted: size }),
        }
    }
}

/// Takes a line of at most `bytes_max` from `rest`, without its end; `None` if it is incomplete.
fn line<'a>(
    rest: &mut &'a [u8],
    bytes_max: usize,
    too_long: DecodeError,
) -> Result<Option<&'a [u8]>, DecodeError> {
    let end = rest.iter().position(|byte| *byte == b'\n');
    let line = &rest[..end.unwrap_or(rest.len())];
    let line = line.strip_suffix(b"\r").unwrap_or(line);
    if line.len() > bytes_max {
        return Err(too_long);
    }
    Ok(end.map(|end| {
        *rest = &rest[end + 1..];
        line
    }))
}

fn header(line: &[u8], version: Version) -> Result<Header<'_>, DecodeError> {
    let line = str::from_utf8(line).ok();
    let line = line.filter(|line| !line.bytes().any(|byte| matches!(byte, 0 | b'\r')));
    match line.and_then(|line| line.split_once(':')) {
        None | Some(("", _)) => Err(DecodeError::Header),
        Some((name, value)) => Ok((unescape(name, version)?, unescape(value, version)?)),
    }
}

fn unescape(text: &str, version: Version) -> Result<Cow<'_, str>, DecodeError> {
    if version == Version::V10 || !text.contains('\\') {
        return Ok(Cow::Borrowed(text));
    }
    let (mut plain, mut characters) = (String::new(), text.chars());
    while let Some(character) = characters.next() {
        plain.push(match (character == '\\').then(|| characters.next()) {
            None => character,
            Some(Some('\\')) => '\\',
            Some(Some('c')) => ':',
            Some(Some('n')) => '\n',
            Some(Some('r')) if version == Version::V12 => '\r',
            Some(_) => return Err(DecodeError::Escape),
        });
    }
    Ok(Cow::Owned(plain))
}
