//! String templates with placeholders for client properties.

use core::net::SocketAddr;

use shard_engine::{AclRequest, Certificate, ClientAttributes};

/// The values that replace the placeholders in a backend request.
#[derive(Clone, Copy)]
pub struct TemplateValues<'a> {
    /// Client id.
    pub client: &'a str,
    /// User name, if any.
    pub username: Option<&'a str>,
    /// Password, if any.
    pub password: Option<&'a str>,
    /// The client's address and port.
    pub peer: SocketAddr,
    /// The action to authorize; `None` during authentication.
    pub acl_request: Option<&'a AclRequest>,
    /// Client attributes, if any.
    pub attributes: Option<&'a ClientAttributes>,
    /// The client certificate, if any.
    pub certificate: Option<&'a Certificate>,
    /// The listener's name, such as `tcp:default`.
    pub listener: &'a str,
    /// The listener's zone; empty if it has none.
    pub zone: &'a str,
    /// The listener's mount point with the client's values; empty if it has none.
    pub mountpoint: &'a str,
}

/// What a backend is used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Verifying a client's identity.
    Authentication,
    /// Deciding whether a client may publish or subscribe.
    Authorization,
}

/// Why a template is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum TemplateError {
    /// A placeholder is not closed.
    #[error("`${{` without `}}`")]
    Unclosed,
    /// A placeholder is unknown, or unavailable for this purpose.
    #[error("unknown placeholder `${{{0}}}`")]
    Unknown(String),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Variable {
    /// The action as a number: 1 to subscribe, 2 to publish.
    Access,
    Action,
    Attribute(Box<str>),
    CertificateName,
    CertificateSubject,
    ClientId,
    Listener,
    Mountpoint,
    Password,
    PeerHost,
    PeerPort,
    Protocol,
    Qos,
    Retain,
    Topic,
    Username,
    Zone,
}

#[derive(Clone, Debug)]
pub(super) enum Part {
    Variable(Variable),
    Text(Box<str>),
}

#[derive(Clone, Debug)]
pub(super) struct Template(pub(super) Vec<Part>);

impl<'a> TemplateValues<'a> {
    fn attribute(&self, name: &str) -> Option<&'a str> {
        self.attributes?.find(name)
    }

    /// A field of the client certificate; `None` if it is missing or empty.
    fn certificate_field(&self, part: fn(&Certificate) -> &str) -> Option<&'a str> {
        self.certificate.map(part).filter(|text| !text.is_empty())
    }
}

impl Variable {
    fn named(name: &str, purpose: Purpose) -> Option<Self> {
        let is_authorization = purpose == Purpose::Authorization;
        Some(match name {
            "cert_common_name" => Self::CertificateName,
            "cert_subject" => Self::CertificateSubject,
            "clientid" => Self::ClientId,
            "listener" => Self::Listener,
            "peerhost" => Self::PeerHost,
            "peerport" => Self::PeerPort,
            "proto_name" => Self::Protocol,
            "username" => Self::Username,
            "zone" => Self::Zone,
            // The password is discarded after authentication.
            "password" if !is_authorization => Self::Password,
            "action" if is_authorization => Self::Action,
            "access" if is_authorization => Self::Access,
            "mountpoint" if is_authorization => Self::Mountpoint,
            "qos" if is_authorization => Self::Qos,
            "retain" if is_authorization => Self::Retain,
            "topic" if is_authorization => Self::Topic,
            _ => {
                let name = name.strip_prefix("client_attrs.")?;
                ClientAttributes::is_valid_name(name).then(|| Self::Attribute(name.into()))?
            }
        })
    }

    pub(super) const fn is_attribute(&self) -> bool {
        matches!(self, Self::Attribute(_))
    }

