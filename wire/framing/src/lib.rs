//! Framing between a byte stream and MQTT: WebSocket and the PROXY protocol.
//!
//! Both are sans-I/O and write into the caller's buffers. The caller handles TLS, sockets, timeouts
//! and MQTT, whose packet boundaries are independent of frame boundaries.
//!
//! Start with [`WebSocket::receive`]; [`WebSocketClient`] is the other side of it. A load balancer
//! may put a header before everything else, which [`ProxyHeader::decode`] reads.
//!
//! Invariants: no input panics; the outcome is independent of read boundaries; a connection buffers
//! only a partial request, frame header or control frame, within the configured limits.

#![warn(clippy::indexing_slicing)]

mod close_code;
mod compression;
mod error;
mod frame;
mod frames;
mod http;
mod limits;
mod mask;
mod proxy;
mod settings;
mod tls_hello;
mod websocket;
mod websocket_client;

pub use close_code::CloseCode;
pub use compression::Compressor;
pub use error::{ClientError, FrameError, ProxyError, UpgradeError, WebSocketError};
pub use frame::MessageHead;
pub use proxy::{ProxyAddresses, ProxyHeader, ProxyTls};
pub use settings::{Origins, WebSocketSettings};
pub use tls_hello::first_cipher_suite;
pub use websocket::{PeerClose, Received, Upgrade, WebSocket};
pub use websocket_client::{Subprotocol, UpgradeRequest, WebSocketClient};
