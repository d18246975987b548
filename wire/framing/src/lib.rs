//! What may stand between a byte stream and MQTT: WebSocket and the PROXY protocol.
//!
//! Both are pure: bytes in, bytes out, into the caller's buffers. TLS, sockets and time-outs are the
//! caller's business, and so is MQTT: its packets may span frames and share them, and pass through
//! as they come.
//!
//! Start with [`WebSocket::receive`]; [`WebSocketClient`] is the other side of it. A load balancer
//! may put a header before everything else, which [`ProxyHeader::decode`] reads.
//!
//! Invariants: no input panics; how the network cuts a stream never changes the outcome; a
//! connection owns memory beside its value only while a request, a frame's head or a control frame
//! is partial, and no more of it than the settings allow.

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
