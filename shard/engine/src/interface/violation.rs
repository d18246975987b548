//! The rules of MQTT that a connected client can break, as `skein why` names them.

use wire_mqtt::{DecodeError, ReasonCode, Version};

/// A mistake for which a client is disconnected.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Violation {
    Malformed(DecodeError),
    SecondConnect,
    UnknownAlias,
    EmptyFilter,
    SharedNoLocal,
    WrongAcknowledgement,
    EarlyPubrel,
    RaisedExpiry,
    OtherAuthenticationMethod,
    UnexpectedAuth,
}

impl Violation {
    /// The reason code of the DISCONNECT.
    pub(crate) const fn reason_code(self) -> ReasonCode {
        if let Self::Malformed(error) = self {
            error.reason_code()
        } else {
            ReasonCode::ProtocolError
        }
    }

    /// The mistake, and the statement of the standard or the closest section.
    fn rule(self, version: Version) -> (String, &'static str) {
        let (mistake, statement) = match self {
            Self::Malformed(error) => return (error.to_string(), error.statement(version)),
            Self::SecondConnect => ("second CONNECT on one connection", "3.1.0-2"),
            Self::UnknownAlias => ("topic alias has not been set on this connection", "3.3.4"),
            Self::EmptyFilter => ("topic filter is empty", "4.7.3-1"),
            Self::SharedNoLocal => ("No Local is set for a shared subscription", "3.8.3-4"),
            Self::WrongAcknowledgement => (
                "acknowledgement of the wrong type for the message in flight",
                "4.3",
            ),
            Self::EarlyPubrel => ("PUBREL was sent before PUBREC had arrived", "4.3.3"),
            Self::RaisedExpiry => (
                "DISCONNECT sets a session expiry interval, although that of CONNECT was zero",
                "3.14.2.2.2",
            ),
            Self::OtherAuthenticationMethod => (
                "AUTH does not have the authentication method of CONNECT",
                "4.12.1-1",
            ),
            Self::UnexpectedAuth => (
                "AUTH continues an authentication that has not begun",
                "4.12.1",
            ),
        };
        (mistake.to_owned(), statement)
    }

    /// The Reason String of the DISCONNECT.
    pub(crate) fn mistake(self) -> String {
        self.rule(Version::V5).0
    }

    /// The mistake and the rule, such as `topic name contains a wildcard [MQTT-3.3.2-2]`.
    pub(crate) fn describe(self, version: Version) -> String {
        let (mistake, statement) = self.rule(version);
        match statement.rsplit(' ').next().unwrap_or_default() {
            number if number.contains('-') => format!("{mistake} [MQTT-{number}]"),
            section => format!("{mistake} [MQTT section {section}]"),
        }
    }
}
