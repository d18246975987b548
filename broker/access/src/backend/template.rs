//! Texts with places for what is known of a client.

use core::net::SocketAddr;

use shard_engine::{AclRequest, Certificate, ClientAttributes};

/// What is known of a client that somebody is asked about.
#[derive(Clone, Copy)]
pub struct Facts<'a> {
    /// Client id.
    pub client: &'a str,
    /// User name, if any.
    pub username: Option<&'a str>,
    /// Password, if any.
    pub password: Option<&'a str>,
    /// The far end.
    pub peer: SocketAddr,
    /// What it wants to do, if it is connected.
    pub wish: Option<&'a AclRequest>,
    /// What else is known of it, if anything.
    pub attributes: Option<&'a ClientAttributes>,
    /// What its certificate says, if it has shown one.
    pub certificate: Option<&'a Certificate>,
    /// The listener it came through: `tcp:default`.
    pub listener: &'a str,
    /// The zone of that listener; empty: none.
    pub zone: &'a str,
}

/// What somebody is asked for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Who a client is.
    Authentication,
    /// What it may do.
    Authorization,
}

/// A text that is no template.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    /// It has no end.
    #[error("`${{` without `}}`")]
    Open,
    /// It stands for nothing here.
    #[error("unknown placeholder `${{{0}}}`")]
    Unknown(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Fact {
    Action,
    Attribute(Box<str>),
    CertificateName,
    CertificateSubject,
    ClientId,
    Listener,
    Password,
    PeerHost,
    PeerPort,
    Qos,
    Retain,
    Topic,
    Username,
    Zone,
}

#[derive(Clone, Debug)]
pub(super) enum Part {
    Fact(Fact),
    Text(Box<str>),
}

#[derive(Clone, Debug)]
pub(super) struct Template(pub(super) Vec<Part>);

impl<'a> Facts<'a> {
    fn attribute(&self, name: &str) -> Option<&'a str> {
        self.attributes?.find(name)
    }

    /// What its certificate says there; `None`: nothing.
    fn certified(&self, part: fn(&Certificate) -> &str) -> Option<&'a str> {
        self.certificate.map(part).filter(|text| !text.is_empty())
    }
}

impl Fact {
    fn named(name: &str, purpose: Purpose) -> Option<Self> {
        let is_wish = purpose == Purpose::Authorization;
        Some(match name {
            "cert_common_name" => Self::CertificateName,
            "cert_subject" => Self::CertificateSubject,
            "clientid" => Self::ClientId,
            "listener" => Self::Listener,
            "peerhost" => Self::PeerHost,
            "peerport" => Self::PeerPort,
            "username" => Self::Username,
            "zone" => Self::Zone,
            // Nobody keeps the password of a client that is connected.
            "password" if !is_wish => Self::Password,
            "action" if is_wish => Self::Action,
            "qos" if is_wish => Self::Qos,
            "retain" if is_wish => Self::Retain,
            "topic" if is_wish => Self::Topic,
            _ => {
                let name = name.strip_prefix("client_attrs.")?;
                ClientAttributes::can_have(name).then(|| Self::Attribute(name.into()))?
            }
        })
    }

    pub(super) const fn is_attribute(&self) -> bool {
        matches!(self, Self::Attribute(_))
    }

    pub(super) const fn is_certified(&self) -> bool {
        matches!(self, Self::CertificateName | Self::CertificateSubject)
    }

    pub(super) const fn is_client_id(&self) -> bool {
        matches!(self, Self::ClientId)
    }

    pub(super) const fn is_password(&self) -> bool {
        matches!(self, Self::Password)
    }

    pub(super) const fn is_username(&self) -> bool {
        matches!(self, Self::Username)
    }

    /// What is not there is an empty text.
    fn write(&self, facts: &Facts<'_>, write: &mut dyn FnMut(&str)) {
        let (action, topic, qos, retain) = match facts.wish {
            None => ("", "", "", ""),
            Some(AclRequest::Publish { topic, qos, retain }) => {
                let retain = if *retain { "true" } else { "false" };
                ("publish", &**topic, digit(qos.bits()), retain)
            }
            Some(AclRequest::Subscribe { filter, qos }) => {
                ("subscribe", &**filter, digit(qos.bits()), "")
            }
        };
        match self {
            Self::Action => write(action),
            Self::Attribute(name) => write(facts.attribute(name).unwrap_or_default()),
            Self::CertificateName => write(facts.certified(name_of).unwrap_or_default()),
            Self::CertificateSubject => write(facts.certified(subject).unwrap_or_default()),
            Self::ClientId => write(facts.client),
            Self::Listener => write(facts.listener),
            Self::Password => write(facts.password.unwrap_or_default()),
            Self::PeerHost => write(&facts.peer.ip().to_canonical().to_string()),
            Self::PeerPort => write(&facts.peer.port().to_string()),
            Self::Qos => write(qos),
            Self::Retain => write(retain),
            Self::Topic => write(topic),
            Self::Username => write(facts.username.unwrap_or_default()),
            Self::Zone => write(facts.zone),
        }
    }
}

