//! The message format of RFC 7252, section 3.

use thiserror::Error;

use crate::limits::OPTIONS_MAX;
use crate::{Code, option};

/// One CoAP message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Message {
    /// The message type.
    pub kind: Kind,
    /// The method or response code.
    pub code: Code,
    /// The message id, which detects duplicates and matches acknowledgements.
    pub id: u16,
    /// Matches a response with its request.
    pub token: Token,
    /// In the order of their numbers, and of their insertion for equal numbers.
    options: Vec<(u16, Vec<u8>)>,
    /// The payload.
    pub payload: Vec<u8>,
}

/// The message type.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// CON: retransmitted until acknowledged.
    Confirmable = 0,
    /// NON: sent once.
    NonConfirmable = 1,
    /// ACK, which may carry the response.
    Acknowledgement = 2,
    /// RST: the message could not be processed.
    Reset = 3,
}

/// A token of at most eight bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Token {
    bytes: [u8; 8],
    length: u8,
}

/// Why a datagram is not a CoAP message.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum DecodeError {
    /// The datagram is too short for what it declares.
    #[error("the message ends inside a field")]
    Truncated,
    /// The version is not 1.
    #[error("unknown CoAP version")]
    Version,
    /// The token length is reserved.
    #[error("the token is longer than 8 bytes")]
    TokenLength,
    /// An option header has a reserved value, or the number overflows.
    #[error("invalid option delta or length")]
    OptionHeader,
    /// See [`OPTIONS_MAX`].
    #[error("more than {OPTIONS_MAX} options")]
    TooManyOptions,
    /// The payload marker is the last byte.
    #[error("a payload marker without a payload")]
    EmptyPayload,
    /// The code 0.00 allows only the header.
    #[error("an empty message has bytes after its header")]
    NotEmpty,
}

impl Token {
    /// `None` for more than eight bytes.
    #[must_use]
    pub fn new(token: &[u8]) -> Option<Self> {
        let mut bytes = [0; 8];
        bytes.get_mut(..token.len())?.copy_from_slice(token);
        let length = u8::try_from(token.len()).ok()?;
        Some(Self { bytes, length })
    }

    /// The bytes of the token.
    #[must_use]
    pub fn as_bytes(&self) -> &[u8] {
        self.bytes.split_at(self.length.into()).0
    }
}

impl From<u64> for Token {
    fn from(value: u64) -> Self {
        Self {
            bytes: value.to_be_bytes(),
            length: 8,
        }
    }
}

impl Message {
    /// A message without token, options and payload.
    #[must_use]
    pub fn new(kind: Kind, code: Code, id: u16) -> Self {
        Self {
            kind,
            code,
            id,
            token: Token::default(),
            options: Vec::new(),
            payload: Vec::new(),
        }
    }

    /// The type and id of a datagram that has a valid header, to reject it if it is malformed.
    #[must_use]
    pub fn header(datagram: &[u8]) -> Option<(Kind, u16)> {
        let &[first, _, high, low] = datagram.first_chunk()?;
        let kind = match first >> 4 {
            4 => Kind::Confirmable,
            5 => Kind::NonConfirmable,
            6 => Kind::Acknowledgement,
            7 => Kind::Reset,
            _ => return None,
        };
        Some((kind, u16::from_be_bytes([high, low])))
    }

    /// Decodes a datagram.
    ///
    /// # Errors
    /// If it has a message format error.
    pub fn decode(datagram: &[u8]) -> Result<Self, DecodeError> {
        let (&[first, code, ..], mut rest) = datagram
            .split_first_chunk::<4>()
            .ok_or(DecodeError::Truncated)?;
        let (kind, id) = Self::header(datagram).ok_or(DecodeError::Version)?;
        let mut message = Self::new(kind, Code(code), id);
        if first & 15 > 8 {
            return Err(DecodeError::TokenLength);
        }
        if message.code == Code::EMPTY && !rest.is_empty() {
            return Err(DecodeError::NotEmpty);
        }
        message.token = Token::new(take(&mut rest, (first & 15).into())?).unwrap_or_default();
        let mut number = 0;
        while let Some(&head) = rest.split_off_first() {
            if head == 0xff {
                if rest.is_empty() {
                    return Err(DecodeError::EmptyPayload);
                }
                message.payload = rest.to_vec();
                break;
            }
            if message.options.len() == OPTIONS_MAX {
                return Err(DecodeError::TooManyOptions);
            }
            let delta = extended(head >> 4, &mut rest)?;
            number = delta.checked_add(number).ok_or(DecodeError::OptionHeader)?;
            let length = extended(head & 15, &mut rest)?;
            message
                .options
                .push((number, take(&mut rest, length.into())?.to_vec()));
        }
        Ok(message)
    }

