//! Topics of a rule: what they match, with the client's own names in them.

use core::fmt;
use core::net::IpAddr;
use std::io::Write as _;

use shard_engine::{ClientAttributes, Principal};
use wire_message::TopicRef;

/// Something about the client that stands for itself in a topic.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Placeholder {
    /// `${client_attrs.<name>}`.
    Attribute(Box<str>),
    /// `${cert_common_name}`.
    CertificateName,
    /// `${cert_subject}`.
    CertificateSubject,
    /// `${clientid}`.
    ClientId,
    /// `${listener}`: `tcp:default`.
    Listener,
    /// `${peerhost}`.
    PeerHost,
    /// `${username}`.
    Username,
    /// `${zone}`: that of the listener.
    Zone,
}

/// Bytes of the longest address, one of IPv6.
const ADDRESS_BYTES_MAX: usize = 39;

impl Placeholder {
    /// The one that is written so between the braces.
    pub(crate) fn named(word: &str) -> Option<Self> {
        Some(match word {
            "cert_common_name" => Self::CertificateName,
            "cert_subject" => Self::CertificateSubject,
            "clientid" => Self::ClientId,
            "listener" => Self::Listener,
            "peerhost" => Self::PeerHost,
            "username" => Self::Username,
            "zone" => Self::Zone,
            _ => {
                let name = word.strip_prefix("client_attrs.")?;
                // One that no client can have would be a mistake in writing.
                ClientAttributes::can_have(name).then(|| Self::Attribute(name.into()))?
            }
        })
    }

    /// Whether it stands for something that can be a part of one level. A name with a wildcard or a slash would
    /// mean more than itself, and one that begins with a dollar sign would be the broker's own.
    pub(crate) fn has_value(&self, who: &Principal<'_>) -> bool {
        self.is_name(who, |name| {
            TopicRef::new(name).is_ok() && !name.contains('/')
        })
    }

    /// Whether its value between `before` and `after` is `level`, one of a topic.
    pub(crate) fn fills(
        &self,
        level: &[u8],
        before: &str,
        after: &str,
        who: &Principal<'_>,
    ) -> bool {
        // No look for wildcards and slashes: a level has none, so neither has a part of it.
        self.is_name(who, |name| {
            !name.is_empty() && is_filled(level, before, name, after)
        })
    }

    /// Whether that is true of what it stands for, which does not begin with a dollar sign.
    #[inline]
    fn is_name(&self, who: &Principal<'_>, is_true: impl Fn(&str) -> bool) -> bool {
        let name = match self {
            Self::Attribute(name) => who.attribute(name),
            Self::CertificateName => who.certificate().map(|it| &*it.common_name),
            Self::CertificateSubject => who.certificate().map(|it| &*it.subject),
            Self::ClientId => Some(who.client),
            Self::Listener => Some(who.listener),
            Self::PeerHost => return is_true_of_address(who.address, &is_true),
            Self::Username => who.username.filter(|_| who.is_user),
            Self::Zone => Some(who.zone),
        };
        name.is_some_and(|name| !name.starts_with('$') && is_true(name))
    }
}

/// Writes the address without taking memory for it.
#[inline(never)]
fn is_true_of_address(address: IpAddr, is_true: &dyn Fn(&str) -> bool) -> bool {
    let mut text = [0; ADDRESS_BYTES_MAX];
    let mut left = &mut text[..];
    let is_written = write!(left, "{address}").is_ok();
    let length = ADDRESS_BYTES_MAX - left.len();
    let text = core::str::from_utf8(&text[..length]);
    is_written && text.is_ok_and(is_true)
}

/// One level of a pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Level {
    /// Text around a placeholder.
    Filled(Box<str>, Placeholder, Box<str>),
    /// This text.
    Literal(Box<str>),
    /// `+`: any one level.
    One,
    /// `#`: any levels, none included.
    Rest,
}

/// Topics of a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pattern {
    /// `eq`: this text and nothing else, wildcards included.
    Exactly(Box<str>),
    /// What the filter matches.
    Filter(Vec<Level>),
}

/// A text that is no pattern.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// There is nothing.
    #[error("is empty")]
    Empty,
    /// More than one in one level.
    #[error("has more than one placeholder in a level")]
    Placeholders,
    /// Not one of ours.
    #[error(
        "has an unknown placeholder; supported are ${{cert_common_name}}, ${{cert_subject}}, ${{clientid}}, ${{listener}}, ${{peerhost}}, \
         ${{username}}, ${{zone}} and ${{client_attrs.<name>}}"
    )]
    Unknown,
    /// As in `a+` or `#/a`.
    #[error("has a wildcard that does not fill a whole level, or levels after #")]
    Wildcard,
}

impl Pattern {
    /// Reads a topic filter with placeholders.
    ///
    /// # Errors
    ///
    /// [`PatternError`].
    pub fn parse(text: &str) -> Result<Self, PatternError> {
        if text.is_empty() {
            return Err(PatternError::Empty);
        }
        let levels: Vec<Level> = text.split('/').map(level).collect::<Result<_, _>>()?;
        let rest = levels.iter().position(|level| *level == Level::Rest);
        if rest.is_some_and(|at| at + 1 < levels.len()) {
            return Err(PatternError::Wildcard);
        }
        Ok(Self::Filter(levels))
    }
}

fn level(text: &str) -> Result<Level, PatternError> {
    match text {
        "+" => return Ok(Level::One),
        "#" => return Ok(Level::Rest),
        _ if text.contains(['+', '#']) => return Err(PatternError::Wildcard),
        _ => {}
    }
    let Some((before, rest)) = text.split_once("${") else {
        return Ok(Level::Literal(text.into()));
    };
    let (name, after) = rest.split_once('}').ok_or(PatternError::Unknown)?;
    if after.contains("${") {
        return Err(PatternError::Placeholders);
    }
    let placeholder = Placeholder::named(name).ok_or(PatternError::Unknown)?;
    Ok(Level::Filled(before.into(), placeholder, after.into()))
}

/// Whether `level` is `before`, `value` and `after`.
pub(crate) fn is_filled(level: &[u8], before: &str, value: &str, after: &str) -> bool {
    // As in most, and to compare nothing takes time, too.
    if before.is_empty() && after.is_empty() {
        return level == value.as_bytes();
    }
    let rest = level.strip_prefix(before.as_bytes());
    let middle = rest.and_then(|rest| rest.strip_suffix(after.as_bytes()));
    middle == Some(value.as_bytes())
}

/// As it is written between the braces.
impl fmt::Display for Placeholder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Attribute(name) => write!(f, "client_attrs.{name}"),
            Self::CertificateName => f.write_str("cert_common_name"),
            Self::CertificateSubject => f.write_str("cert_subject"),
            Self::ClientId => f.write_str("clientid"),
            Self::Listener => f.write_str("listener"),
            Self::PeerHost => f.write_str("peerhost"),
            Self::Username => f.write_str("username"),
            Self::Zone => f.write_str("zone"),
        }
    }
}

/// As it was written.
impl fmt::Display for Pattern {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let levels = match self {
            Self::Exactly(text) => return write!(f, "eq {text}"),
            Self::Filter(levels) => levels,
        };
        for (at, level) in levels.iter().enumerate() {
            if at > 0 {
                f.write_str("/")?;
            }
            match level {
                Level::Filled(before, placeholder, after) => {
                    write!(f, "{before}${{{placeholder}}}{after}")?;
                }
                Level::Literal(text) => f.write_str(text)?,
                Level::One => f.write_str("+")?,
                Level::Rest => f.write_str("#")?,
            }
        }
        Ok(())
    }
}
