//! The byte stream to a remote broker.

use core::net::{Ipv4Addr, Ipv6Addr, SocketAddr};
use core::time::Duration;
use std::os::fd::{AsFd as _, OwnedFd};
use std::sync::Arc;

use broker_net::{Trust, dial};
use quinn::crypto::rustls::QuicClientConfig;
use rustls::ClientConfig;
use shard_uring::tcp_acknowledged;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;

use super::quic_timers::{QuicTimers, Watchdog};
use crate::Error;
use crate::setting::{Tls, host_and_port};

pub(super) type Reader = Box<dyn AsyncRead + Send + Sync + Unpin>;
pub(super) type Writer = Box<dyn AsyncWrite + Send + Sync + Unpin>;

/// Tells what the broker's end of the transport has received.
pub(super) enum Meter {
    /// A duplicate of the socket's descriptor.
    Tcp(OwnedFd),
    Quic(Box<Watchdog>),
}

impl Meter {
    /// A counter that grows while the peer acknowledges data, and whether it has acknowledged all.
    pub(super) fn acknowledged(&mut self) -> (u64, bool) {
        match self {
            Self::Tcp(socket) => tcp_acknowledged(socket.as_fd()).unwrap_or((0, true)),
            Self::Quic(watchdog) => watchdog.acknowledged(),
        }
    }
}

/// A validated `server` setting.
pub(super) struct Transport {
    host: String,
    port: u16,
    /// The name to send in the TLS handshake.
    server_name: String,
    security: Security,
    /// The `Host` header and the path, for WebSocket.
    pub(super) websocket: Option<(String, String)>,
}

enum Security {
    None,
    Tls(Arc<ClientConfig>),
    Quic(Arc<QuicClientConfig>, QuicTimers),
}

impl Transport {
    pub(super) fn new(
        server: &str,
        ssl: &Tls,
        alpn: &[String],
        keep_alive: Duration,
    ) -> Result<Self, Error> {
        let invalid = |message: &str| Error::new("server", message);
        let (scheme, rest) = server.trim().split_once("://").unwrap_or(("mqtt", server));
        let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
        let (is_secure, default_port) = match scheme {
            "mqtt" | "tcp" if !ssl.enable => (false, 1883),
            "mqtt" | "tcp" | "mqtts" | "ssl" => (true, 8883),
            "ws" if !ssl.enable => (false, 80),
            "ws" | "wss" => (true, 443),
            "quic" => (true, 14567),
            _ => return Err(invalid("the scheme must be mqtt, mqtts, ws, wss or quic")),
        };
        let (host, port) =
            host_and_port(authority, default_port).map_err(|it| Error::new("server", it))?;
        let is_websocket = scheme.starts_with("ws");
        if (!is_websocket && path.len() > 1) || !path.bytes().all(|it| it.is_ascii_graphic()) {
            return Err(invalid("only WebSocket takes a path, in printable ASCII"));
        }
        let trust = is_secure.then(|| Trust::from_settings(ssl)).transpose()?;
        let mut config = trust.as_ref().map(Trust::client_config);
        offer_protocols(config.as_mut(), alpn).map_err(|it| Error::new("alpn_protocols", it))?;
        let security = match config {
            Some(mut config) if scheme == "quic" => {
                if alpn.is_empty() {
                    config.alpn_protocols = vec![b"mqtt".to_vec()];
                }
                let config = QuicClientConfig::try_from(config);
                let config = config.map_err(|error| Error::new("ssl", error))?;
                Security::Quic(Arc::new(config), QuicTimers::new(keep_alive))
            }
            Some(config) => Security::Tls(Arc::new(config)),
            None => Security::None,
        };
        let path = if path.is_empty() { "/mqtt" } else { path };
        Ok(Self {
            server_name: ssl.server_name().unwrap_or(&host).to_owned(),
            websocket: is_websocket.then(|| (authority.to_owned(), path.to_owned())),
            host,
            port,
            security,
        })
    }

    pub(super) async fn open(&self) -> Result<(Reader, Writer, Meter), String> {
        match &self.security {
            Security::None => {
                let (stream, meter) = self.open_tcp().await?;
                let (reader, writer) = stream.into_split();
                Ok((Box::new(reader), Box::new(writer), meter))
            }
            Security::Tls(config) => {
                let (stream, meter) = self.open_tcp().await?;
                let stream = dial::tls(stream, Arc::clone(config), &self.server_name).await?;
                let (reader, writer) = tokio::io::split(stream);
                Ok((Box::new(reader), Box::new(writer), meter))
            }
            Security::Quic(config, timers) => {
                let opened = self.open_quic(Arc::clone(config), timers).await;
                opened.map_err(|it| format!("cannot connect to {}:{}: {it}", self.host, self.port))
            }
        }
    }

    async fn open_tcp(&self) -> Result<(TcpStream, Meter), String> {
        let stream = dial::tcp(&self.host, self.port).await?;
        let socket = stream.as_fd().try_clone_to_owned();
        let socket =
            socket.map_err(|it| format!("cannot connect to {}:{}: {it}", self.host, self.port))?;
        Ok((stream, Meter::Tcp(socket)))
    }

    /// Opens one bidirectional stream. The streams keep the connection and its socket alive.
    async fn open_quic(
        &self,
        config: Arc<QuicClientConfig>,
        timers: &QuicTimers,
    ) -> Result<(Reader, Writer, Meter), Box<dyn core::error::Error + Send + Sync>> {
        let addresses = tokio::net::lookup_host((self.host.as_str(), self.port)).await?;
        // A wrong address fails only by time-out, so there is one attempt, on IPv4 if possible.
        let remote = addresses.min_by_key(SocketAddr::is_ipv6);
        let remote = remote.ok_or("the name has no address")?;
        let local = match remote {
            SocketAddr::V4(_) => SocketAddr::from((Ipv4Addr::UNSPECIFIED, 0)),
            SocketAddr::V6(_) => SocketAddr::from((Ipv6Addr::UNSPECIFIED, 0)),
        };
        let mut config = quinn::ClientConfig::new(config);
        config.transport_config(Arc::new(timers.config()));
        let endpoint = quinn::Endpoint::client(local)?;
        let connection = endpoint.connect_with(config, remote, &self.server_name)?;
        let connection = connection.await?;
        let (writer, reader) = connection.open_bi().await?;
        let meter = Meter::Quic(Box::new(timers.watch(connection)));
        Ok((Box::new(reader), Box::new(writer), meter))
    }
}

fn offer_protocols(
    config: Option<&mut ClientConfig>,
    names: &[String],
) -> Result<(), &'static str> {
    if names.len() > 16 || names.iter().any(|it| !(1..=255).contains(&it.len())) {
        return Err("expected at most 16 names of 1 to 255 bytes");
    }
    if !names.is_empty() {
        let config = config.ok_or("requires TLS")?;
        config.alpn_protocols = names.iter().map(|it| it.clone().into_bytes()).collect();
    }
    Ok(())
}
