//! The credentials of a client's MQTT connection, and which requests may use it.

use wire_coap::{Code, Message};
use wire_mqtt::{Connect, Version};

use super::request::{Operation, Refusal};
use super::{Coap, connection_of};

/// The credentials of the MQTT connection.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Identity {
    client_id: Option<Box<str>>,
    username: Option<Box<str>>,
    password: Option<Box<str>>,
    /// Set in connection mode.
    pub(super) token: Option<u64>,
}

impl Identity {
    /// The credentials in the query of a request.
    pub(super) fn of(request: &Message) -> Self {
        let [client_id, username, password] =
            ["clientid", "username", "password"].map(|name| request.query(name).map(Box::from));
        Self {
            client_id,
            username,
            password,
            token: None,
        }
    }

    /// The identity to connect with first, or `None` if `request` may use this connection.
    pub(super) fn replacement(
        &self,
        request: &Message,
        operation: &Operation,
        is_open: bool,
        settings: &Coap,
    ) -> Result<Option<Self>, Refusal> {
        let opens = matches!(operation, Operation::Connect);
        let needs_token = settings.connection_required
            || self.token.is_some()
            || request.query("token").is_some()
            || matches!(operation, Operation::Heartbeat | Operation::Disconnect);
        if needs_token && !opens {
            let refusal = (Code::BAD_REQUEST, "wrong or missing clientid or token");
            return self.has_token(request).then_some(None).ok_or(refusal);
        }
        let new = Self::of(request);
        if opens && new.client_id.as_deref().is_none_or(str::is_empty) {
            return Err((Code::BAD_REQUEST, "clientid is missing"));
        }
        Ok((opens || !is_open || new != *self).then_some(new))
    }

    pub(super) fn has_token(&self, request: &Message) -> bool {
        connection_of(request).is_some_and(|(id, token)| {
            self.token.is_some()
                && token.parse().ok() == self.token
                && Some(id) == self.client_id.as_deref()
        })
    }

    pub(super) fn connect(&self) -> Connect<'_> {
        let mut connect = Connect::new(Version::V5, self.client_id.as_deref().unwrap_or_default());
        connect.username = self.username.as_deref();
        connect.password = self.password.as_deref().map(str::as_bytes);
        connect
    }
}
