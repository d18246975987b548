//! Connections for protocols that are spoken here: TCP, and TLS on top.

use core::fmt::Display;

use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio_rustls::TlsConnector;

use crate::failure::Failure;

/// Bytes in both directions.
pub(crate) trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}
impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

/// Connects.
pub(crate) async fn dial(host: &str, port: u16) -> Result<Box<dyn Stream>, Failure> {
    let stream = TcpStream::connect((host, port)).await.map_err(broken)?;
    stream.set_nodelay(true).map_err(broken)?;
    Ok(Box::new(stream))
}

/// Goes over to TLS with a server that has to prove that it is `host`.
pub(crate) async fn secure(
    stream: Box<dyn Stream>,
    tls: &TlsConnector,
    host: &str,
) -> Result<Box<dyn Stream>, Failure> {
    let name = ServerName::try_from(host.to_owned()).map_err(broken)?;
    let secret = tls.connect(name, stream).await.map_err(broken)?;
    Ok(Box::new(secret))
}

pub(crate) fn broken(error: impl Display) -> Failure {
    Failure::Transport(error.to_string())
}

/// What was said is no answer to what was asked.
pub(crate) fn strange() -> Failure {
    broken("unexpected response from the server")
}