impl Fact {
    /// What is known of the client; `None`: nothing.
    pub(super) fn value(&self, facts: &Facts<'_>) -> Option<String> {
        let is_known = match self {
            Self::Attribute(name) => facts.attribute(name).is_some(),
            Self::CertificateName => facts.certified(name_of).is_some(),
            Self::CertificateSubject => facts.certified(subject).is_some(),
            Self::Password => facts.password.is_some(),
            Self::Username => facts.username.is_some(),
            Self::Action | Self::Qos | Self::Topic => facts.wish.is_some(),
            Self::Retain => matches!(facts.wish, Some(AclRequest::Publish { .. })),
            Self::Zone => !facts.zone.is_empty(),
            Self::ClientId | Self::Listener | Self::PeerHost | Self::PeerPort => true,
        };
        let mut text = String::new();
        self.write(facts, &mut |value| text.push_str(value));
        is_known.then_some(text)
    }
}

fn name_of(certificate: &Certificate) -> &str {
    &certificate.common_name
}

fn subject(certificate: &Certificate) -> &str {
    &certificate.subject
}

fn digit(qos: u8) -> &'static str {
    ["0", "1", "2"].get(usize::from(qos)).copied().unwrap_or("")
}

impl Template {
    pub(super) fn parse(text: &str, purpose: Purpose) -> Result<Self, TemplateError> {
        let mut parts = Vec::new();
        let mut rest = text;
        while let Some((before, after)) = rest.split_once("${") {
            let (name, after) = after.split_once('}').ok_or(TemplateError::Open)?;
            let fact = Fact::named(name, purpose);
            let fact = fact.ok_or_else(|| TemplateError::Unknown(name.to_owned()))?;
            parts.push(Part::Text(before.into()));
            parts.push(Part::Fact(fact));
            rest = after;
        }
        parts.push(Part::Text(rest.into()));
        parts.retain(|part| !matches!(part, Part::Text(text) if text.is_empty()));
        Ok(Self(parts))
    }

    /// The text with what is known of a client in it, each value changed by `escape`.
    pub(super) fn fill(&self, facts: &Facts<'_>, escape: fn(&str, &mut String)) -> String {
        let mut text = String::new();
        for part in &self.0 {
            match part {
                Part::Fact(fact) => fact.write(facts, &mut |value| escape(value, &mut text)),
                Part::Text(part) => text.push_str(part),
            }
        }
        text
    }

    /// The same, `None` if something is not known.
    pub(super) fn fill_known(
        &self,
        facts: &Facts<'_>,
        escape: fn(&str, &mut String),
    ) -> Option<String> {
        let mut text = String::new();
        for part in &self.0 {
            match part {
                Part::Fact(fact) => escape(&fact.value(facts)?, &mut text),
                Part::Text(part) => text.push_str(part),
            }
        }
        Some(text)
    }

    /// Whether nothing in it stands for anything.
    pub(super) fn is_plain(&self) -> bool {
        self.0.iter().all(|part| matches!(part, Part::Text(_)))
    }

    /// The text before the first value.
    pub(super) fn start(&self) -> &str {
        match self.0.first() {
            Some(Part::Text(text)) => text,
            Some(Part::Fact(_)) | None => "",
        }
    }

    pub(super) fn has(&self, is_wanted: fn(&Fact) -> bool) -> bool {
        let mut parts = self.0.iter();
        parts.any(|part| matches!(part, Part::Fact(fact) if is_wanted(fact)))
    }
}

/// Never shows the password.
impl core::fmt::Debug for Facts<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("Facts")
            .field("client", &self.client)
            .field("username", &self.username)
            .field("wish", &self.wish)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::Facts;

    /// A client `c` that calls itself so.
    pub(in crate::backend) fn facts(username: Option<&str>) -> Facts<'_> {
        Facts {
            client: "c",
            username,
            password: None,
            peer: ([192, 0, 2, 1], 5000).into(),
            wish: None,
            attributes: None,
            certificate: None,
            listener: "tcp:default",
            zone: "",
        }
    }
}
