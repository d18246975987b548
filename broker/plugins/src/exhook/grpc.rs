//! Unary gRPC calls over one HTTP/2 connection.

use core::time::Duration;
use std::sync::Arc;

use broker_net::{Trust, dial};
use broker_values::{Tls, host_and_port};
use bytes::{BufMut as _, Bytes};
use h2::client::{Builder, SendRequest};
use h2::{Reason, RecvStream};
use http::{HeaderMap, Request, Response, StatusCode};
use rustls::ClientConfig;
use rustls::pki_types::ServerName;
use socket2::{SockRef, TcpKeepalive};
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::task::JoinHandle;

use crate::limits::RESPONSE_BYTES_MAX;

const SERVICE: &str = "emqx.exhook.v2.HookProvider";

/// The TCP keep-alive time and user timeout.
const DEAD_PEER_TIMEOUT: Duration = Duration::from_secs(20);

/// The flow control window of a response.
const WINDOW_BYTES: u32 = 1 << 20;

/// The address and TLS settings of a server.
#[derive(Debug)]
pub(super) struct Endpoint {
    /// The scheme and the authority.
    origin: String,
    host: String,
    port: u16,
    tls: Option<(Arc<ClientConfig>, ServerName<'static>)>,
}

/// A shared connection, which closes when the last clone is dropped.
#[derive(Clone, Debug)]
pub(super) struct Channel {
    sender: SendRequest<Bytes>,
    origin: Arc<str>,
}

/// Why a call has failed.
#[derive(Debug, thiserror::Error)]
pub(super) enum CallError {
    /// The connection takes no more calls, and the server has not processed this one.
    #[error("HTTP/2: {0}")]
    Closing(h2::Error),
    /// The server has refused the stream without processing it.
    #[error("HTTP/2: {0}")]
    Refused(h2::Error),
    /// The server may have processed it.
    #[error("{0}")]
    Other(String),
}

impl CallError {
    /// Classifies an error that arrives before the response headers, see RFC 9113, 8.7.
    fn unanswered(error: h2::Error) -> Self {
        match error.reason().filter(|_| error.is_remote()) {
            // Only the streams above its last stream ID get the error of a GOAWAY.
            Some(_) if error.is_go_away() => Self::Closing(error),
            Some(Reason::REFUSED_STREAM) => Self::Refused(error),
            _ => Self::Other(failed(&error)),
        }
    }
}

impl Endpoint {
    pub(super) fn new(url: &str, ssl: &Tls) -> Result<Self, String> {
        let origin = url.trim_end_matches('/').to_owned();
        let (is_tls, authority) = match origin.split_once("://") {
            Some(("http", _)) if ssl.enable => {
                return Err("url: must start with https:// if `ssl.enable` is set, or is implied by `cacertfile` or `certfile`".to_owned());
            }
            Some(("http", authority)) => (false, authority),
            Some(("https", authority)) => (true, authority),
            _ => return Err("url: expected http://host:port or https://host:port".to_owned()),
        };
        let address = host_and_port(authority, if is_tls { 443 } else { 80 });
        let (host, port) = address.map_err(|reason| format!("url: {reason}"))?;
        let tls = || {
            let trust = Trust::from_settings(ssl).map_err(|error| error.to_string())?;
            let mut config = trust.client_config();
            config.alpn_protocols = vec![b"h2".to_vec()];
            let name = ServerName::try_from(ssl.server_name().unwrap_or(&host).to_owned());
            let name = name.map_err(|error| format!("url: {error}"))?;
            Ok::<_, String>((Arc::new(config), name))
        };
        let tls = is_tls.then(tls).transpose()?;
        Ok(Self {
            origin,
            host,
            port,
            tls,
        })
    }

