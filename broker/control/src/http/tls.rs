//! TLS for the endpoint: clients are accepted while others still shake hands.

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

/// Handshakes at the same time. One more: the oldest is given up, so that clients that say nothing keep nobody out.
const HANDSHAKES_MAX: usize = 256;

/// How long a handshake may take.
const HANDSHAKE_TIME: Duration = Duration::from_secs(10);

/// A connection that has been made safe.
type Accepted = (TlsStream<TcpStream>, SocketAddr);

/// Accepts clients, and gives those whose handshakes are done; slow ones hold nobody up.
pub(crate) struct TlsListener {
    listener: TcpListener,
    tls: SharedTls,
    handshakes: JoinSet<Option<Accepted>>,
    /// The same in the order in which they began, and some that are over.
    begun: VecDeque<AbortHandle>,
}

impl TlsListener {
    pub(crate) fn new(listener: TcpListener, tls: SharedTls) -> Self {
        Self {
            listener,
            tls,
            handshakes: JoinSet::new(),
            begun: VecDeque::new(),
        }
    }

    fn shake_hands(&mut self, socket: TcpStream, address: SocketAddr) {
        // Shared keys would come with clients of their own; the endpoint has certificates.
        let Some(config) = self.tls.current().config().cloned() else {
            return;
        };
        self.begun.retain(|handshake| !handshake.is_finished());
        if self.begun.len() == HANDSHAKES_MAX
            && let Some(oldest) = self.begun.pop_front()
        {
            oldest.abort();
        }
        let acceptor = TlsAcceptor::from(Arc::new(config));
        self.begun.push_back(self.handshakes.spawn(async move {
            let stream = timeout(HANDSHAKE_TIME, acceptor.accept(socket)).await;
            Some((stream.ok()?.ok()?, address))
        }));
    }
}

impl Listener for TlsListener {
    type Io = TlsStream<TcpStream>;
    type Addr = SocketAddr;

    async fn accept(&mut self) -> Accepted {
        loop {
            tokio::select! {
                Some(done) = self.handshakes.join_next() => {
                    if let Ok(Some(accepted)) = done {
                        return accepted;
                    }
                }
                (socket, address) = Listener::accept(&mut self.listener) => {
                    self.shake_hands(socket, address);
                }
            }
        }
    }

    fn local_addr(&self) -> io::Result<SocketAddr> {
        self.listener.local_addr()
    }
}
