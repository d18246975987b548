//! A minimal blocking client of MQTT 3.1.1 and of each gateway. Only MQTT has QoS 1, logins and bursts.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::os::fd::OwnedFd;
use std::os::unix::net::UnixDatagram;
use std::process::{Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail, ensure};
use serde::Deserialize;
use wire_message::{Qos, TopicRef};
use wire_mqtt::{Connect, Packet, PacketId, Publish, Version, Will, WillProperties};

use crate::client::{encoded, subscribe};
use crate::process::Group;

const TIMEOUT: Option<Duration> = Some(Duration::from_secs(30));

/// The options of OpenSSL's DTLS client. Rows give the listener this pre-shared key.
/// The groups are named because a system may prefer P-384, which costs several times as much.
const DTLS_OPTIONS: &str =
    "-dtls1_2 -quiet -groups X25519:P-256 -psk_identity perf -psk 00112233445566778899aabbccddeeff";

/// The codes of CoAP's methods, and the numbers of its options.
const GET: u8 = 1;
const POST: u8 = 2;
const OBSERVE: u8 = 6;
const PATH: u8 = 11;
const FORMAT: u8 = 12;
const QUERY: u8 = 15;

#[derive(Clone, Copy, Debug, Default, Deserialize, PartialEq, Eq)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Protocol {
    #[default]
    Mqtt,
    Stomp,
    MqttSn,
    MqttSnDtls,
    Coap,
    Lwm2m,
}

/// What a device says when it connects.
#[derive(Default)]
pub(super) struct Login {
    pub(super) id: String,
    /// A user name and a password.
    pub(super) user: Option<[String; 2]>,
    /// The topic of its will.
    pub(super) will: Option<String>,
    pub(super) is_persistent: bool,
}

/// Whether a packet is the successful response to a request.
type Expectation = fn(&[u8]) -> bool;

/// A connected client.
pub(super) struct Device {
    protocol: Protocol,
    socket: BufReader<File>,
    output: Vec<u8>,
    expected: VecDeque<Expectation>,
    deliveries: VecDeque<Vec<u8>>,
    /// The last packet ID or message ID.
    last_id: u16,
    /// The MQTT-SN topic that it has registered.
    topic_id: [u8; 2],
    /// OpenSSL's client, which sends each datagram as a DTLS record.
    _tunnel: Option<Group>,
}

impl Protocol {
    /// The protocol of those who receive its messages.
    pub(super) fn of_subscribers(self) -> Self {
        if self == Self::Lwm2m {
            Self::Mqtt
        } else {
            self
        }
    }

    fn open(self, address: SocketAddr) -> Result<(OwnedFd, Option<Group>)> {
        match self {
            Self::Mqtt | Self::Stomp => {
                let stream = TcpStream::connect(address)?;
                stream.set_nodelay(true)?;
                stream.set_read_timeout(TIMEOUT)?;
                stream.set_write_timeout(TIMEOUT)?;
                Ok((stream.into(), None))
            }
            Self::MqttSn | Self::Coap | Self::Lwm2m => {
                let socket = UdpSocket::bind((Ipv4Addr::LOCALHOST, 0))?;
                socket.connect(address)?;
                socket.set_read_timeout(TIMEOUT)?;
                Ok((socket.into(), None))
            }
            Self::MqttSnDtls => {
                let (socket, theirs) = UnixDatagram::pair()?;
                socket.set_read_timeout(TIMEOUT)?;
                let mut command = Command::new("openssl");
                command.args(["s_client", "-connect", &address.to_string()]);
                command.args(DTLS_OPTIONS.split(' ')).stderr(Stdio::null());
                command.stdin(OwnedFd::from(theirs.try_clone()?));
                let tunnel = Group::start(command.stdout(OwnedFd::from(theirs)));
                Ok((socket.into(), Some(tunnel.context("run openssl")?)))
            }
        }
    }
}

impl Device {
    /// Connects. An MQTT client sends its requests, this one too, only when it is flushed or waits.
    pub(super) fn connect(protocol: Protocol, address: SocketAddr, login: &Login) -> Result<Self> {
        let (socket, tunnel) = protocol.open(address).context("connect")?;
        let mut device = Self {
            protocol,
            socket: BufReader::new(socket.into()),
            output: Vec::new(),
            expected: VecDeque::new(),
            deliveries: VecDeque::new(),
            last_id: 0,
            topic_id: [0; 2],
            _tunnel: tunnel,
        };
        let id = &login.id;
        match protocol {
            Protocol::Mqtt => device.request(&login.packet()?, |it| matches!(it, [0x20, _, 0])),
            Protocol::Stomp => {
                let frame = format!("CONNECT\naccept-version:1.2\nclient-id:{id}\n\n\0");
                device.request(frame.as_bytes(), |it| it.starts_with(b"CONNECTED"))
            }
            Protocol::MqttSn | Protocol::MqttSnDtls => {
                // A clean session with a keep alive of an hour.
                let connect = mqtt_sn(&[&[0x04, 0x04, 1, 0x0e, 0x10], id.as_bytes()])?;
                device.request(&connect, |it| it == [3, 0x05, 0])
            }
            Protocol::Coap => Ok(()),
            Protocol::Lwm2m => {
                let name = format!("ep={id}");
                let options = [
                    (PATH, "rd"),
                    (FORMAT, "\x28"),
                    (QUERY, &name),
                    (QUERY, "lwm2m=1.1"),
                    (QUERY, "lt=600"),
                ];
                device.coap(POST, &options, "</3/0>")
            }
        }?;
        Ok(device)
    }

