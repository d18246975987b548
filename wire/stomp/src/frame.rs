//! Frames and their encoding.

use std::borrow::Cow;
use std::io::Write as _;

/// A version of STOMP.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Version {
    /// 1.0: no escape sequences and no heart-beats.
    V10,
    /// 1.1.
    V11,
    /// 1.2: also escapes the carriage return.
    V12,
}

impl Version {
    /// All versions, the oldest first.
    pub const ALL: [Self; 3] = [Self::V10, Self::V11, Self::V12];

    /// As in the `version` header.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::V10 => "1.0",
            Self::V11 => "1.1",
            Self::V12 => "1.2",
        }
    }
}

/// The first line of a frame.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the standard names them")]
pub enum Command {
    Abort,
    Ack,
    Begin,
    Commit,
    Connect,
    Connected,
    Disconnect,
    Error,
    Message,
    Nack,
    Receipt,
    Send,
    Stomp,
    Subscribe,
    Unsubscribe,
}

impl Command {
    /// All commands in the order of their discriminants, as they are written.
    pub const ALL: [(Self, &'static str); 15] = [
        (Self::Abort, "ABORT"),
        (Self::Ack, "ACK"),
        (Self::Begin, "BEGIN"),
        (Self::Commit, "COMMIT"),
        (Self::Connect, "CONNECT"),
        (Self::Connected, "CONNECTED"),
        (Self::Disconnect, "DISCONNECT"),
        (Self::Error, "ERROR"),
        (Self::Message, "MESSAGE"),
        (Self::Nack, "NACK"),
        (Self::Receipt, "RECEIPT"),
        (Self::Send, "SEND"),
        (Self::Stomp, "STOMP"),
        (Self::Subscribe, "SUBSCRIBE"),
        (Self::Unsubscribe, "UNSUBSCRIBE"),
    ];

    /// As it is written.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        Self::ALL[self as usize].1
    }

    /// The version whose escape sequences apply to its headers.
    pub(crate) const fn escaping(self, version: Version) -> Version {
        match self {
            Self::Connect | Self::Connected | Self::Stomp => Version::V10,
            Self::Abort
            | Self::Ack
            | Self::Begin
            | Self::Commit
            | Self::Disconnect
            | Self::Error
            | Self::Message
            | Self::Nack
            | Self::Receipt
            | Self::Send
            | Self::Subscribe
            | Self::Unsubscribe => version,
        }
    }
}

/// A header's name and value, without escape sequences.
pub type Header<'a> = (Cow<'a, str>, Cow<'a, str>);

/// One frame.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Frame<'a> {
    /// Its command.
    pub command: Command,
    /// Its headers in order, without `content-length`.
    pub headers: Vec<Header<'a>>,
    /// Its body: any bytes.
    pub body: &'a [u8],
}

impl Frame<'_> {
    /// The value of a header. Of repeated headers, the first counts.
    #[must_use]
    pub fn header(&self, name: &str) -> Option<&str> {
        let found = self.headers.iter().find(|(own, _)| own == name);
        found.map(|(_, value)| &**value)
    }

    /// Appends the frame to `out`, as [`Self::write`] does.
    pub fn encode(&self, version: Version, out: &mut Vec<u8>) {
        let headers = self.headers.iter().map(|(name, value)| (&**name, &**value));
        Self::write(self.command, headers, self.body, version, out);
    }

    /// Appends a frame to `out`, with `content-length` if it is a MESSAGE or has a body.
    ///
    /// A header that `version` cannot express is left out, so that no value can forge another.
    pub fn write<'h>(
        command: Command,
        headers: impl IntoIterator<Item = (&'h str, &'h str)>,
        body: &[u8],
        version: Version,
        out: &mut Vec<u8>,
    ) {
        let version = command.escaping(version);
        out.extend_from_slice(command.as_str().as_bytes());
        out.push(b'\n');
        for (name, value) in headers {
            let start = out.len();
            let is_name = !name.is_empty() && name != "content-length";
            if is_name
                && (version != Version::V10 || !name.contains(':'))
                && escape(name, b':', version, out)
                && escape(value, b'\n', version, out)
            {
                continue;
            }
            out.truncate(start);
        }
        if command == Command::Message || !body.is_empty() {
            // Writing to a `Vec` cannot fail.
            _ = writeln!(out, "content-length:{}", body.len());
        }
        out.push(b'\n');
        out.extend_from_slice(body);
        out.push(0);
    }
}

/// Appends `text` and `end`; false if `text` cannot be expressed.
fn escape(text: &str, end: u8, version: Version, out: &mut Vec<u8>) -> bool {
    for byte in text.bytes() {
        match (byte, version) {
            (0, _) | (b'\n', Version::V10) | (b'\r', Version::V10 | Version::V11) => return false,
            (b'\r', _) => out.extend_from_slice(b"\\r"),
            (b'\n', _) => out.extend_from_slice(b"\\n"),
            (b':', Version::V11 | Version::V12) => out.extend_from_slice(b"\\c"),
            (b'\\', Version::V11 | Version::V12) => out.extend_from_slice(b"\\\\"),
            _ => out.push(byte),
        }
    }
    out.push(end);
    true
}
