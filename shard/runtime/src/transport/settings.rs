//! What an operator chose for the transports of a listener.

use std::fmt;
use std::net::IpAddr;
use std::sync::Arc;

use arc_swap::ArcSwap;
use ipnet::IpNet;
use shard_engine::{PeerProcess, TransportInfo};
use shard_tls::{TlsAcceptor, TlsConnection};
use wire_framing::WebSocketSettings;

use crate::access_rules::AccessRules;
use crate::gateway::GatewayTransport;

/// What the clients of a listener speak below MQTT; by default nothing but TCP.
#[derive(Clone, Debug, Default)]
pub struct TransportSettings {
    /// Whether connections from `trusted_proxies` begin with a header of the PROXY protocol. From others a
    /// header is refused, as anything that is not the listener's protocol.
    pub proxy_protocol: bool,
    /// Who may say that it speaks for somebody else.
    pub trusted_proxies: Vec<IpNet>,
    /// Who may connect, by the address that the proxy tells if it is one that may.
    pub access: AccessRules,
    /// Whether the number of the user that runs a client stands in place of its user name, on Unix sockets.
    pub uid_as_username: bool,
    /// TLS, if clients speak it.
    pub tls: Option<SharedTls>,
    /// WebSocket, if clients speak it.
    pub web_socket: Option<WebSocketTransport>,
    /// The gateway, if clients speak another protocol than MQTT.
    pub gateway: Option<GatewayTransport>,
    /// What of a client's certificate stands in place of its user name.
    pub username: Option<CertificateName>,
    /// What of a client's certificate stands in place of its client id.
    pub client_id: Option<CertificateName>,
}

/// A part of a client's certificate that can serve as a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateName {
    /// The first of the subject's alternative names: a host name, an address, a mail address or a URI. Not known of
    /// clients whose TLS ends at a proxy.
    AlternativeName,
    /// The common name of the subject; the identity of a client that has a shared key instead.
    CommonName,
    /// SHA-256 of the certificate, in hexadecimal. Not known of clients whose TLS ends at a proxy.
    Fingerprint,
    /// The whole subject. Not known of clients whose TLS ends at a proxy.
    Subject,
}

/// The TLS of a listener, on all shards. New connections get what was [`replaced`](Self::replace) last,
/// others keep theirs.
#[derive(Clone)]
pub struct SharedTls(Arc<ArcSwap<TlsAcceptor>>);

/// The WebSocket of a listener.
#[derive(Clone, Debug)]
pub struct WebSocketTransport {
    /// For peers that are trusted proxies.
    trusted: WebSocketSettings,
    /// For all others.
    others: WebSocketSettings,
}

impl TransportSettings {
    /// Whether there is nothing but TCP, apart from a proxy's header.
    pub(crate) const fn is_bare(&self) -> bool {
        self.tls.is_none() && self.web_socket.is_none() && self.gateway.is_none()
    }

    /// Whether a connection from `peer` is closed at once. Who speaks for others is asked for whom first.
    pub(crate) fn denies(&self, peer: IpAddr) -> bool {
        let is_told = self.proxy_protocol || self.web_socket.is_some();
        !(self.access.admit(peer) || is_told && self.trusts(peer))
    }

    /// What is known of a client on this machine.
    pub(crate) fn introduce_process(&self, process: PeerProcess) -> TransportInfo {
        TransportInfo {
            username: self
                .uid_as_username
                .then(|| process.uid.to_string().into_boxed_str()),
            process: Some(process),
            ..TransportInfo::default()
        }
    }

    /// Whether `peer` may say that it speaks for somebody else.
    pub(crate) fn trusts(&self, peer: IpAddr) -> bool {
        let peer = peer.to_canonical();
        self.trusted_proxies
            .iter()
            .any(|network| network.contains(&peer))
    }
}

impl SharedTls {
    /// Begins with `acceptor`.
    #[must_use]
    pub fn new(acceptor: TlsAcceptor) -> Self {
        Self(Arc::new(ArcSwap::from_pointee(acceptor)))
    }

    /// What new connections get.
    #[must_use]
    pub fn current(&self) -> Arc<TlsAcceptor> {
        self.0.load_full()
    }

    /// Has new connections on all shards begin with `acceptor`.
    pub fn replace(&self, acceptor: TlsAcceptor) {
        self.0.store(Arc::new(acceptor));
    }

    /// What new connections get, if that is not `known`.
    pub(crate) fn newer_than(&self, known: &Arc<TlsAcceptor>) -> Option<Arc<TlsAcceptor>> {
        let current = self.0.load();
        (!Arc::ptr_eq(&current, known)).then(|| Arc::clone(&current))
    }

    pub(crate) fn accept(&self) -> TlsConnection {
        self.0.load().accept()
    }
}

impl fmt::Debug for SharedTls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SharedTls")
    }
}

impl WebSocketTransport {
    /// WebSocket by `settings`, whose `proxies_trusted` counts for trusted proxies only.
    #[must_use]
    pub fn new(settings: WebSocketSettings) -> Self {
        let others = WebSocketSettings {
            proxies_trusted: 0,
            ..settings.clone()
        };
        Self {
            trusted: settings,
            others,
        }
    }

    pub(crate) const fn for_peer(&self, trusted: bool) -> &WebSocketSettings {
        if trusted { &self.trusted } else { &self.others }
    }
}
