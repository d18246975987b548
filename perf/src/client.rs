//! A blocking MQTT client for lockstep traffic.

use std::fmt;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use wire_message::{Qos, TopicRef};
use wire_mqtt::{
    Connect, FilterRequest, FilterRequests, Frame, Packet, PacketId, Publish, Subscribe,
    SubscribeProperties, Version, frame,
};

/// Read timeout.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

/// The largest packet that is received; a larger one is an error.
const PACKET_BYTES_MAX: u32 = 1024 * 1024;

/// The acknowledgement of a QoS 1 [`publish`].
pub(crate) const PUBACK: [u8; 4] = [0x40, 2, 0, 1];
pub(crate) const DISCONNECT: [u8; 2] = [0xe0, 0];

/// A connected MQTT 3.1.1 client.
#[derive(Debug)]
pub(crate) struct Client(TcpStream);

/// The return code of a CONNACK that refuses the client.
#[derive(Debug)]
pub(crate) struct Refused(u8);

impl fmt::Display for Refused {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "refused with return code {}", self.0)
    }
}

impl Client {
    /// Creates a persistent session subscribed to `filter` at QoS 1, and disconnects.
    pub(crate) fn create_offline_session(
        address: SocketAddr,
        name: &str,
        filter: &str,
    ) -> Result<()> {
        let mut client = Self::resume(address, name)?;
        client.subscribe(filter, Qos::AtLeastOnce)?;
        client.send(&DISCONNECT)?;
        // End of stream confirms that the broker has processed the DISCONNECT.
        ensure!(client.0.read(&mut [0])? == 0, "data after DISCONNECT");
        Ok(())
    }

    /// Connects, with a session that ends with the connection.
    pub(crate) fn connect(address: SocketAddr, name: &str) -> Result<Self> {
        Self::handshake(address, &Connect::new(Version::V311, name))
    }

    /// Connects, with a persistent session that may exist already.
    pub(crate) fn resume(address: SocketAddr, name: &str) -> Result<Self> {
        let mut connect = Connect::new(Version::V311, name);
        (connect.clean_start, connect.keep_alive_s) = (false, 3600);
        Self::handshake(address, &connect)
    }

    /// Connects with this packet. If the broker refuses it, the error is [`Refused`].
    pub(crate) fn handshake(address: SocketAddr, connect: &Connect<'_>) -> Result<Self> {
        let stream = TcpStream::connect(address).context("connect")?;
        stream.set_nodelay(true).context("connect")?;
        let time = Some(RESPONSE_TIMEOUT);
        stream.set_read_timeout(time).context("connect")?;
        let mut client = Self(stream);
        let connect = encoded(&Packet::Connect(*connect))?;
        client.send(&connect)?;
        let connack = client.receive(4).context("connect")?;
        ensure!(connack[..2] == [0x20, 2], "no CONNACK: {connack:02x?}");
        ensure!(connack[3] == 0, Refused(connack[3]));
        Ok(client)
    }

    /// Subscribes to one filter.
    pub(crate) fn subscribe(&mut self, filter: &str, qos: Qos) -> Result<()> {
        let suback = [0x90, 3, 0, 1, qos.bits()];
        self.request(&subscribe(1, &[filter], qos)?, &suback)
            .context("subscribe")
    }

    /// Sends these bytes.
    pub(crate) fn send(&mut self, bytes: &[u8]) -> Result<()> {
        self.0.write_all(bytes).context("send")
    }

    /// The next `count` bytes from the broker.
    pub(crate) fn receive(&mut self, count: usize) -> Result<Vec<u8>> {
        let mut read = vec![0; count];
        self.0.read_exact(&mut read).context("receive")?;
        Ok(read)
    }

    /// The next packet from the broker.
    pub(crate) fn receive_packet(&mut self) -> Result<Vec<u8>> {
        let mut packet = Vec::new();
        while let Frame::More { wanted } = frame(&packet, PACKET_BYTES_MAX)? {
            packet.extend(self.receive(wanted as usize - packet.len())?);
        }
        Ok(packet)
    }

    /// Sends `request`, and expects exactly `response`.
    pub(crate) fn request(&mut self, request: &[u8], response: &[u8]) -> Result<()> {
        self.send(request)?;
        self.receive_exactly(response)
    }

    /// Fails unless the next bytes from the broker are `expected`.
    pub(crate) fn receive_exactly(&mut self, expected: &[u8]) -> Result<()> {
        let received = self.receive(expected.len())?;
        let start = &received[..received.len().min(32)];
        ensure!(received == expected, "unexpected packet: {start:02x?}");
        Ok(())
    }
}

/// An encoded SUBSCRIBE.
pub(crate) fn subscribe(id: u16, filters: &[impl AsRef<str>], qos: Qos) -> Result<Vec<u8>> {
    let requests = filters
        .iter()
        .map(|it| FilterRequest::new(it.as_ref(), qos));
    let requests: Vec<_> = requests.collect();
    encoded(&Packet::Subscribe(Subscribe {
        packet_id: PacketId::new(id).context("packet IDs start at 1")?,
        properties: SubscribeProperties::default(),
        requests: FilterRequests::new(&requests),
    }))
}

/// An encoded PUBLISH, with packet ID 1 if its QoS needs one.
pub(crate) fn publish(topic: &str, payload: &[u8], qos: Qos) -> Result<Vec<u8>> {
    let mut publish = Publish::new(TopicRef::new(topic)?, payload);
    publish.qos = qos;
    publish.packet_id = PacketId::new(1).filter(|_| qos != Qos::AtMostOnce);
    encoded(&Packet::Publish(publish))
}

/// The packet's bytes in MQTT 3.1.1.
pub(crate) fn encoded(packet: &Packet<'_>) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    packet.encode(Version::V311, &mut bytes)?;
    Ok(bytes)
}
