//! Requests between nodes: HTTP/1.1 over connections that are authenticated and encrypted like all others between them.

use core::mem;
use core::sync::atomic::{AtomicBool, Ordering};
use core::time::Duration;
use std::collections::BTreeMap;
use std::io;
use std::sync::{Arc, Mutex};

use axum::Router;
use axum::body::Body;
use cluster_link::NodeId;
use cluster_link::link::{HistoryDecoder, HistoryEncoder};
use hyper::body::Incoming;
use hyper::client::conn::http1::{self as client, SendRequest};
use hyper::server::conn::http1 as server;
use hyper::service::{Service as _, service_fn};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use hyper_util::service::TowerToHyperService;
use socket2::SockRef;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, DuplexStream};
use tokio::net::TcpStream;
use tokio::time::timeout;
use wire_message::ShardId;

use super::dial::HANDSHAKE_TIMEOUT;
use super::handshake::{self, PeerConnection, Purpose};
use super::nodes::Nodes;
use crate::sync::locked;

/// The route for the requests of `broker_consensus`.
pub(super) const CONSENSUS: &str = "/node/consensus";

/// The same route, for a request and a response without secrets.
pub(super) const CONSENSUS_COMPRESSED: &str = "/node/consensus?compress";

/// Idle connections to one node, which can get three periodic requests at once. Full: another is closed.
const IDLE_MAX: usize = 4;

/// Bytes that are buffered in each direction.
const BUFFER_BYTES: usize = 32 << 10;

/// How long sent bytes may stay unread. A proxied download is only as fast as the other node's client.
const UNREAD_TIME: Duration = Duration::from_mins(1);

/// A request extension: the request comes from another node of the cluster.
#[derive(Clone, Copy, Debug)]
pub struct FromNode;

/// A connection pool for each other node.
#[derive(Debug)]
pub(super) struct Rpc {
    pub(super) nodes: Arc<Nodes>,
    idle: Mutex<BTreeMap<NodeId, Vec<Connection>>>,
}

#[derive(Debug)]
struct Connection {
    sender: SendRequest<Body>,
    is_tls: bool,
    compression: Compression,
}

/// Whether a connection compresses its current request or response.
///
/// Only those of [`CONSENSUS_COMPRESSED`] are: they repeat several times a second. Others mix credentials with text that a
/// caller of the API chooses, so their compressed length could reveal the credentials.
#[derive(Clone, Debug, Default)]
struct Compression(Arc<AtomicBool>);

impl Compression {
    fn choose<B>(&self, request: &Request<B>) {
        self.0
            .store(request.uri() == CONSENSUS_COMPRESSED, Ordering::Relaxed);
    }