    /// Connects. The task ends when the connection does.
    pub(super) async fn connect(&self) -> Result<(Channel, JoinHandle<()>), String> {
        let stream = dial::tcp(&self.host, self.port).await?;
        let socket = SockRef::from(&stream);
        socket
            .set_tcp_keepalive(&TcpKeepalive::new().with_time(DEAD_PEER_TIMEOUT))
            .and_then(|()| socket.set_tcp_user_timeout(Some(DEAD_PEER_TIMEOUT)))
            .map_err(|error| format!("cannot enable TCP keep-alive: {error}"))?;
        let Some((config, name)) = self.tls.clone() else {
            return self.handshake(stream).await;
        };
        let stream = dial::tls(stream, config, &name.to_str()).await?;
        self.handshake(stream).await
    }

    async fn handshake(
        &self,
        stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
    ) -> Result<(Channel, JoinHandle<()>), String> {
        let mut builder = Builder::new();
        builder
            .enable_push(false)
            .initial_window_size(WINDOW_BYTES)
            .initial_connection_window_size(4 * WINDOW_BYTES);
        let (sender, connection) = builder.handshake(stream).await.map_err(|it| failed(&it))?;
        let origin = self.origin.as_str().into();
        // A failure reaches the calls on it.
        let task = tokio::spawn(async { _ = connection.await });
        Ok((Channel { sender, origin }, task))
    }
}

impl Channel {
    /// Whether both are the same connection.
    pub(super) fn is_same(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.origin, &other.origin)
    }

    /// Sends an encoded request, and returns the encoded response.
    pub(super) async fn call(&self, method: &str, message: &[u8]) -> Result<Bytes, CallError> {
        let request = Request::post(format!("{}/{SERVICE}/{method}", self.origin))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(());
        let request = request.map_err(|error| CallError::Other(error.to_string()))?;
        let length = u32::try_from(message.len());
        let mut frame = Vec::with_capacity(5 + message.len());
        frame.put_u8(0);
        frame.put_u32(length.map_err(|error| CallError::Other(error.to_string()))?);
        frame.put_slice(message);
        let sender = self.sender.clone().ready().await;
        let started = sender.and_then(|mut sender| sender.send_request(request, false));
        let (response, mut stream) = started.map_err(CallError::Closing)?;
        // A server may answer with an error before it has read the request.
        _ = stream.send_data(frame.into(), true);
        let response = response.await.map_err(CallError::unanswered)?;
        read(response).await.map_err(CallError::Other)
    }
}

/// The one message of a response.
async fn read(response: Response<RecvStream>) -> Result<Bytes, String> {
    let (head, mut body) = response.into_parts();
    if head.status != StatusCode::OK {
        return Err(format!("HTTP status {}", head.status));
    }
    let mut bytes = Vec::new();
    while let Some(chunk) = body.data().await {
        let chunk = chunk.map_err(|error| failed(&error))?;
        let released = body.flow_control().release_capacity(chunk.len());
        released.map_err(|error| failed(&error))?;
        bytes.extend_from_slice(&chunk);
        if bytes.len() > RESPONSE_BYTES_MAX {
            return Err(format!(
                "the response has more than {RESPONSE_BYTES_MAX} bytes"
            ));
        }
    }
    let trailers = body.trailers().await.map_err(|error| failed(&error))?;
    check_status(trailers.as_ref().unwrap_or(&head.headers))?;
    match bytes.split_first_chunk::<5>() {
        Some(([0, length @ ..], rest)) if u32::from_be_bytes(*length) as usize == rest.len() => {
            Ok(Bytes::from(bytes).slice(5..))
        }
        _ => Err("the response is not one uncompressed message".to_owned()),
    }
}

fn failed(error: &h2::Error) -> String {
    format!("HTTP/2: {error}")
}

fn check_status(headers: &HeaderMap) -> Result<(), String> {
    let text = |name| headers.get(name).and_then(|value| value.to_str().ok());
    match text("grpc-status") {
        Some("0") => Ok(()),
        Some(status) => {
            let reason = format!(
                "gRPC status {status}: {}",
                text("grpc-message").unwrap_or("")
            );
            Err(reason[..reason.floor_char_boundary(200)].to_owned())
        }
        None => Err("the response has no gRPC status".to_owned()),
    }
}