    pub(super) const fn is_certificate_field(&self) -> bool {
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

    /// Writes the value, or an empty string if it is missing.
    fn write(&self, inputs: &TemplateValues<'_>, write: &mut dyn FnMut(&str)) {
        let (action, topic, qos, retain) = match inputs.acl_request {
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
            Self::Access => write(if action == "publish" { "2" } else { "1" }),
            Self::Action => write(action),
            Self::Attribute(name) => write(inputs.attribute(name).unwrap_or_default()),
            Self::CertificateName => {
                write(inputs.certificate_field(subject_cn).unwrap_or_default());
            }
            Self::CertificateSubject => {
                write(inputs.certificate_field(subject).unwrap_or_default());
            }
            Self::ClientId => write(inputs.client),
            Self::Listener => write(inputs.listener),
            Self::Mountpoint => write(inputs.mountpoint),
            Self::Password => write(inputs.password.unwrap_or_default()),
            Self::PeerHost => write(&inputs.peer.ip().to_canonical().to_string()),
            Self::PeerPort => write(&inputs.peer.port().to_string()),
            Self::Protocol => write(protocol(inputs.listener)),
            Self::Qos => write(qos),
            Self::Retain => write(retain),
            Self::Topic => write(topic),
            Self::Username => write(inputs.username.unwrap_or_default()),
            Self::Zone => write(inputs.zone),
        }
    }
}

impl Variable {
    /// The value for this client, if it has one.
    pub(super) fn value(&self, inputs: &TemplateValues<'_>) -> Option<String> {
        let is_known = match self {
            Self::Attribute(name) => inputs.attribute(name).is_some(),
            Self::CertificateName => inputs.certificate_field(subject_cn).is_some(),
            Self::CertificateSubject => inputs.certificate_field(subject).is_some(),
            Self::Password => inputs.password.is_some(),
            Self::Username => inputs.username.is_some(),
            Self::Access | Self::Action | Self::Mountpoint | Self::Qos | Self::Topic => {
                inputs.acl_request.is_some()
            }
            Self::Retain => matches!(inputs.acl_request, Some(AclRequest::Publish { .. })),
            Self::Zone => !inputs.zone.is_empty(),
            Self::ClientId | Self::Listener | Self::PeerHost | Self::PeerPort | Self::Protocol => {
                true
            }
        };
        let mut text = String::new();
        self.write(inputs, &mut |value| text.push_str(value));
        is_known.then_some(text)
    }
}

/// EMQX's name for a listener's protocol. The name of a gateway's listener begins with the gateway.
fn protocol(listener: &str) -> &str {
    match listener.split(':').next() {
        Some(gateway @ ("coap" | "lwm2m" | "stomp")) => gateway,
        Some("mqttsn") => "mqtt-sn",
        _ => "mqtt",
    }
}

fn subject_cn(certificate: &Certificate) -> &str {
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
            let (name, after) = after.split_once('}').ok_or(TemplateError::Unclosed)?;
            let variable = Variable::named(name, purpose);
            let variable = variable.ok_or_else(|| TemplateError::Unknown(name.to_owned()))?;
            parts.push(Part::Text(before.into()));
            parts.push(Part::Variable(variable));
            rest = after;
        }
        parts.push(Part::Text(rest.into()));
        parts.retain(|part| !matches!(part, Part::Text(text) if text.is_empty()));
        Ok(Self(parts))
    }

    /// Substitutes each value through `escape`. Missing values become empty strings.
    pub(super) fn fill(
        &self,
        inputs: &TemplateValues<'_>,
        escape: fn(&str, &mut String),
    ) -> String {
        let mut text = String::new();
        for part in &self.0 {
            match part {
                Part::Variable(variable) => {
                    variable.write(inputs, &mut |value| escape(value, &mut text));
                }
                Part::Text(part) => text.push_str(part),
            }
        }
        text
    }

    /// Like [`Self::fill`], but returns `None` if a value is missing.
    pub(super) fn fill_required(
        &self,
        inputs: &TemplateValues<'_>,
        escape: fn(&str, &mut String),
    ) -> Option<String> {
        let mut text = String::new();
        for part in &self.0 {
            match part {
                Part::Variable(variable) => escape(&variable.value(inputs)?, &mut text),
                Part::Text(part) => text.push_str(part),
            }
        }
        Some(text)
    }

    /// Whether there are no placeholders.
    pub(super) fn is_constant(&self) -> bool {
        self.0.iter().all(|part| matches!(part, Part::Text(_)))
    }

    /// The text before the first placeholder.
    pub(super) fn prefix(&self) -> &str {
        match self.0.first() {
            Some(Part::Text(text)) => text,
            Some(Part::Variable(_)) | None => "",
        }
    }

    /// Whether any placeholder satisfies `predicate`.
    pub(super) fn has(&self, predicate: impl Fn(&Variable) -> bool + Copy) -> bool {
        let mut parts = self.0.iter();
        parts.any(|part| matches!(part, Part::Variable(variable) if predicate(variable)))
    }
}

/// Never shows the password.
impl core::fmt::Debug for TemplateValues<'_> {
    fn fmt(&self, f: &mut core::fmt::Formatter<'_>) -> core::fmt::Result {
        f.debug_struct("TemplateValues")
            .field("client", &self.client)
            .field("username", &self.username)
            .field("acl_request", &self.acl_request)
            .finish_non_exhaustive()
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::TemplateValues;

    /// The values for client `c` with this user name.
    pub(in crate::backend) fn inputs(username: Option<&str>) -> TemplateValues<'_> {
        TemplateValues {
            client: "c",
            username,
            password: None,
            peer: ([192, 0, 2, 1], 5000).into(),
            acl_request: None,
            attributes: None,
            certificate: None,
            listener: "tcp:default",
            zone: "",
            mountpoint: "",
        }
    }
}
