//! What a transport finds out about a client.

use core::net::{Ipv4Addr, SocketAddr};
use std::sync::Arc;

use wire_message::Instant;
use wire_mqtt::Connect;

use crate::engine::Engine;
use crate::key::ConnectionKey;
use crate::output::Outputs;
use crate::tls_suite::TlsSuite;

/// Who a client is by its transport. Of use for CONNECT only, and gone after it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Introduction {
    /// The client's address, if somebody else connected for it.
    pub peer: Option<SocketAddr>,
    /// Stands in place of the user name in CONNECT.
    pub username: Option<Box<str>>,
    /// Stands in place of the client id in CONNECT.
    pub client_id: Option<Box<str>>,
    /// The client's process, if it is on this machine and the kernel says so.
    pub process: Option<PeerProcess>,
    /// What it has shown, whether or not it is called by that.
    pub certificate: Option<Arc<Certificate>>,
    /// The cipher suite, if the connection has TLS.
    pub tls: Option<TlsSuite>,
    /// It is a web page from elsewhere, whose browser connects for it. If that is on this machine, the page is not: it counts as
    /// being at no known address, `0.0.0.0`.
    pub is_foreign: bool,
}

/// What a client's verified certificate says of it. Empty: nothing.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Certificate {
    /// The common name of the subject; the identity of a client that has a shared key instead.
    pub common_name: Box<str>,
    /// The whole subject, as RFC 4514 writes it. Neither this nor what follows is known of clients whose TLS ends at a
    /// proxy.
    pub subject: Box<str>,
    /// The subject's alternative names: host names, mail addresses, addresses and URIs, without commas.
    pub alternative_names: Box<[Box<str>]>,
    /// SHA-256 of the certificate, in hexadecimal digits.
    pub fingerprint: Box<str>,
}

/// The process at the other end of a Unix socket, as the kernel knows it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct PeerProcess {
    /// Its number, when it connected.
    pub pid: u32,
    /// The user that it ran as.
    pub uid: u32,
    /// The group that it ran as.
    pub gid: u32,
}

impl Introduction {
    /// `connect` with the user name that counts.
    pub(crate) fn apply<'a>(&'a self, connect: &Connect<'a>) -> Connect<'a> {
        Connect {
            username: self.username.as_deref().or(connect.username),
            ..*connect
        }
    }
}

impl Engine {
    /// Says who the client of a connection is whose CONNECT has not been fed yet. Void keys are ignored.
    pub fn introduce(&mut self, connection: ConnectionKey, introduction: Introduction) {
        let Some(connection) = self.clients.connections.get_mut(connection) else {
            return;
        };
        connection.tls = introduction.tls;
        if let Some(peer) = introduction.peer {
            connection.peer = peer.into();
        }
        if introduction.is_foreign && connection.peer.ip().is_loopback() {
            let port = SocketAddr::from(connection.peer).port();
            connection.peer = SocketAddr::from((Ipv4Addr::UNSPECIFIED, port)).into();
        }
        if introduction.process.is_some() {
            connection.hold_mut().process = introduction.process;
        }
        if introduction.certificate.is_some() {
            connection
                .hold_mut()
                .certificate
                .clone_from(&introduction.certificate);
        }
        if introduction.username.is_some() || introduction.client_id.is_some() {
            connection.hold_mut().introduction = Some(Arc::new(introduction));
        }
    }

    /// The client of a connection has another address from now on. Bans and rules may be about addresses, so what it
    /// has is looked at again.
    // Rare, and large.
    #[inline(never)]
    pub(crate) fn moved(
        &mut self,
        key: ConnectionKey,
        peer: SocketAddr,
        now: Instant,
        out: &mut Outputs,
    ) {
        let Some(connection) = self.clients.connections.get_mut(key) else {
            return;
        };
        let before = core::mem::replace(&mut connection.peer, peer.into());
        let session = connection.session;
        self.clients.counters.client_moved += 1;
        if let Some(session) = session {
            self.tell_moved(session, key, before.into());
            // Gateways give out another port many times a day, and no rule is about ports.
            if before.ip() != peer.ip().to_canonical() {
                self.review_anew(session, now, out);
            }
        }
    }
}
