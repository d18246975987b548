//! The HTTP accept loop, with a connection limit and an idle timeout.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::VecDeque;
use std::os::fd::AsRawFd;
use std::sync::{Arc, Weak};

use axum::Router;
use axum::extract::ConnectInfo;
use axum::serve::Listener;
use hyper::Request;
use hyper::body::Incoming;
use hyper::server::conn::http1;
use hyper::service::{Service as _, service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use hyper_util::service::TowerToHyperService;
use socket2::{SockRef, TcpKeepalive};
use tokio::net::TcpListener;
use tokio::task::JoinHandle;

use crate::descriptors::group_max;

/// Maximum number of connections; fewer while file descriptors are short. Full: the oldest
/// unprotected one is closed, so that idle connections cannot lock others out.
const CONNECTIONS_MAX: usize = 128;

/// Time limit for a request's headers, counted from the previous response. A scraper that polls every minute keeps its
/// connection.
const HEADER_TIMEOUT: Duration = Duration::from_secs(75);

/// The idle time before TCP keepalive probes start.
const KEEPALIVE_TIME: Duration = Duration::from_mins(1);

/// A request extension: the connection on which the request arrived.
#[derive(Clone, Debug)]
pub struct HttpConnection(Weak<()>);

impl HttpConnection {
    /// Keeps new connections from evicting this one, until the result is dropped.
    ///
    /// Only for authenticated requests whose number is bounded well below the connection limit.
    #[must_use]
    pub fn protect(&self) -> impl Send + use<> {
        self.0.upgrade()
    }
}

/// Enables TCP keepalive for the listener's connections, to detect dead clients.
pub(crate) fn enable_keepalive(listener: &TcpListener) {
    let probes = TcpKeepalive::new().with_time(KEEPALIVE_TIME);
    let probes = probes.with_interval(KEEPALIVE_TIME / 6).with_retries(6);
    // Accepted sockets inherit the option. If it fails, dead connections only last longer.
    _ = SockRef::from(listener).set_tcp_keepalive(&probes);
}

/// Serves until the runtime ends.
pub(crate) async fn serve(
    mut listener: impl Listener<Addr = SocketAddr, Io: AsRawFd>,
    router: Router,
) -> ! {
    let service = TowerToHyperService::new(router.with_state::<()>(()));
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new())
        .header_read_timeout(HEADER_TIMEOUT);
    // Oldest first. May include finished tasks. A connection is protected while its `Arc` is shared.
    let mut open = VecDeque::<(JoinHandle<()>, Arc<()>)>::new();
    loop {
        let (stream, address) = listener.accept().await;
        open.retain(|(task, _)| !task.is_finished());
        // One new connection evicts at most one that is protected.
        let mut oldest = Some(0);
        while open.len() >= group_max(&stream, CONNECTIONS_MAX) {
            let unprotected = open.iter().position(|(_, it)| Arc::strong_count(it) == 1);
            let Some((task, _)) = unprotected.or(oldest.take()).and_then(|at| open.remove(at))
            else {
                break;
            };
            task.abort();
            // It keeps its descriptor until it has ended.
            _ = task.await;
        }
        let protection = Arc::new(());
        let handle = HttpConnection(Arc::downgrade(&protection));
        let service = service.clone();
        let service = service_fn(move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(ConnectInfo(address));
            request.extensions_mut().insert(handle.clone());
            service.call(request)
        });
        let connection = http.serve_connection(TokioIo::new(stream), service);
        // An upgraded connection leaves this task, and its route limits their number.
        let connection = connection.with_upgrades();
        // Connection errors concern only the client.
        let task = tokio::spawn(async { _ = connection.await });
        open.push_back((task, protection));
    }
}
