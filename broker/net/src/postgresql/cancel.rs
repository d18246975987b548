//! Cancel requests.
//!
//! The driver closes its connection right after it has written one, and `PgBouncer` then discards the request. So this
//! module gives the driver a stream that waits for the server to close it, as `libpq` does.

use core::net::SocketAddr;
use core::pin::Pin;
use core::task::{Context, Poll};
use std::io;
use std::sync::Arc;

use rustls::ClientConfig;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};
use tokio::net::TcpStream;
use tokio_postgres::CancelToken;
use tokio_postgres::tls::{ChannelBinding, TlsConnect, TlsStream};

use crate::dial;

/// Sends a cancel request, and returns whether it has reached the server.
pub(super) async fn send(token: &CancelToken, address: SocketAddr, tls: Handshake) -> bool {
    let Ok(stream) = TcpStream::connect(address).await else {
        return false;
    };
    let sent = token.cancel_query_raw(Lingering(stream), tls).await;
    sent.is_ok()
}

/// The TLS settings and the host name. The driver uses them only for a session that has TLS.
pub(super) struct Handshake(pub(super) Option<Arc<ClientConfig>>, pub(super) String);

impl TlsConnect<Lingering<TcpStream>> for Handshake {
    type Stream = Lingering<tokio_rustls::client::TlsStream<TcpStream>>;
    type Error = String;
    type Future = Pin<Box<dyn Future<Output = Result<Self::Stream, String>> + Send>>;

    fn connect(self, stream: Lingering<TcpStream>) -> Self::Future {
        let Self(config, host) = self;
        Box::pin(async move {
            let config = config.ok_or_else(|| "TLS is not configured".to_owned())?;
            dial::tls(stream.0, config, &host).await.map(Lingering)
        })
    }
}

/// A stream whose shutdown waits until the other side closes it.
pub(super) struct Lingering<S>(S);

impl<S: AsyncRead + Unpin> AsyncRead for Lingering<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_read(context, buffer)
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> AsyncWrite for Lingering<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.0).poll_flush(context)
    }

    /// The server sends no response, so any result of a read is the end.
    fn poll_shutdown(self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        let mut byte = [0];
        let read = self.poll_read(context, &mut ReadBuf::new(&mut byte));
        read.map(|_| Ok(()))
    }
}

impl<S: AsyncRead + AsyncWrite + Unpin> TlsStream for Lingering<S> {
    fn channel_binding(&self) -> ChannelBinding {
        ChannelBinding::none()
    }
}
