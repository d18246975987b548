//! The old broker's MQTT listener, and a blocking client that reads its retained messages.

use core::fmt::Display;
use core::num::NonZeroU16;
use core::time::Duration;
use std::io::{self, ErrorKind, Read, Write};
use std::net::{TcpStream, ToSocketAddrs as _};
use std::sync::Arc;
use std::time::Instant;

use broker_net::Trust;
use rustls::pki_types::ServerName;
use rustls::{ClientConnection, StreamOwned};
use serde_json::{Value, json};
use ureq::http::Uri;
use wire_message::Qos;
use wire_mqtt::{
    Ack, Connect, FilterRequest, FilterRequests, Frame, Packet, PacketId, Publish, ReasonCode,
    RetainHandling, Side, Subscribe, SubscribeProperties, VARINT_MAX, Version, frame,
};

use crate::CutoverArguments;
use crate::broker::CliError;
use crate::emqx::{read_file, trust};

/// The client ID with which the command itself connects.
pub(super) const READER_ID: &str = "skein-cutover";

/// Time limit for connecting and for each response.
const TIMEOUT: Duration = Duration::from_secs(30);

/// How long a read blocks before the deadline is checked.
const POLL: Duration = Duration::from_millis(50);

pub(super) struct Listener {
    pub(super) url: String,
    host: String,
    port: u16,
    /// `None` without TLS.
    trust: Option<Trust>,
    has_private_ca: bool,
    login: Option<(String, String)>,
}

trait Stream: Read + Write {}

impl Stream for TcpStream {}
impl Stream for StreamOwned<ClientConnection, TcpStream> {}

pub(super) struct Connection {
    stream: Box<dyn Stream>,
    input: Vec<u8>,
}

impl Listener {
    pub(super) fn new(arguments: &CutoverArguments) -> Result<Self, String> {
        let invalid = "the old broker's URL must be mqtt://HOST[:PORT] or mqtts://HOST[:PORT]; credentials belong in `--login`";
        let url: Uri = arguments.server.parse().map_err(|_| invalid)?;
        let (port, trust) = match url.scheme_str() {
            Some("mqtt") => (1883, None),
            Some("mqtts") => (8883, Some(trust(arguments.cacert.as_deref())?)),
            _ => return Err(invalid.to_owned()),
        };
        let host = url.host().ok_or(invalid)?;
        let address = url
            .port()
            .map_or_else(|| host.to_owned(), |port| format!("{host}:{port}"));
        if !arguments.server.ends_with(&format!("://{address}")) {
            return Err(invalid.to_owned());
        }
        let login = arguments.login.as_deref().map(|file| {
            let text = read_file(file)?;
            let parts = text.trim_end_matches('\n').split_once(':');
            let parts = parts.map(|(user, password)| (user.to_owned(), password.to_owned()));
            parts.ok_or_else(|| format!("{} must contain `user:password`", file.display()))
        });
        Ok(Self {
            url: arguments.server.clone(),
            host: host.trim_matches(['[', ']']).to_owned(),
            port: url.port_u16().unwrap_or(port),
            trust,
            has_private_ca: arguments.cacert.is_some(),
            login: login.transpose()?,
        })
    }

    /// Adds the address and the credentials to the settings of an MQTT connector.
    pub(super) fn configure(&self, connector: &mut Value) {
        connector["server"] = json!(self.url);
        if let Some((user, password)) = &self.login {
            connector["username"] = json!(user);
            connector["password"] = json!(password);
        }
        if let Some(trust) = self.trust.as_ref().filter(|_| self.has_private_ca) {
            connector["ssl"] = json!({"enable": true, "cacertfile": trust.pem()});
        }
    }

    /// Connects, and subscribes to `#`.
    pub(super) fn check_access(&self) -> Result<Connection, CliError> {
        let checked = self.connect(READER_ID).and_then(|mut connection| {
            connection.subscribe(RetainHandling::Never)?;
            connection.await_response(&mut |_| Ok(()))?;
            Ok(connection)
        });
        checked.map_err(|why| self.failed(&why))
    }

    /// Ends a session of the bridge with a clean start.
    pub(super) fn end_session(&self, client_id: &str) -> Result<(), CliError> {
        self.connect(client_id)
            .map(drop)
            .map_err(|why| self.failed(&why))
    }

    /// Calls `each` for the retained messages. MQTT does not mark the last one, so this ends when
    /// none has arrived for `pause` and the broker still responds.
    pub(super) fn read_retained(
        &self,
        pause: Duration,
        mut each: impl FnMut(&Publish<'_>) -> io::Result<()>,
    ) -> Result<(), CliError> {
        let read = self.connect(READER_ID).and_then(|mut connection| {
            connection.subscribe(RetainHandling::Always)?;
            connection.await_response(&mut each)?;
            let mut has_more = true;
            while core::mem::take(&mut has_more) {
                let mut each = |publish: &Publish<'_>| {
                    has_more = true;
                    each(publish)
                };
                connection.receive(pause, &mut each)?;
                connection.send(&Packet::Pingreq)?;
                connection.await_response(&mut each)?;
            }
            Ok(())
        });
        read.map_err(|why| self.failed(&why))
    }

    fn failed(&self, why: &dyn Display) -> CliError {
        CliError::Failed(format!("the old broker at {}: {why}", self.url))
    }

