//! TCP and TLS streams for protocols that this crate implements itself.

use core::fmt::Display;

use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::failure::Failure;

/// A bidirectional byte stream.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Opens a TCP connection.
pub(crate) async fn dial(host: &str, port: u16) -> Result<Box<dyn Stream>, Failure> {
    let stream = TcpStream::connect((host, port))
        .await
        .map_err(transport_failure)?;
    stream.set_nodelay(true).map_err(transport_failure)?;
    Ok(Box::new(stream))
}

/// Performs a TLS handshake and verifies that the certificate is valid for `host`.
pub(crate) async fn tls_handshake(
    stream: Box<dyn Stream>,
    tls: &TlsConnector,
    host: &str,
) -> Result<Box<dyn Stream>, Failure> {
    let name = ServerName::try_from(host.to_owned()).map_err(transport_failure)?;
    let encrypted = tls.connect(name, stream).await.map_err(transport_failure)?;
    Ok(Box::new(encrypted))
}

pub(crate) fn transport_failure(error: impl Display) -> Failure {
    Failure::Transport(error.to_string())
}

/// The failure for a response that does not match the request.
pub(crate) fn unexpected_response() -> Failure {
    transport_failure("unexpected response from the server")
}
