//! Transport settings of a listener.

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

/// The layers that a listener uses below MQTT. The default is plain TCP.
#[derive(Clone, Debug, Default)]
pub struct TransportSettings {
    /// Whether connections from `trusted_proxies` begin with a PROXY protocol header. From any other peer, the header
    /// is a protocol error.
    pub proxy_protocol: bool,
    /// The networks that may forward a client's address.
    pub trusted_proxies: Vec<IpNet>,
    /// Address rules. Behind a trusted proxy they apply to the forwarded address.
    pub access: AccessRules,
    /// On Unix sockets, whether the peer's UID replaces the user name.
    pub uid_as_username: bool,
    /// The TLS acceptor, if the listener uses TLS.
    pub tls: Option<SharedTls>,
    /// The WebSocket settings, if the listener uses WebSocket.
    pub web_socket: Option<WebSocketTransport>,
    /// The gateway, if the protocol is not MQTT.
    pub gateway: Option<GatewayTransport>,
    /// The certificate field that replaces the user name.
    pub username: Option<CertificateName>,
    /// The certificate field that replaces the client ID.
    pub client_id: Option<CertificateName>,
}

/// A field of a client certificate that can serve as a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum CertificateName {
    /// The first subject alternative name: a host name, IP address, email address or URI. Unavailable if a proxy
    /// terminates TLS.
    AlternativeName,
    /// The subject's common name, or the identity of a client that uses a pre-shared key.
    CommonName,
    /// The certificate's SHA-256 hash, in hexadecimal. Unavailable if a proxy terminates TLS.
    Fingerprint,
    /// The full subject. Unavailable if a proxy terminates TLS.
    Subject,
}

/// A listener's TLS acceptor, shared by all shards. [`Self::replace`] affects only new connections.
#[derive(Clone)]
pub struct SharedTls(Arc<ArcSwap<TlsAcceptor>>);

/// A listener's WebSocket settings.
#[derive(Clone, Debug)]
pub struct WebSocketTransport {
    /// For peers that are trusted proxies.
    trusted: WebSocketSettings,
    /// For all others.
    untrusted: WebSocketSettings,
}

impl TransportSettings {
    /// Whether there are no layers other than the PROXY protocol.
    pub(crate) const fn is_bare(&self) -> bool {
        self.tls.is_none() && self.web_socket.is_none() && self.gateway.is_none()
    }

    /// Whether to reject `peer` on accept. For a trusted proxy, the check waits for the forwarded address.
    pub(crate) fn denies(&self, peer: IpAddr) -> bool {
        let may_forward = self.proxy_protocol || self.web_socket.is_some();
        !(self.access.admit(peer) || may_forward && self.trusts(peer))
    }

    /// Derives a Unix socket client's identity from its peer credentials.
    pub(crate) fn process_info(&self, process: PeerProcess) -> TransportInfo {
        TransportInfo {
            username: self
                .uid_as_username
                .then(|| process.uid.to_string().into_boxed_str()),
            process: Some(process),
            ..TransportInfo::default()
        }
    }

    /// Whether `peer` is a trusted proxy.
    pub(crate) fn trusts(&self, peer: IpAddr) -> bool {
        let peer = peer.to_canonical();
        self.trusted_proxies
            .iter()
            .any(|network| network.contains(&peer))
    }
}

impl SharedTls {
    /// Wraps the initial acceptor.
    #[must_use]
    pub fn new(acceptor: TlsAcceptor) -> Self {
        Self(Arc::new(ArcSwap::from_pointee(acceptor)))
    }

    /// The acceptor for new connections.
    #[must_use]
    pub fn current(&self) -> Arc<TlsAcceptor> {
        self.0.load_full()
    }

    /// Replaces the acceptor on all shards.
    pub fn replace(&self, acceptor: TlsAcceptor) {
        self.0.store(Arc::new(acceptor));
    }

    /// Returns the current acceptor if it differs from `known`.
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
    /// Creates the settings. `proxies_trusted` applies only to connections from trusted proxies.
    #[must_use]
    pub fn new(settings: WebSocketSettings) -> Self {
        let untrusted = WebSocketSettings {
            proxies_trusted: 0,
            ..settings.clone()
        };
        Self {
            trusted: settings,
            untrusted,
        }
    }

    pub(crate) const fn for_peer(&self, trusted: bool) -> &WebSocketSettings {
        if trusted {
            &self.trusted
        } else {
            &self.untrusted
        }
    }
}