    fn connect(&self, client_id: &str) -> io::Result<Connection> {
        let mut socket = Err(io::Error::other("the host has no address"));
        for address in (self.host.as_str(), self.port).to_socket_addrs()? {
            socket = socket.or_else(|_| TcpStream::connect_timeout(&address, TIMEOUT));
        }
        let socket = socket?;
        socket.set_nodelay(true)?;
        socket.set_write_timeout(Some(TIMEOUT))?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        let stream: Box<dyn Stream> = if let Some(trust) = &self.trust {
            let name = ServerName::try_from(self.host.clone()).map_err(io::Error::other)?;
            let tls = ClientConnection::new(Arc::new(trust.client_config()), name);
            Box::new(StreamOwned::new(
                tls.map_err(io::Error::other)?,
                socket.try_clone()?,
            ))
        } else {
            Box::new(socket.try_clone()?)
        };
        let mut connect = Connect {
            clean_start: true,
            keep_alive_s: 60,
            username: self.login.as_ref().map(|(user, _)| user.as_str()),
            password: self.login.as_ref().map(|(_, password)| password.as_bytes()),
            ..Connect::new(Version::V5, client_id)
        };
        // Brokers drop the retained messages that fit neither this window nor their queue.
        connect.properties.receive_maximum = Some(NonZeroU16::MAX);
        let mut connection = Connection {
            stream,
            input: Vec::new(),
        };
        connection.send(&Packet::Connect(connect))?;
        socket.set_read_timeout(Some(POLL))?;
        connection.await_response(&mut |_| Ok(()))?;
        Ok(connection)
    }
}

type OnRetained<'a> = &'a mut dyn FnMut(&Publish<'_>) -> io::Result<()>;

impl Connection {
    fn send(&mut self, packet: &Packet<'_>) -> io::Result<()> {
        let mut bytes = Vec::new();
        packet
            .encode(Version::V5, &mut bytes)
            .map_err(io::Error::other)?;
        self.stream.write_all(&bytes)?;
        self.stream.flush()
    }

    fn subscribe(&mut self, retain_handling: RetainHandling) -> io::Result<()> {
        let request = FilterRequest {
            retain_handling,
            ..FilterRequest::new("#", Qos::ExactlyOnce)
        };
        self.send(&Packet::Subscribe(Subscribe {
            packet_id: PacketId::MIN,
            properties: SubscribeProperties::default(),
            requests: FilterRequests::new(&[request]),
        }))
    }

    fn await_response(&mut self, each: OnRetained<'_>) -> io::Result<()> {
        if self.receive(TIMEOUT, each)? {
            return Ok(());
        }
        Err(io::Error::other(format!("no response within {TIMEOUT:?}")))
    }

    /// Handles packets until a response arrives (`true`) or `limit` has passed.
    #[expect(clippy::disallowed_methods, reason = "this is a driver")]
    fn receive(&mut self, limit: Duration, each: OnRetained<'_>) -> io::Result<bool> {
        let invalid = |error| io::Error::other(format!("invalid MQTT 5.0 packet: {error}"));
        let (start, mut buffer) = (Instant::now(), [0; 8192]);
        while start.elapsed() < limit {
            if let Frame::Whole { size } = frame(&self.input, VARINT_MAX).map_err(invalid)? {
                let bytes: Vec<_> = self.input.drain(..size as usize).collect();
                let packet =
                    Packet::decode_lenient(&bytes, Version::V5, Side::Client).map_err(invalid)?;
                if self.handle(&packet, each)? {
                    return Ok(true);
                }
                continue;
            }
            match self.stream.read(&mut buffer) {
                Ok(0) => return Err(io::Error::other("it closed the connection")),
                Ok(count) => self.input.extend_from_slice(&buffer[..count]),
                Err(error)
                    if matches!(error.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(false)
    }

    /// Returns whether `packet` is a response.
    #[expect(clippy::wildcard_enum_match_arm, reason = "all others are errors")]
    fn handle(&mut self, packet: &Packet<'_>, each: OnRetained<'_>) -> io::Result<bool> {
        let success = |id| Ack::new(id, ReasonCode::Success);
        let why = match packet {
            Packet::Publish(publish) => {
                if publish.retain {
                    each(publish)?;
                }
                match (publish.packet_id, publish.qos) {
                    (Some(id), Qos::ExactlyOnce) => self.send(&Packet::Pubrec(success(id)))?,
                    (Some(id), _) => self.send(&Packet::Puback(success(id)))?,
                    (None, _) => {}
                }
                return Ok(false);
            }
            Packet::Pubrel(ack) => return self.send(&Packet::Pubcomp(success(ack.packet_id))).map(|()| false),
            Packet::Connack(connack) if connack.reason.is_error() => {
                format!("it refuses the connection ({:?}); check `--login`", connack.reason)
            }
            Packet::Suback(suback) if suback.codes.iter().any(ReasonCode::is_error) => {
                "it refuses a subscription to `#`, as EMQX's default ACL does; give `--login` a superuser".to_owned()
            }
            Packet::Connack(_) | Packet::Suback(_) | Packet::Pingresp => return Ok(true),
            Packet::Disconnect(disconnect) => format!("it disconnected ({:?})", disconnect.reason),
            _ => format!("unexpected packet {:?}", packet.packet_type()),
        };
        Err(io::Error::other(why))
    }
}
