//! Opens TCP and TLS connections.

use std::sync::Arc;

use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;
use tokio_rustls::client::TlsStream;

/// Connects with Nagle's algorithm disabled.
///
/// # Errors
///
/// The name lookup or the connection fails.
pub async fn tcp(host: &str, port: u16) -> Result<TcpStream, String> {
    let stream = TcpStream::connect((host, port)).await;
    let stream = stream.and_then(|stream| stream.set_nodelay(true).map(|()| stream));
    stream.map_err(|error| format!("cannot connect to {host}:{port}: {error}"))
}

/// Performs a TLS handshake with the server `name`.
///
/// # Errors
///
/// The name is invalid, or the handshake fails.
pub async fn tls<S: AsyncRead + AsyncWrite + Unpin>(
    stream: S,
    config: Arc<ClientConfig>,
    name: &str,
) -> Result<TlsStream<S>, String> {
    let name = ServerName::try_from(name.to_owned()).map_err(|error| format!("{name}: {error}"))?;
    let stream = TlsConnector::from(config).connect(name, stream).await;
    stream.map_err(|error| format!("TLS handshake failed: {error}"))
}
