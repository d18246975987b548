//! `/mqtt/client`: MQTT over WebSocket on the API's port, for the dashboard's client.

use core::net::SocketAddr;
use std::io;

use axum::extract::{ConnectInfo, Request};
use axum::http::{HeaderMap, HeaderName, HeaderValue, StatusCode};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::sync::{Mutex, Semaphore};
use utoipa::IntoParams;
use wire_framing::{CloseCode, WebSocket, WebSocketSettings};

use super::context::Context;
use super::local_client;
use crate::request::{ErrorCode, Parameters, Problem};

/// Maximum number of connections. Further ones get 429.
const CONNECTIONS_MAX: usize = 16;
static CONNECTIONS: Semaphore = Semaphore::const_new(CONNECTIONS_MAX);

/// The buffer for each direction. Nothing more is read until it has been passed on.
const CHUNK_BYTES: usize = 16 << 10;

/// How the client authenticates
#[derive(Deserialize, IntoParams)]
#[serde(deny_unknown_fields)]
#[into_params(parameter_in = Query)]
pub(crate) struct MqttClientQuery {
    /// Authenticate by the CONNECT packet, as a device does, instead of as `dashboard:<caller>`
    #[serde(default)]
    as_device: bool,
}

declare!(open_mqtt_client: access = Administrator, scope = System, cluster = Local, audited = Always, is_websocket = true);
/// Open an MQTT connection over WebSocket; only for administrators without scopes
///
/// Bans and the ACL apply. A browser, which can't set `Authorization`, offers the subprotocols `mqtt` and `bearer.<token in hexadecimal>`.
#[utoipa::path(get, path = "/mqtt/client", tag = "Clients", params(MqttClientQuery), responses((status = 101, description = "Upgraded")))]
pub(crate) async fn open_mqtt_client(
    context: Context,
    Parameters(query): Parameters<MqttClientQuery>,
    request: Request,
) -> Result<(StatusCode, HeaderMap), Problem> {
    if !context.caller.scopes.is_unrestricted() {
        let message = "a key with scopes may not open an MQTT connection";
        return Err(Problem::new(ErrorCode::ApiKeyNotAllow, message));
    }
    let (mut request, _) = request.into_parts();
    let upgrade = request.extensions.remove::<OnUpgrade>();
    let peer = request.extensions.remove::<ConnectInfo<SocketAddr>>();
    let (Some(upgrade), Some(ConnectInfo(peer))) = (upgrade, peer) else {
        let message = "this path needs a WebSocket; a proxy must pass on the header `Upgrade`";
        return Err(Problem::bad_request(message));
    };
    let (socket, headers) = handshake(&request.headers)?;
    let permit = CONNECTIONS.try_acquire().map_err(|_| {
        let message = format!("{CONNECTIONS_MAX} MQTT clients are connected through the API");
        Problem::new(ErrorCode::TooManyRequests, message)
    })?;
    let username = (!query.as_device).then(|| format!("dashboard:{}", context.caller.name));
    let broker = local_client::connect(&context.broker, peer, username.as_deref()).await?;
    tokio::spawn(async move {
        tokio::select! {
            // Errors concern only this client.
            _ = relay(upgrade, socket, broker) => {}
            () = context.auth.revoked(&context.caller) => {}
        }
        drop(permit);
    });
    Ok((StatusCode::SWITCHING_PROTOCOLS, headers))
}

/// Replays the request, which the HTTP server has consumed, to the listeners' WebSocket code. Returns the response headers.
fn handshake(headers: &HeaderMap) -> Result<(WebSocket, HeaderMap), Problem> {
    let mut request = b"GET /mqtt HTTP/1.1\r\n".to_vec();
    for (name, value) in headers {
        let name = name.as_str();
        if ["connection", "host", "upgrade"].contains(&name) || name.starts_with("sec-websocket-") {
            request.extend([name.as_bytes(), b": ", value.as_bytes(), b"\r\n"].concat());
        }
    }
    request.extend(b"\r\n");
    let (mut socket, mut response) = (WebSocket::new(), Vec::new());
    let settings = WebSocketSettings::default();
    let accepted = socket.receive(&request, &settings, &mut Vec::new(), &mut response);
    accepted.map_err(|error| Problem::bad_request(error.to_string()))?;
    let response = String::from_utf8_lossy(&response);
    let headers = response.lines().filter_map(|line| {
        let (name, value) = line.split_once(": ")?;
        HeaderName::try_from(name)
            .ok()
            .zip(HeaderValue::try_from(value).ok())
    });
    Ok((socket, headers.collect()))
}

/// Copies MQTT bytes in both directions until one side closes.
async fn relay(upgrade: OnUpgrade, socket: WebSocket, mut broker: UnixStream) -> io::Result<()> {
    let browser = TokioIo::new(upgrade.await.map_err(io::Error::other)?);
    let (mut from_browser, to_browser) = tokio::io::split(browser);
    let (mut from_broker, mut to_broker) = broker.split();
    // Both directions write frames, because a ping needs a reply.
    let writer = Mutex::new((socket, to_browser));
    let inbound = async {
        let (settings, mut chunk) = (WebSocketSettings::default(), vec![0; CHUNK_BYTES]);
        loop {
            let length = from_browser.read(&mut chunk).await?;
            let (mut packets, mut reply) = (Vec::new(), Vec::new());
            let mut guard = writer.lock().await;
            let (socket, to_browser) = &mut *guard;
            let received = socket.receive(&chunk[..length], &settings, &mut packets, &mut reply);
            to_browser.write_all(&reply).await?;
            to_browser.flush().await?;
            drop(guard);
            // If the broker has closed, the other direction still delivers its reason, and then ends.
            _ = to_broker.write_all(&packets).await;
            if length == 0 || !received.is_ok_and(|it| it.close.is_none()) {
                return io::Result::Ok(());
            }
        }
    };
    let outbound = async {
        let mut chunk = vec![0; CHUNK_BYTES];
        loop {
            let length = from_broker.read(&mut chunk).await?;
            let (mut guard, mut frame) = (writer.lock().await, Vec::new());
            let (socket, to_browser) = &mut *guard;
            if length == 0 {
                socket.close(CloseCode::NORMAL, &mut frame);
                to_browser.write_all(&frame).await?;
                return to_browser.shutdown().await;
            }
            socket.send(&chunk[..length], &mut frame);
            to_browser.write_all(&frame).await?;
            to_browser.flush().await?;
        }
    };
    tokio::select! {
        ended = inbound => ended,
        ended = outbound => ended,
    }
}
