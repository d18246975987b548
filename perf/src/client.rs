//! A blocking MQTT client for lockstep traffic.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use anyhow::{Context, Result, ensure};
use wire_message::Qos;
use wire_mqtt::{
    Connect, FilterRequest, FilterRequests, Packet, PacketId, Subscribe, SubscribeProperties,
    Version,
};

/// Read timeout.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(10);

const DISCONNECT: [u8; 2] = [0xe0, 0];

/// A connected MQTT 3.1.1 client.
#[derive(Debug)]
pub(crate) struct Client(TcpStream);

impl Client {
    /// Creates a persistent session subscribed to `filter`, and disconnects.
    ///
    /// # Errors
    ///
    /// If the broker refuses, or does not answer in time.
    pub(crate) fn create_offline_session(
        address: SocketAddr,
        name: &str,
        filter: &str,
        qos: Qos,
    ) -> Result<()> {
        let mut client = Self::resume(address, name)?;
        client.subscribe(filter, qos)?;
        client.send(&DISCONNECT)?;
        // End of stream confirms that the broker has processed the DISCONNECT.
        let left = client.0.read(&mut [0]).context("leave")?;
        ensure!(left == 0, "something comes after DISCONNECT");
        Ok(())
    }

    /// Connects, with a session that ends with the connection.
    ///
    /// # Errors
    ///
    /// If the broker refuses, or does not answer in time.
    pub(crate) fn connect(address: SocketAddr, name: &str) -> Result<Self> {
        Self::handshake(address, &Connect::new(Version::V311, name))
    }

    /// Connects, with a persistent session that may exist already.
    ///
    /// # Errors
    ///
    /// If the broker refuses, or does not answer in time.
    pub(crate) fn resume(address: SocketAddr, name: &str) -> Result<Self> {
        let mut connect = Connect::new(Version::V311, name);
        (connect.clean_start, connect.keep_alive_s) = (false, 3600);
        Self::handshake(address, &connect)
    }

    fn handshake(address: SocketAddr, connect: &Connect<'_>) -> Result<Self> {
        let stream = TcpStream::connect(address).context("connect")?;
        stream.set_nodelay(true).context("connect")?;
        let time = Some(RESPONSE_TIMEOUT);
        stream.set_read_timeout(time).context("connect")?;
        let mut client = Self(stream);
        let connect = encoded(&Packet::Connect(*connect))?;
        client.send(&connect)?;
        let connack = client.receive(4).context("connect")?;
        ensure!(
            matches!(connack[..], [0x20, 2, _, 0]),
            "a refusal: {connack:02x?}"
        );
        Ok(client)
    }

    /// Subscribes to one filter.
    ///
    /// # Errors
    ///
    /// If the broker grants something else, or does not answer in time.
    pub(crate) fn subscribe(&mut self, filter: &str, qos: Qos) -> Result<()> {
        let suback = [0x90, 3, 0, 1, qos.bits()];
        self.ask(&subscribe(1, filter, qos)?, &suback)
            .context("subscribe")
    }

    /// Subscribes to one filter with QoS 0, and does not wait for the answer.
    ///
    /// # Errors
    ///
    /// If the connection is gone, or the id is 0.
    pub(crate) fn send_subscribe(&mut self, id: u16, filter: &str) -> Result<()> {
        self.send(&subscribe(id, filter, Qos::AtMostOnce)?)
    }

    /// Clones the socket, so that separate threads can send and receive.
    ///
    /// # Errors
    ///
    /// If this process has too many open files.
    pub(crate) fn share(&self) -> Result<Self> {
        self.0.try_clone().map(Self).context("share a connection")
    }

    /// Sends these bytes.
    ///
    /// # Errors
    ///
    /// If the connection is gone.
    pub(crate) fn send(&mut self, bytes: &[u8]) -> Result<()> {
        self.0.write_all(bytes).context("send")
    }

    /// The next `count` bytes from the broker.
    ///
    /// # Errors
    ///
    /// If they do not come in time.
    pub(crate) fn receive(&mut self, count: usize) -> Result<Vec<u8>> {
        let mut read = vec![0; count];
        self.0.read_exact(&mut read).context("wait for an answer")?;
        Ok(read)
    }

    /// Sends these bytes, and waits for exactly that answer.
    ///
    /// # Errors
    ///
    /// If another one comes, or none in time.
    pub(crate) fn ask(&mut self, question: &[u8], answer: &[u8]) -> Result<()> {
        self.send(question)?;
        let read = self.receive(answer.len())?;
        ensure!(
            read == answer,
            "an answer of {read:02x?}, not {answer:02x?}"
        );
        Ok(())
    }
}

/// A SUBSCRIBE to one filter.
fn subscribe(id: u16, filter: &str, qos: Qos) -> Result<Vec<u8>> {
    let requests = [FilterRequest::new(filter, qos)];
    encoded(&Packet::Subscribe(Subscribe {
        packet_id: PacketId::new(id).context("packet ids start at 1")?,
        properties: SubscribeProperties::default(),
        requests: FilterRequests::new(&requests),
    }))
}

/// The packet's bytes in MQTT 3.1.1.
///
/// # Errors
///
/// If MQTT 3.1.1 cannot encode it.
pub(crate) fn encoded(packet: &Packet<'_>) -> Result<Vec<u8>> {
    let mut bytes = Vec::new();
    packet.encode(Version::V311, &mut bytes)?;
    Ok(bytes)
}
