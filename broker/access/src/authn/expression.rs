//! What has to be true of a client: `listener == 'ssl:default' and not clientid ~ 'gw-.*'`.

mod parse;

use core::net::IpAddr;
use std::borrow::Cow;

use ipnet::IpNet;
use wire_mqtt::Version;

use crate::acl::Names;
use crate::credentials::AuthRequest;

pub use parse::ExpressionError;

/// Something that is true of a client or not. Immutable.
#[derive(Clone, Debug)]
pub struct Expression(Term);

/// A part of it.
#[derive(Clone, Debug)]
enum Term {
    /// All of these are true.
    All(Vec<Self>),
    /// One of these is.
    Any(Vec<Self>),
    /// This is not.
    Not(Box<Self>),
    /// Something is one of these names.
    Named(Subject, Names),
    /// Two things are the same, and there.
    Same(Subject, Subject),
    /// The client's address is in one of these networks.
    Within(Vec<IpNet>),
}

/// What can be asked about.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Subject {
    /// `client_attrs.<name>`, as far as it is made of what is known by then.
    Attribute(Box<str>),
    /// What is known of every client.
    Property(Property),
}

/// What is known of a client before it has proved anything. What there is not is an empty text.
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
    /// Whether it is true of a client.
    #[must_use]
    pub fn holds(&self, auth: &AuthRequest<'_>) -> bool {
        self.0.holds(auth)
    }

    /// The names of attributes that it asks about.
    #[must_use]
    pub fn attributes(&self) -> Vec<&str> {
        let mut names = Vec::new();
        self.0.name_attributes(&mut names);
        names
    }
}

impl Term {
    fn holds(&self, auth: &AuthRequest<'_>) -> bool {
        match self {
            Self::All(terms) => terms.iter().all(|term| term.holds(auth)),
            Self::Any(terms) => terms.iter().any(|term| term.holds(auth)),
            Self::Not(term) => !term.holds(auth),
            Self::Named(subject, names) => subject.is(auth, &|name| names.contain(name)),
            // Two names that are missing are not the same one.
            Self::Same(one, other) => one.is(auth, &|one| {
                !one.is_empty() && other.is(auth, &|other| one == other)
            }),
            Self::Within(networks) => {
                let address = auth.peer.ip().to_canonical();
                networks.iter().any(|network| network.contains(&address))
            }
        }
    }

    fn name_attributes<'a>(&'a self, names: &mut Vec<&'a str>) {
        let mut note = |subject: &'a Subject| {
            if let Subject::Attribute(name) = subject {
                names.push(name);
            }
        };
        match self {
            Self::All(terms) | Self::Any(terms) => {
                for term in terms {
                    term.name_attributes(names);
                }
            }
            Self::Not(term) => term.name_attributes(names),
            Self::Named(subject, _) => note(subject),
            Self::Same(one, other) => [one, other].into_iter().for_each(note),
            Self::Within(_) => {}
        }
    }
}

impl Subject {
    /// Whether something is true of it; of several names, whether it is of one.
    fn is(&self, auth: &AuthRequest<'_>, is_true: &dyn Fn(&str) -> bool) -> bool {
        if *self == Self::Property(Property::AlternativeNames)
            && let Some(shown) = auth.certificate
            && !shown.alternative_names.is_empty()
        {
            return shown.alternative_names.iter().any(|name| is_true(name));
        }
        is_true(&self.of(auth))
    }

    /// What it is for a client.
    fn of<'a>(&self, auth: &AuthRequest<'a>) -> Cow<'a, str> {
        match self {
            Self::Attribute(name) => {
                let known = auth.attributes.and_then(|attributes| attributes.find(name));
                Cow::Borrowed(known.unwrap_or_default())
            }
            Self::Property(property) => property.of(auth),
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

    /// As it is written.
    pub(crate) const fn word(self) -> &'static str {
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

    /// The one that is written so.
    pub(crate) fn named(word: &str) -> Option<Self> {
        Self::ALL
            .into_iter()
            .find(|property| property.word() == word)
    }

    /// What it is for a client; several names have commas between them.
    pub(crate) fn of<'a>(self, auth: &AuthRequest<'a>) -> Cow<'a, str> {
        let shown = auth.certificate;
        Cow::Borrowed(match self {
            Self::AlternativeNames => {
                let names = shown.map(|certificate| certificate.alternative_names.join(","));
                return Cow::Owned(names.unwrap_or_default());
            }
            Self::CertificateName => shown.map_or("", |certificate| &certificate.common_name),
            Self::CertificateSubject => shown.map_or("", |certificate| &certificate.subject),
            Self::ClientId => auth.client,
            Self::Fingerprint => shown.map_or("", |certificate| &certificate.fingerprint),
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
