//! A CONNECT that is authenticated while its peer keeps its current connection.

use shard_engine::ConnectionKey;
use wire_mqtt::{Frame, Packet, ReasonCode, Side, Version, frame};

use super::packets;

/// The result of [`shard_gateway::Context::authenticate`], until a CONNECT uses it.
pub(crate) struct Candidate {
    /// The engine connection, whose CONNECT is held after authentication; `None` once it is closed.
    pub(crate) connection: Option<ConnectionKey>,
    /// Bytes that the engine has sent on that connection.
    pub(crate) staged: Vec<u8>,
    connect: Vec<u8>,
    verdict: Option<ReasonCode>,
}

impl Candidate {
    pub(crate) fn new(connection: Option<ConnectionKey>, connect: &[u8]) -> Self {
        Self {
            connection,
            staged: Vec::new(),
            connect: connect.to_vec(),
            verdict: None,
        }
    }

    /// Returns the authentication result from the staged bytes, at most once. A close without a result means "server
    /// busy".
    pub(crate) fn take_verdict(&mut self) -> Option<ReasonCode> {
        let staged = core::mem::take(&mut self.staged);
        if self.verdict.is_some() {
            return None;
        }
        self.verdict = match packets(&staged).next() {
            Some(Packet::Auth(auth)) => Some(auth.reason),
            Some(Packet::Connack(connack)) => Some(connack.reason),
            _ => self.connection.is_none().then_some(ReasonCode::ServerBusy),
        };
        self.verdict
    }

    /// Whether `mqtt` begins with a CONNECT whose credentials are the authenticated ones.
    pub(crate) fn covers(&self, mqtt: &[u8]) -> bool {
        self.verdict == Some(ReasonCode::Success)
            && credentials(mqtt).is_some_and(|it| Some(it) == credentials(&self.connect))
    }
}

/// Client ID, user name and password.
type Credentials<'a> = (&'a str, Option<&'a str>, Option<&'a [u8]>);

fn credentials(mqtt: &[u8]) -> Option<Credentials<'_>> {
    let Ok(Frame::Whole { size }) = frame(mqtt, u32::MAX) else {
        return None;
    };
    let packet = Packet::decode(mqtt.get(..size as usize)?, Version::V5, Side::Server);
    let Ok(Packet::Connect(connect)) = packet else {
        return None;
    };
    Some((connect.client_id, connect.username, connect.password))
}

#[cfg(test)]
mod tests {
    use wire_mqtt::Connect;

    use super::*;

    fn connect(client_id: &str, username: &str, password: &str, keep_alive_s: u16) -> Vec<u8> {
        let connect = Packet::Connect(Connect {
            username: Some(username),
            password: Some(password.as_bytes()),
            keep_alive_s,
            ..Connect::new(Version::V5, client_id)
        });
        let mut bytes = Vec::new();
        connect.encode(Version::V5, &mut bytes).unwrap();
        bytes
    }

    #[test]
    fn a_verdict_covers_only_the_credentials_that_passed() {
        let own = connect("c", "u", "p", 0);
        let mut candidate = Candidate::new(None, &own);
        assert!(!candidate.covers(&own));
        candidate.staged = vec![0xf0, 0];
        assert_eq!(candidate.take_verdict(), Some(ReasonCode::Success));
        assert_eq!(candidate.take_verdict(), None);
        assert!(candidate.covers(&connect("c", "u", "p", 60)));
        for (id, username, password) in [("x", "u", "p"), ("c", "x", "p"), ("c", "u", "x")] {
            assert!(!candidate.covers(&connect(id, username, password, 0)));
        }

        let mut closed = Candidate::new(None, &own);
        assert_eq!(closed.take_verdict(), Some(ReasonCode::ServerBusy));
        assert!(!closed.covers(&own));
    }
}
