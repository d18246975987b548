//! Topic patterns of ACL rules, with placeholders for client properties.

use core::fmt;
use core::net::IpAddr;
use std::io::Write as _;

use shard_engine::{ClientAttributes, Principal};
use wire_message::TopicRef;

/// A client property that is substituted literally into a topic level.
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
    /// `${listener}`, such as `tcp:default`.
    Listener,
    /// `${peerhost}`.
    PeerHost,
    /// `${username}`.
    Username,
    /// `${zone}`: the listener's zone.
    Zone,
}

/// Maximum length of a formatted IPv6 address.
const ADDRESS_BYTES_MAX: usize = 39;

impl Placeholder {
    /// Parses the name inside `${...}`.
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
                // An invalid attribute name could never match, so it must be a typo.
                ClientAttributes::is_valid_name(name).then(|| Self::Attribute(name.into()))?
            }
        })
    }

    /// Whether the client has a value that is safe to use within one level. A wildcard or slash
    /// would widen the rule, and a leading `$` would reach the broker's own topics. In a list, every
    /// member must be safe.
    pub(crate) fn has_value(&self, principal: &Principal<'_>) -> bool {
        self.test_value(principal, is_single_level, |name| {
            has_only_safe_values(principal, name)
        })
    }

    /// Whether the topic level equals `before`, the client's value and `after`, concatenated. In a
    /// list, any safe member will do.
    pub(crate) fn matches_level(
        &self,
        level: &[u8],
        before: &str,
        after: &str,
        principal: &Principal<'_>,
    ) -> bool {
        // A topic level has no wildcards or slashes, so a value that has them cannot match.
        self.test_value(
            principal,
            |name| !name.is_empty() && is_concatenation(level, before, name, after),
            |name| any_value_matches(principal, name, level, before, after),
        )
    }

    /// Applies `predicate` to the client's value. False if the value is missing or starts with `$`.
    /// An attribute can have several values, so `test_attribute` gets its name instead.
    fn test_value(
        &self,
        principal: &Principal<'_>,
        predicate: impl Fn(&str) -> bool,
        test_attribute: impl Fn(&str) -> bool,
    ) -> bool {
        let name = match self {
            Self::Attribute(name) => return test_attribute(name),
            Self::CertificateName => principal.certificate().map(|it| &*it.common_name),
            Self::CertificateSubject => principal.certificate().map(|it| &*it.subject),
            Self::ClientId => Some(principal.client),
            Self::Listener => Some(principal.listener),
            Self::PeerHost => return test_address(principal.address, &predicate),
            Self::Username => principal.username.filter(|_| principal.is_user),
            Self::Zone => Some(principal.zone),
        };
        name.is_some_and(|name| !name.starts_with('$') && predicate(name))
    }
}

fn is_single_level(value: &str) -> bool {
    TopicRef::new(value).is_ok() && !value.contains('/')
}

fn is_safe(value: &str) -> bool {
    !value.starts_with('$') && is_single_level(value)
}

/// Whether the attribute is set, and each of its values can be a topic level.
fn has_only_safe_values(principal: &Principal<'_>, name: &str) -> bool {
    principal.grant.is_some_and(|grant| {
        let mut values = grant.attributes.values(name);
        values.next().is_some_and(is_safe) && values.all(is_safe)
    })
}

fn any_value_matches(
    principal: &Principal<'_>,
    name: &str,
    level: &[u8],
    before: &str,
    after: &str,
) -> bool {
    principal.grant.is_some_and(|grant| {
        let mut values = grant.attributes.values(name);
        values.any(|value| is_concatenation(level, before, value, after) && is_safe(value))
    })
}

/// Formats the address on the stack to avoid an allocation.
fn test_address(address: IpAddr, predicate: &dyn Fn(&str) -> bool) -> bool {
    let mut text = [0; ADDRESS_BYTES_MAX];
    let mut unused = &mut text[..];
    let is_written = write!(unused, "{address}").is_ok();
    let length = ADDRESS_BYTES_MAX - unused.len();
    let text = core::str::from_utf8(&text[..length]);
    is_written && text.is_ok_and(predicate)
}

/// One level of a pattern.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Level {
    /// A prefix, a placeholder and a suffix.
    Placeholder(Box<str>, Placeholder, Box<str>),
    /// Literal text.
    Literal(Box<str>),
    /// `+`: any one level.
    SingleWildcard,
    /// `#`: zero or more levels.
    MultiWildcard,
}

/// A topic pattern of a rule.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Pattern {
    /// `eq`: an exact string, in which wildcards are literal.
    Exactly(Box<str>),
    /// A topic filter.
    Filter(Vec<Level>),
}

/// Why a topic pattern is invalid.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum PatternError {
    /// The pattern is empty.
    #[error("is empty")]
    Empty,
    /// A level has more than one placeholder.
    #[error("has more than one placeholder in a level")]
    Placeholders,
    /// A placeholder is unknown or not closed.
    #[error(
        "has an unknown placeholder; supported are ${{cert_common_name}}, ${{cert_subject}}, ${{clientid}}, ${{listener}}, ${{peerhost}}, \
         ${{username}}, ${{zone}} and ${{client_attrs.<name>}}"
    )]
    Unknown,
    /// A wildcard is misplaced, as in `a+` or `#/a`.
    #[error("has a wildcard that does not fill a whole level, or levels after #")]
    Wildcard,
}

impl Pattern {
    /// Parses a topic filter with placeholders.
    ///
    /// # Errors
    ///
    /// [`PatternError`].
    pub fn parse(text: &str) -> Result<Self, PatternError> {
        if text.is_empty() {
            return Err(PatternError::Empty);
        }
        let levels: Vec<Level> = text.split('/').map(level).collect::<Result<_, _>>()?;
        let rest = levels
            .iter()
            .position(|level| *level == Level::MultiWildcard);
        if rest.is_some_and(|at| at + 1 < levels.len()) {
            return Err(PatternError::Wildcard);
        }
        Ok(Self::Filter(levels))
    }
}

fn level(text: &str) -> Result<Level, PatternError> {
    match text {
        "+" => return Ok(Level::SingleWildcard),
        "#" => return Ok(Level::MultiWildcard),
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
    Ok(Level::Placeholder(before.into(), placeholder, after.into()))
}

/// Whether `level` is the concatenation of `before`, `value` and `after`.
pub(crate) fn is_concatenation(level: &[u8], before: &str, value: &str, after: &str) -> bool {
    // The usual case. Stripping even an empty prefix and suffix costs time.
    if before.is_empty() && after.is_empty() {
        return level == value.as_bytes();
    }
    let rest = level.strip_prefix(before.as_bytes());
    let middle = rest.and_then(|rest| rest.strip_suffix(after.as_bytes()));
    middle == Some(value.as_bytes())
}

/// Writes the name without `${` and `}`.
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

/// Writes the pattern's source text.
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
                Level::Placeholder(before, placeholder, after) => {
                    write!(f, "{before}${{{placeholder}}}{after}")?;
                }
                Level::Literal(text) => f.write_str(text)?,
                Level::SingleWildcard => f.write_str("+")?,
                Level::MultiWildcard => f.write_str("#")?,
            }
        }
        Ok(())
    }
}