    /// Subscribes to one filter.
    pub(super) fn subscribe(&mut self, filter: &str, qos: Qos) -> Result<()> {
        match self.protocol {
            Protocol::Mqtt => {
                let packet = subscribe(self.next_id(), &[filter], qos)?;
                self.request(&packet, |it| matches!(it, [0x90, _, _, 0 | 1]))
            }
            Protocol::Stomp => {
                let frame = format!("SUBSCRIBE\nid:1\ndestination:{filter}\nreceipt:1\n\n\0");
                self.request(frame.as_bytes(), |it| it.starts_with(b"RECEIPT"))
            }
            Protocol::MqttSn | Protocol::MqttSnDtls => {
                let packet = mqtt_sn(&[&[0x12, 0, 0, 1], filter.as_bytes()])?;
                self.request(&packet, |it| matches!(it, [8, 0x13, .., 0]))
            }
            Protocol::Coap => {
                self.coap(GET, &[vec![(OBSERVE, "")], coap_path(filter)].concat(), "")
            }
            Protocol::Lwm2m => bail!("an LwM2M device cannot subscribe"),
        }
    }

    /// Gets ready to publish to `topic`.
    pub(super) fn register(&mut self, topic: &str) -> Result<()> {
        if matches!(self.protocol, Protocol::MqttSn | Protocol::MqttSnDtls) {
            let packet = mqtt_sn(&[&[0x0a, 0, 0, 0, 1], topic.as_bytes()])?;
            self.request(&packet, |it| matches!(it, [7, 0x0b, .., 0]))?;
        }
        self.confirm()
    }

    /// Publishes one message. An LwM2M device sends SenML, and the gateway chooses the topic.
    #[expect(clippy::doc_markdown, reason = "the names of standards")]
    pub(super) fn publish(
        &mut self,
        topic: &str,
        payload: &str,
        qos: Qos,
        retain: bool,
    ) -> Result<()> {
        let packet = match self.protocol {
            Protocol::Mqtt => {
                let mut publish = Publish::new(TopicRef::new(topic)?, payload.as_bytes());
                (publish.qos, publish.retain) = (qos, retain);
                if qos != Qos::AtMostOnce {
                    publish.packet_id = PacketId::new(self.next_id());
                    self.expected.push_back(|it| it[0] == 0x40);
                }
                encoded(&Packet::Publish(publish))?
            }
            Protocol::Stomp => format!("SEND\ndestination:{topic}\n\n{payload}\0").into_bytes(),
            Protocol::MqttSn | Protocol::MqttSnDtls => {
                mqtt_sn(&[&[0x0c, 0], &self.topic_id, &[0, 0], payload.as_bytes()])?
            }
            Protocol::Coap => return self.coap(POST, &coap_path(topic), payload),
            Protocol::Lwm2m => return self.coap(POST, &[(PATH, "dp"), (FORMAT, "\x6e")], payload),
        };
        self.output.extend(packet);
        Ok(())
    }

    /// Sends what is waiting, acknowledgements too.
    pub(super) fn flush(&mut self) -> Result<()> {
        self.socket
            .get_mut()
            .write_all(&self.output)
            .context("send")?;
        self.output.clear();
        Ok(())
    }

    /// Waits until all requests have succeeded.
    pub(super) fn confirm(&mut self) -> Result<()> {
        while !self.expected.is_empty() {
            self.read().context("wait for a response")?;
        }
        Ok(())
    }

    /// The next delivery, with its header.
    pub(super) fn receive(&mut self) -> Result<Vec<u8>> {
        loop {
            if let Some(packet) = self.deliveries.pop_front() {
                return Ok(packet);
            }
            self.read().context("wait for a message")?;
        }
    }

    /// Receives and acknowledges `count` messages.
    pub(super) fn discard(&mut self, count: u32) -> Result<()> {
        (0..count).try_for_each(|_| self.receive().map(drop))?;
        self.flush()
    }

