//! The HTTPS listener, which runs TLS handshakes concurrently.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::VecDeque;
use std::io;
use std::sync::Arc;

use axum::serve::Listener;
use shard_runtime::SharedTls;
use tokio::net::{TcpListener, TcpStream};
use tokio::task::{AbortHandle, JoinSet};
use tokio::time::timeout;
use tokio_rustls::TlsAcceptor;
use tokio_rustls::server::TlsStream;

use crate::descriptors::group_max;

/// Maximum number of concurrent handshakes. Full: the oldest is aborted, so that idle connections cannot lock others out.
const HANDSHAKES_MAX: usize = 256;

/// How long a handshake may take.
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// A connection that has completed its handshake.
type Accepted = (TlsStream<TcpStream>, SocketAddr);

/// Yields connections as their handshakes complete, so that a slow client delays no other.
pub(crate) struct TlsListener {
    listener: TcpListener,
    tls: SharedTls,
    handshakes: JoinSet<Option<Accepted>>,
    /// The handshake tasks, oldest first. May include finished ones.
    pending: VecDeque<AbortHandle>,
}

impl TlsListener {
    pub(crate) fn new(listener: TcpListener, tls: SharedTls) -> Self {
        Self {
            listener,
            tls,
            handshakes: JoinSet::new(),
            pending: VecDeque::new(),
        }
    }

    fn start_handshake(&mut self, socket: TcpStream, address: SocketAddr) {
        // Only PSK listeners lack this configuration; the HTTP server always uses certificates.
        let Some(config) = self.tls.current().config().cloned() else {
            return;
        };
        while self.pending.len() >= group_max(&socket, HANDSHAKES_MAX)
            && let Some(oldest) = self.pending.pop_front()
        {
            oldest.abort();
        }
        let acceptor = TlsAcceptor::from(Arc::new(config));
        self.pending.push_back(self.handshakes.spawn(async move {
            let stream = timeout(HANDSHAKE_TIMEOUT, acceptor.accept(socket)).await;
            Some((stream.ok()?.ok()?, address))
        }));
    }
}

impl Listener for TlsListener {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> Accepted {
        loop {
            self.pending.retain(|handshake| !handshake.is_finished());
            // An aborted handshake keeps its descriptor until its task has ended.
            let is_settled = self.handshakes.len() == self.pending.len();
            tokio::select! {
                Some(done) = self.handshakes.join_next() => {
                    if let Ok(Some(accepted)) = done {
                        return accepted;
                    }
                }
                (socket, address) = Listener::accept(&mut self.listener), if is_settled => {
                    self.start_handshake(socket, address);
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}