    /// The datagram of this message.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.payload.len() + 32);
        out.extend([
            0x40 | ((self.kind as u8) << 4) | self.token.length,
            self.code.0,
        ]);
        out.extend(self.id.to_be_bytes());
        out.extend(self.token.as_bytes());
        let mut previous = 0;
        for (number, value) in &self.options {
            let fields = [
                number - previous,
                u16::try_from(value.len()).unwrap_or(u16::MAX),
            ];
            let [delta, length] = fields.map(|field| match field {
                0..13 => field.to_le_bytes()[0],
                13..269 => 13,
                _ => 14,
            });
            out.push((delta << 4) | length);
            for field in fields {
                match field {
                    0..13 => {}
                    13..269 => out.push((field - 13).to_le_bytes()[0]),
                    _ => out.extend((field - 269).to_be_bytes()),
                }
            }
            out.extend(value.iter().take(u16::MAX.into()));
            previous = *number;
        }
        if !self.payload.is_empty() {
            out.push(0xff);
            out.extend(&self.payload);
        }
        out
    }

    /// Adds an option after those of the same number. At most 65535 bytes of it are encoded.
    pub fn add(&mut self, number: u16, value: impl Into<Vec<u8>>) {
        let at = self.options.partition_point(|(other, _)| *other <= number);
        self.options.insert(at, (number, value.into()));
    }

    /// Removes every option of this number.
    pub fn remove(&mut self, number: u16) {
        self.options.retain(|(other, _)| *other != number);
    }

    /// Sets an option to an unsigned integer, in its shortest form.
    pub fn set_uint(&mut self, number: u16, value: u32) {
        self.remove(number);
        let bytes = value
            .to_be_bytes()
            .into_iter()
            .skip_while(|byte| *byte == 0);
        self.add(number, bytes.collect::<Vec<_>>());
    }

    /// The numbers of all options, in order.
    pub fn numbers(&self) -> impl Iterator<Item = u16> {
        self.options.iter().map(|(number, _)| *number)
    }

    /// The values of the options of this number.
    pub fn values(&self, number: u16) -> impl Iterator<Item = &[u8]> {
        let options = self
            .options
            .iter()
            .filter(move |(other, _)| *other == number);
        options.map(|(_, value)| value.as_slice())
    }

    /// The first option of this number as an unsigned integer; `None` if absent or too long.
    #[must_use]
    pub fn uint(&self, number: u16) -> Option<u32> {
        let value = self
            .values(number)
            .next()
            .filter(|value| value.len() <= 4)?;
        Some(
            value
                .iter()
                .fold(0, |sum, byte| (sum << 8) | u32::from(*byte)),
        )
    }

    /// The segments of the Uri-Path; `None` if one is not UTF-8.
    #[must_use]
    pub fn path(&self) -> Option<Vec<&str>> {
        self.values(option::URI_PATH)
            .map(|segment| str::from_utf8(segment).ok())
            .collect()
    }

    /// The Uri-Query arguments that are UTF-8, as name and value. A missing value is empty.
    pub fn queries(&self) -> impl Iterator<Item = (&str, &str)> {
        let arguments = self.values(option::URI_QUERY).flat_map(str::from_utf8);
        arguments.map(|argument| argument.split_once('=').unwrap_or((argument, "")))
    }

    /// The value of the first Uri-Query argument of this name.
    #[must_use]
    pub fn query(&self, name: &str) -> Option<&str> {
        self.queries()
            .find_map(|(other, value)| (other == name).then_some(value))
    }
}

fn take<'a>(rest: &mut &'a [u8], count: usize) -> Result<&'a [u8], DecodeError> {
    rest.split_off(..count).ok_or(DecodeError::Truncated)
}

/// An option's delta or length, of which `nibble` is the part in its first byte.
fn extended(nibble: u8, rest: &mut &[u8]) -> Result<u16, DecodeError> {
    let (count, base) = match nibble {
        0..13 => return Ok(nibble.into()),
        13 => (1, 13),
        14 => (2, 269),
        _ => return Err(DecodeError::OptionHeader),
    };
    let value = take(rest, count)?
        .iter()
        .fold(0, |sum, byte| (sum << 8) | u16::from(*byte));
    value.checked_add(base).ok_or(DecodeError::OptionHeader)
}