    fn is_on(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

impl Rpc {
    pub(super) fn new(nodes: Arc<Nodes>) -> Arc<Self> {
        let idle = Mutex::default();
        Arc::new(Self { nodes, idle })
    }

    /// Sends a request, and returns when the response headers have arrived.
    pub(super) async fn send(
        self: &Arc<Self>,
        node: NodeId,
        request: Request<Body>,
    ) -> io::Result<Response<Body>> {
        let mut connection = if let Some(connection) = self.take(node) {
            connection
        } else {
            timeout(HANDSHAKE_TIMEOUT, self.connect(node)).await??
        };
        connection.compression.choose(&request);
        let response = connection.sender.send_request(request).await;
        let response = response.map_err(io::Error::other)?;
        let rpc = Arc::clone(self);
        tokio::spawn(async move {
            if connection.sender.ready().await.is_ok() {
                let mut idle = locked(&rpc.idle);
                let idle = idle.entry(node).or_default();
                idle.extend((idle.len() < IDLE_MAX).then_some(connection));
            }
        });
        Ok(response.map(Body::new))
    }

    /// An idle connection. One without TLS is not reused by a node that has TLS.
    fn take(&self, node: NodeId) -> Option<Connection> {
        let has_tls = self.nodes.own.tls.current().is_some();
        let mut idle = locked(&self.idle);
        idle.retain(|_, idle| {
            idle.retain(|connection| {
                connection.sender.is_ready() && (connection.is_tls || !has_tls)
            });
            !idle.is_empty()
        });
        idle.get_mut(&node)?.pop()
    }

    async fn connect(&self, node: NodeId) -> io::Result<Connection> {
        let mut members = self.nodes.view().members.into_iter();
        let address = members
            .find(|member| member.id == node)
            .and_then(|member| member.address);
        let socket = TcpStream::connect(address.ok_or(io::ErrorKind::HostUnreachable)?).await?;
        // Otherwise the kernel delivers an abandoned request when a network partition ends, even after this process has exited.
        // An old heartbeat would then make a crashed node look alive.
        SockRef::from(&socket).set_linger(Some(Duration::ZERO))?;
        let identity = self.nodes.identity(ShardId(0));
        let peer =
            handshake::initiate(socket, &self.nodes.own, node, identity, Purpose::Requests).await;
        let peer = peer.map_err(|error| {
            if matches!(
                error.kind(),
                io::ErrorKind::ConnectionReset | io::ErrorKind::UnexpectedEof
            ) {
                return io::Error::other(
                    "it refuses the connection; it may have forgotten or replaced this node",
                );
            }
            error
        })?;
        let (is_tls, compression) = (peer.is_tls(), Compression::default());
        let stream = TokioIo::new(plaintext(
            peer,
            Arc::clone(&self.nodes),
            compression.clone(),
        ));
        let (mut sender, connection) = client::handshake(stream).await.map_err(io::Error::other)?;
        // The sender of the request also gets any error.
        tokio::spawn(async { _ = connection.await });
        sender.ready().await.map_err(io::Error::other)?;
        Ok(Connection {
            sender,
            is_tls,
            compression,
        })
    }
}

/// Answers the requests of the node at the other end, until it closes the connection.
pub(super) async fn serve(peer: PeerConnection, nodes: Arc<Nodes>, router: Router) {
    let compression = Compression::default();
    let stream = TokioIo::new(plaintext(peer, nodes, compression.clone()));
    let service = TowerToHyperService::new(router);
    let service = service_fn(move |mut request: Request<Incoming>| {
        compression.choose(&request);
        request.extensions_mut().insert(FromNode);
        service.call(request)
    });
    // The other node handles connection errors.
    _ = server::Builder::new()
        .serve_connection(stream, service)
        .await;
}

/// The decrypted stream of a connection. It ends when this node leaves the cluster, or the other is too old for it.
fn plaintext(peer: PeerConnection, nodes: Arc<Nodes>, compression: Compression) -> DuplexStream {
    let (outer, inner) = tokio::io::duplex(BUFFER_BYTES);
    let node = peer.identity.node;
    let (mut socket, stream) = peer.into_parts();
    // Without it, a slow download is cut off sooner.
    _ = SockRef::from(&socket).set_tcp_user_timeout(Some(UNREAD_TIME));
    tokio::spawn(async move {
        let stream = Mutex::new(stream);
        let stream = || locked(&stream);
        let ((mut from_node, mut to_node), (mut from_here, mut to_here)) =
            (socket.split(), tokio::io::split(inner));
        let receive = async {
            let (mut sealed, mut plain) = (Vec::with_capacity(BUFFER_BYTES), Vec::new());
            let mut decoder = HistoryDecoder::default();
            while from_node.read_buf(&mut sealed).await? > 0 {
                stream()
                    .open(&sealed, &mut plain)
                    .map_err(io::Error::other)?;
                let blocks = mem::take(&mut plain);
                decoder
                    .decode(&blocks, &mut plain)
                    .map_err(io::Error::other)?;
                to_here.write_all(&plain).await?;
                sealed.clear();
                plain.clear();
            }
            io::Result::Ok(())
        };
        let send = async {
            let (mut plain, mut sealed) = (Vec::with_capacity(BUFFER_BYTES), Vec::new());
            let mut encoder = HistoryEncoder::default();
            while from_here.read_buf(&mut plain).await? > 0 {
                stream().seal_with(&mut sealed, |out| {
                    if compression.is_on() {
                        encoder.compress(&plain, out);
                    } else {
                        HistoryEncoder::bypass(&plain, out);
                    }
                });
                plain.clear();
                to_node.write_all(&sealed).await?;
                sealed.clear();
            }
            io::Result::Ok(())
        };
        tokio::select! {
            _ = receive => {}
            _ = send => {}
            () = nodes.until_left() => {}
            _ = nodes.own.level.until_refused(node) => {}
        }
    });
    outer
}
