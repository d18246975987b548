//! Minimal blocking clients that publish and subscribe at QoS 0, on topics of two characters.

use std::io::{BufRead, BufReader, Write};
use std::net::{Ipv4Addr, SocketAddr, TcpStream, UdpSocket};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use wire_message::Qos;

use crate::client::{Client, publish};

const PAYLOAD: &[u8] = &[b'x'; 200];
const TIMEOUT: Option<Duration> = Some(Duration::from_secs(10));

/// Each MQTT-SN client has a loopback address of its own, from this one on.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 1, 0, 1);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    Mqtt,
    Stomp,
    MqttSn,
}

impl Protocol {
    pub(super) const fn title(self) -> &'static str {
        match self {
            Self::Mqtt => "MQTT",
            Self::Stomp => "STOMP",
            Self::MqttSn => "MQTT-SN",
        }
    }
}

pub(super) enum Peer {
    Mqtt(Client),
    Stomp(BufReader<TcpStream>),
    MqttSn(UdpSocket),
}

impl Peer {
    pub(super) fn connect(protocol: Protocol, address: SocketAddr, number: u32) -> Result<Self> {
        let name = format!("device-{number:07}");
        match protocol {
            Protocol::Mqtt => Client::connect(address, &name).map(Self::Mqtt),
            Protocol::Stomp => {
                let stream = TcpStream::connect(address).context("connect")?;
                stream.set_nodelay(true)?;
                stream.set_read_timeout(TIMEOUT)?;
                let mut stream = BufReader::with_capacity(1024, stream);
                let connect = format!("CONNECT\naccept-version:1.2\nclient-id:{name}\n\n\0");
                stream.get_mut().write_all(connect.as_bytes())?;
                stomp_frame(&mut stream, "CONNECTED")?;
                Ok(Self::Stomp(stream))
            }
            Protocol::MqttSn => {
                let own = Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + number);
                let socket = UdpSocket::bind((own, 0)).context("bind")?;
                socket.connect(address)?;
                socket.set_read_timeout(TIMEOUT)?;
                // CONNECT with a clean session and a keep alive of an hour; CONNACK.
                socket.send(&datagram(&[&[0x04, 0x04, 1, 0x0e, 0x10], name.as_bytes()])?)?;
                expect_datagram(&socket, &[3, 0x05, 0])?;
                Ok(Self::MqttSn(socket))
            }
        }
    }

    pub(super) fn subscribe(&mut self, topic: &str) -> Result<()> {
        match self {
            Self::Mqtt(client) => client.subscribe(topic, Qos::AtMostOnce),
            Self::Stomp(stream) => {
                let frame = format!("SUBSCRIBE\nid:1\ndestination:{topic}\nreceipt:1\n\n\0");
                stream.get_mut().write_all(frame.as_bytes())?;
                stomp_frame(stream, "RECEIPT").map(drop)
            }
            Self::MqttSn(socket) => {
                // SUBSCRIBE to a short topic name; SUBACK.
                socket.send(&datagram(&[&[0x12, 0x02, 0, 1], topic.as_bytes()])?)?;
                expect_datagram(socket, &[8, 0x13, 0, 0, 0, 0, 1, 0])
            }
        }
    }

    pub(super) fn publish(&mut self, topic: &str) -> Result<()> {
        match self {
            Self::Mqtt(client) => client.send(&publish(topic, PAYLOAD, Qos::AtMostOnce)?)?,
            Self::Stomp(stream) => {
                let frame = [
                    b"SEND\ndestination:",
                    topic.as_bytes(),
                    b"\n\n",
                    PAYLOAD,
                    b"\0",
                ];
                stream.get_mut().write_all(&frame.concat())?;
            }
            Self::MqttSn(socket) => _ = socket.send(&mqtt_sn_publish(topic)?)?,
        }
        Ok(())
    }

    /// Waits for one message, and verifies it.
    pub(super) fn receive(&mut self, topic: &str) -> Result<()> {
        match self {
            Self::Mqtt(client) => {
                client.receive_exactly(&publish(topic, PAYLOAD, Qos::AtMostOnce)?)
            }
            Self::Stomp(stream) => {
                let frame = stomp_frame(stream, "MESSAGE")?;
                ensure!(frame.ends_with(PAYLOAD), "unexpected payload");
                Ok(())
            }
            Self::MqttSn(socket) => expect_datagram(socket, &mqtt_sn_publish(topic)?),
        }
    }
}

fn mqtt_sn_publish(topic: &str) -> Result<Vec<u8>> {
    datagram(&[&[0x0c, 0x02], topic.as_bytes(), &[0, 0], PAYLOAD])
}

/// An MQTT-SN packet: its length, and these parts.
fn datagram(parts: &[&[u8]]) -> Result<Vec<u8>> {
    let mut packet = parts.concat();
    packet.insert(0, u8::try_from(packet.len() + 1)?);
    Ok(packet)
}

fn expect_datagram(socket: &UdpSocket, expected: &[u8]) -> Result<()> {
    let mut buffer = [0; 256];
    let length = socket.recv(&mut buffer).context("wait for a datagram")?;
    let received = &buffer[..length];
    ensure!(
        received == expected,
        "received {received:02x?}, not {expected:02x?}"
    );
    Ok(())
}

/// The next frame, without its terminator.
fn stomp_frame(stream: &mut impl BufRead, command: &str) -> Result<Vec<u8>> {
    let mut frame = Vec::new();
    stream
        .read_until(0, &mut frame)
        .context("wait for a frame")?;
    frame.pop();
    ensure!(
        frame.trim_ascii_start().starts_with(command.as_bytes()),
        "expected {command}, received {:?}",
        String::from_utf8_lossy(&frame)
    );
    Ok(frame)
}
