//! Connections to the endpoint: a bounded number, and none that stays without asking anything.

use core::net::SocketAddr;
use core::time::Duration;
use std::collections::VecDeque;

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
use tokio::task::AbortHandle;

/// Connections at the same time; they use descriptors that are reserved from clients of the broker. Full: the oldest
/// is ended, so that clients that say nothing keep nobody out.
const CONNECTIONS_MAX: usize = 128;

/// How long the head of a request may take, counted from the answer before it. A monitoring system that asks every
/// minute keeps its connection.
const HEAD_TIME: Duration = Duration::from_secs(75);

/// How long a connection may be silent before the kernel asks whether there still is somebody.
const PROBED_AFTER: Duration = Duration::from_mins(1);

/// Has the kernel find out which clients of this listener have gone without a word.
pub(crate) fn probe(listener: &TcpListener) {
    let probes = TcpKeepalive::new().with_time(PROBED_AFTER);
    let probes = probes.with_interval(PROBED_AFTER / 6).with_retries(6);
    // Connections have it from their listener. Without it, those of clients that have gone end later.
    _ = SockRef::from(listener).set_tcp_keepalive(&probes);
}

/// Serves until the runtime ends.
pub(crate) async fn serve(mut listener: impl Listener<Addr = SocketAddr>, router: Router) -> ! {
    let service = TowerToHyperService::new(router.with_state::<()>(()));
    let mut http = http1::Builder::new();
    http.timer(TokioTimer::new()).header_read_timeout(HEAD_TIME);
    // In the order in which they began, and some that are over.
    let mut open = VecDeque::<AbortHandle>::new();
    loop {
        let (stream, address) = listener.accept().await;
        open.retain(|connection| !connection.is_finished());
        if open.len() == CONNECTIONS_MAX
            && let Some(oldest) = open.pop_front()
        {
            oldest.abort();
        }
        let service = service.clone();
        let service = service_fn(move |mut request: Request<Incoming>| {
            request.extensions_mut().insert(ConnectInfo(address));
            service.call(request)
        });
        let connection = http.serve_connection(TokioIo::new(stream), service);
        // How it ends is the client's business.
        open.push_back(tokio::spawn(async { _ = connection.await }).abort_handle());
    }
}
