//! Boolean expressions over client properties:
//! `listener == 'ssl:default' and not clientid ~ 'gw-.*'`.

mod parse;

use core::net::IpAddr;
use std::borrow::Cow;

use ipnet::IpNet;
use wire_mqtt::Version;

use crate::acl::Names;
use crate::credentials::AuthRequest;

pub use parse::ExpressionError;

/// A parsed predicate on a connecting client.
#[derive(Clone, Debug)]
pub struct Expression(Term);

/// A node of the syntax tree.
#[derive(Clone, Debug)]
enum Term {
    /// `and`.
    And(Vec<Self>),
    /// `or`.
    Or(Vec<Self>),
    /// `not`.
    Not(Box<Self>),
    /// The operand's value is in this set.
    InSet(Operand, Names),
    /// Both operands are equal and not empty.
    Equal(Operand, Operand),
    /// The client's address is in one of these networks.
    InNetworks(Vec<IpNet>),
}

/// An operand of a comparison.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Operand {
    /// `client_attrs.<name>`, as computed before authentication.
    Attribute(Box<str>),
    /// A built-in client property.
    Property(Property),
}

/// A client property that is available before authentication. A missing one is an empty string.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Property {
    AlternativeNames,
    CertificateName,
    CertificateSubject,
    ClientId,
    Fingerprint,
    Listener,
    PeerHost,
    Protocol,
    Username,
}

impl Expression {
    /// Evaluates the expression for a client.
    #[must_use]
    pub fn matches(&self, auth: &AuthRequest<'_>) -> bool {
        self.0.matches(auth)
    }

    /// The names of the attributes that the expression refers to.
    #[must_use]
    pub fn attributes(&self) -> Vec<&str> {
        let mut names = Vec::new();
        self.0.collect_attributes(&mut names);
        names
    }
}

impl Term {
    fn matches(&self, auth: &AuthRequest<'_>) -> bool {
        match self {
            Self::And(terms) => terms.iter().all(|term| term.matches(auth)),
            Self::Or(terms) => terms.iter().any(|term| term.matches(auth)),
            Self::Not(term) => !term.matches(auth),
            Self::InSet(operand, names) => operand.satisfies(auth, &|name| names.contains(name)),
            // Two missing values are not equal.
            Self::Equal(one, other) => one.satisfies(auth, &|one| {
                !one.is_empty() && other.satisfies(auth, &|other| one == other)
            }),
            Self::InNetworks(networks) => {
                let address = auth.peer.ip().to_canonical();
                networks.iter().any(|network| network.contains(&address))
            }
        }
    }

    fn collect_attributes<'a>(&'a self, names: &mut Vec<&'a str>) {
        let mut add = |operand: &'a Operand| {
            if let Operand::Attribute(name) = operand {
                names.push(name);
            }
        };
        match self {
            Self::And(terms) | Self::Or(terms) => {
                for term in terms {
                    term.collect_attributes(names);
                }
            }
            Self::Not(term) => term.collect_attributes(names),
            Self::InSet(operand, _) => add(operand),
            Self::Equal(one, other) => [one, other].into_iter().for_each(add),
            Self::InNetworks(_) => {}
        }
    }
}

impl Operand {
    /// Whether the value satisfies `predicate`. For `cert_san`, any one name is enough.
    fn satisfies(&self, auth: &AuthRequest<'_>, predicate: &dyn Fn(&str) -> bool) -> bool {
        if *self == Self::Property(Property::AlternativeNames)
            && let Some(presented) = auth.certificate
            && !presented.alternative_names.is_empty()
        {
            return presented
                .alternative_names
                .iter()
                .any(|name| predicate(name));
        }
        predicate(&self.evaluate(auth))
    }

    /// The operand's value for a client.
    fn evaluate<'a>(&self, auth: &AuthRequest<'a>) -> Cow<'a, str> {
        match self {
            Self::Attribute(name) => {
                let value = auth.attributes.and_then(|attributes| attributes.find(name));
                Cow::Borrowed(value.unwrap_or_default())
            }
            Self::Property(property) => property.evaluate(auth),
        }
    }
}

impl Property {
    pub(crate) const ALL: [Self; 9] = [
        Self::CertificateName,
        Self::Fingerprint,
        Self::AlternativeNames,
        Self::CertificateSubject,
        Self::ClientId,
        Self::Listener,
        Self::PeerHost,
        Self::Protocol,
        Self::Username,
    ];

    /// The property's name in expressions.
    pub(crate) const fn name(self) -> &'static str {
        match self {
            Self::AlternativeNames => "cert_san",
            Self::CertificateName => "cert_common_name",
            Self::CertificateSubject => "cert_subject",
            Self::ClientId => "clientid",
            Self::Fingerprint => "cert_fingerprint",
            Self::Listener => "listener",
            Self::PeerHost => "peerhost",
            Self::Protocol => "protocol",
            Self::Username => "username",
        }
    }

    /// Looks up a property by name.
    pub(crate) fn named(name: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|property| property.name() == name)
    }

    /// The property's value for a client. Multiple values are joined with commas.
    pub(crate) fn evaluate<'a>(self, auth: &AuthRequest<'a>) -> Cow<'a, str> {
        let presented = auth.certificate;
        Cow::Borrowed(match self {
            Self::AlternativeNames => {
                let names = presented.map(|certificate| certificate.alternative_names.join(","));
                return Cow::Owned(names.unwrap_or_default());
            }
            Self::CertificateName => presented.map_or("", |certificate| &certificate.common_name),
            Self::CertificateSubject => presented.map_or("", |certificate| &certificate.subject),
            Self::ClientId => auth.client,
            Self::Fingerprint => presented.map_or("", |certificate| &certificate.fingerprint),
            Self::Listener => auth.listener,
            Self::PeerHost => return Cow::Owned(address(auth.peer.ip())),
            Self::Protocol => match auth.version {
                Version::V31 => "3.1",
                Version::V311 => "3.1.1",
                Version::V5 => "5.0",
            },
            Self::Username => return auth.claimed_username(),
        })
    }
}

fn address(address: IpAddr) -> String {
    address.to_canonical().to_string()
}

#[cfg(test)]
mod tests;