    fn request(&mut self, packet: &[u8], response: Expectation) -> Result<()> {
        self.output.extend(packet);
        self.expected.push_back(response);
        if self.protocol == Protocol::Mqtt {
            Ok(())
        } else {
            self.confirm()
        }
    }

    /// A non-confirmable CoAP request, whose token is its message ID.
    fn coap(&mut self, method: u8, options: &[(u8, &str)], payload: &str) -> Result<()> {
        let id = self.next_id().to_be_bytes();
        let (mut packet, mut last) = ([[0x52, method], id, id].concat(), 0);
        for (number, value) in options {
            let length = u8::try_from(value.len())?;
            packet.push((number - last) << 4 | length.min(13));
            packet.extend(length.checked_sub(13));
            packet.extend(value.bytes());
            last = *number;
        }
        packet.extend((!payload.is_empty()).then_some(0xff));
        packet.extend(payload.bytes());
        self.request(&packet, |it| matches!(it, [_, 0x40..0x60, ..]))
    }

    const fn next_id(&mut self) -> u16 {
        self.last_id = self.last_id % u16::MAX + 1;
        self.last_id
    }

    /// Reads one packet, which must be a delivery or the next expected response.
    fn read(&mut self) -> Result<()> {
        if self.socket.buffer().is_empty() {
            self.flush()?;
        }
        let packet = self.next_packet()?;
        let is_delivery = match (self.protocol, &packet[..]) {
            (Protocol::Mqtt, [first @ 0x30..0x40, high, low, rest @ ..]) => {
                if first & 0x06 != 0 {
                    let at = usize::from(u16::from_be_bytes([*high, *low]));
                    self.output.extend([0x40, 2]);
                    self.output
                        .extend(rest.get(at..at + 2).context("no packet ID")?);
                }
                true
            }
            (Protocol::MqttSn | Protocol::MqttSnDtls, [_, kind, high, low, ..]) => {
                if *kind == 0x0b {
                    self.topic_id = [*high, *low];
                }
                *kind == 0x0c
            }
            (Protocol::Stomp, frame) => frame.starts_with(b"MESSAGE"),
            (Protocol::Coap, [_, 0x45, ..]) => self.expected.is_empty(),
            _ => false,
        };
        if is_delivery {
            self.deliveries.push_back(packet);
            return Ok(());
        }
        let is_expected = self.expected.pop_front().is_some_and(|it| it(&packet));
        ensure!(is_expected, "received {}", packet.escape_ascii());
        Ok(())
    }

    /// The next packet, frame or datagram. An MQTT packet lacks its remaining length.
    fn next_packet(&mut self) -> Result<Vec<u8>> {
        let mut packet = Vec::new();
        match self.protocol {
            Protocol::Mqtt => {
                let mut bytes = self.socket.by_ref().bytes();
                let mut next = || anyhow::Ok(bytes.next().context("the connection is closed")??);
                packet.push(next()?);
                let mut length = 0;
                for shift in [0, 7, 14, 21] {
                    let byte = next()?;
                    length |= usize::from(byte & 0x7f) << shift;
                    if byte < 0x80 {
                        break;
                    }
                }
                packet.resize(1 + length, 0);
                self.socket.read_exact(&mut packet[1..])?;
            }
            Protocol::Stomp => {
                self.socket.read_until(0, &mut packet)?;
                packet = packet.trim_ascii_start().to_vec();
            }
            Protocol::MqttSn | Protocol::MqttSnDtls | Protocol::Coap | Protocol::Lwm2m => {
                packet.extend(self.socket.fill_buf()?);
                self.socket.consume(packet.len());
            }
        }
        Ok(packet)
    }
}

impl Login {
    fn packet(&self) -> Result<Vec<u8>> {
        let mut connect = Connect::new(Version::V311, &self.id);
        (connect.clean_start, connect.keep_alive_s) = (!self.is_persistent, 3600);
        if let Some([name, password]) = &self.user {
            connect.username = Some(name);
            connect.password = Some(password.as_bytes());
        }
        if let Some(topic) = &self.will {
            connect.will = Some(Will {
                topic: TopicRef::new(topic)?,
                payload: b"offline",
                qos: Qos::AtMostOnce,
                retain: false,
                properties: WillProperties::default(),
            });
        }
        encoded(&Packet::Connect(connect))
    }
}

/// An MQTT-SN packet: its length, and these parts.
fn mqtt_sn(parts: &[&[u8]]) -> Result<Vec<u8>> {
    let mut packet = parts.concat();
    packet.insert(0, u8::try_from(packet.len() + 1)?);
    Ok(packet)
}

/// The options that name a topic's CoAP resource.
fn coap_path(topic: &str) -> Vec<(u8, &str)> {
    let segments = ["ps"].into_iter().chain(topic.split('/'));
    segments.map(|it| (PATH, it)).collect()
}
