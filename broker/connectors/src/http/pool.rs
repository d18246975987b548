//! A pool of HTTP/1.1 connections to one server. It follows no redirects and uses no proxy.
//!
//! A connection has no task of its own: the sender of a request drives it, so that no other task is woken.

use core::error::Error as _;
use core::future::{poll_fn, ready};
use core::pin::{Pin, pin};
use core::task::{Context, Waker};
use core::time::Duration;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use broker_net::http::{BODY_BYTES_MAX, Endpoint};
use broker_net::{describe, dial};
use hyper::body::{Body as _, Incoming};
use hyper::client::conn::http1;
use hyper::service::Service as _;
use hyper::{Request, Response, Uri};
use hyper_util::client::legacy::connect::HttpConnector;
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use reqwest::Body;
use tokio::io::{AsyncRead, AsyncWrite, AsyncWriteExt as _};
use tokio::sync::Semaphore;
use tokio::time::{Instant, timeout};

/// A connection that has been idle for this long is not used again.
const IDLE_TIMEOUT: Duration = Duration::from_secs(90);

/// The time before and between TCP keepalive probes.
const KEEPALIVE: Duration = Duration::from_secs(15);

pub(crate) struct Pool {
    origin: Endpoint,
    connect_timeout: Duration,
    /// One per concurrent request. Without one, a request waits.
    permits: Semaphore,
    /// The most recently used is last. The permits bound it.
    idle: Mutex<Vec<Connection>>,
}

/// TCP or TLS.
trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

type Driver = http1::Connection<TokioIo<Box<dyn Stream>>, Body>;

struct Connection {
    sender: http1::SendRequest<Body>,
    /// `None` once it is closed.
    driver: Option<Box<Driver>>,
    used_at: Instant,
}

impl Pool {
    pub(super) fn new(origin: Endpoint, connect_timeout: Duration, size: usize) -> Self {
        Self {
            origin,
            connect_timeout,
            permits: Semaphore::new(size),
            idle: Mutex::default(),
        }
    }

    /// Returns the response with the start of its body. Dropping the future closes the connection.
    pub(super) async fn exchange(
        &self,
        mut request: Request<Body>,
    ) -> Result<Response<Vec<u8>>, String> {
        let _permit = self.permits.acquire().await;
        loop {
            let idle = self.idle().pop().filter(Connection::is_usable);
            let is_reused = idle.is_some();
            let mut connection = match idle {
                Some(connection) => connection,
                None => Box::pin(self.connect()).await?,
            };
            let response = connection.sender.try_send_request(request);
            let mut error = match connection.drive(response).await {
                Ok(response) => {
                    let (head, body) = response.into_parts();
                    let body = connection.read_body(body).await;
                    connection.used_at = Instant::now();
                    if connection.is_open() {
                        self.idle().push(connection);
                    }
                    return Ok(Response::from_parts(head, body));
                }
                Err(error) => error,
            };
            // The request comes back if the server had closed the connection before any of it was written.
            let unsent = error.take_message().filter(|_| is_reused);
            request = unsent.ok_or_else(|| {
                format!("error sending request: {}", describe(&error.into_error()))
            })?;
        }
    }

    /// Drops the idle connections that are closed or too old, and tests whether a new one can be opened.
    pub(super) async fn check(&self) -> Result<(), String> {
        self.idle().retain_mut(|connection| {
            connection.poll(&mut Context::from_waker(Waker::noop()));
            connection.is_usable()
        });
        _ = self.open().await?.shutdown().await;
        Ok(())
    }

    async fn connect(&self) -> Result<Connection, String> {
        let halves = http1::handshake(TokioIo::new(self.open().await?)).await;
        let (sender, driver) = halves.map_err(|error| describe(&error))?;
        Ok(Connection {
            sender,
            driver: Some(Box::new(driver)),
            used_at: Instant::now(),
        })
    }

    async fn open(&self) -> Result<Box<dyn Stream>, String> {
        let url = self.origin.url();
        let host = url.host_str().unwrap_or_default().trim_matches(['[', ']']);
        let port = url.port_or_known_default().unwrap_or_default();
        let failed = |cause: &str| format!("cannot connect to {host}:{port}: {cause}");
        let uri = Uri::try_from(url.as_str()).map_err(|error| failed(&describe(&error)))?;
        // It tries IPv6 and IPv4 concurrently, and divides the time limit among the addresses.
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_connect_timeout(Some(self.connect_timeout));
        tcp.set_nodelay(true);
        tcp.set_keepalive(Some(KEEPALIVE));
        tcp.set_keepalive_interval(Some(KEEPALIVE));
        tcp.set_keepalive_retries(Some(3));
        tcp.set_tcp_user_timeout(Some(KEEPALIVE * 2));
        let connecting = TowerToHyperService::new(tcp).call(uri);
        let open = async {
            let stream = connecting
                .await
                .map_err(|error| failed(&describe(error.source().unwrap_or(&error))))?
                .into_inner();
            let stream: Box<dyn Stream> = if url.scheme() == "https" {
                Box::new(dial::tls(stream, Arc::new(self.origin.tls().clone()), host).await?)
            } else {
                Box::new(stream)
            };
            Ok(stream)
        };
        let opened = timeout(self.connect_timeout, open).await;
        opened.unwrap_or_else(|_| Err(failed("timed out")))
    }

    fn idle(&self) -> MutexGuard<'_, Vec<Connection>> {
        self.idle.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Connection {
    /// Whether it can take a request: the last one is written, and its response is read.
    fn is_open(&self) -> bool {
        self.driver.is_some() && self.sender.is_ready()
    }

    fn is_usable(&self) -> bool {
        self.is_open() && self.used_at.elapsed() < IDLE_TIMEOUT
    }

    /// Reads and writes. Dropping the driver fails a request that it has not answered.
    fn poll(&mut self, context: &mut Context<'_>) {
        self.driver
            .take_if(|driver| Pin::new(driver).poll(context).is_ready());
    }

    async fn drive<F: Future>(&mut self, future: F) -> F::Output {
        let mut future = pin!(future);
        poll_fn(|context| {
            self.poll(context);
            future.as_mut().poll(context)
        })
        .await
    }

    /// The start of a body. An error only ends it, because the status counts even then.
    async fn read_body(&mut self, mut body: Incoming) -> Vec<u8> {
        let mut start = Vec::new();
        while start.len() < BODY_BYTES_MAX && !body.is_end_stream() {
            let next = poll_fn(|context| Pin::new(&mut body).poll_frame(context));
            let Some(Ok(frame)) = self.drive(next).await else {
                break;
            };
            if let Some(data) = frame.data_ref() {
                start.extend_from_slice(&data[..data.len().min(BODY_BYTES_MAX - start.len())]);
            }
        }
        // The driver now skips a rest that has arrived, or else closes the connection.
        drop(body);
        if !self.is_open() {
            self.drive(ready(())).await;
        }
        start
    }
}
