//! Large numbers of clients that connect, subscribe and stay idle.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail, ensure};
use shard_uring::{Driver, DriverSettings, Event, ReceiveError, SocketKey};
use wire_message::Qos;
use wire_mqtt::{Connect, Packet, Version};

use crate::client::{self, encoded};
use crate::interrupt::Interrupt;

/// Filters of one SUBSCRIBE. Full: there is another SUBSCRIBE.
const FILTERS_PER_PACKET: usize = 100;

/// Clients of one source address, so that its ports do not run out. Full: the next address.
const CLIENTS_PER_ADDRESS: usize = 8_000;

/// The clients' keep alive, in seconds.
const KEEP_ALIVE_S: u16 = 3600;

/// A successful MQTT 3.1.1 CONNACK.
const CONNACK: [u8; 4] = [0x20, 2, 0, 0];

/// How long clients may take to connect.
const TIME_MAX: Duration = Duration::from_mins(1);

/// Idle clients of one server.
pub(crate) struct IdleClients {
    driver: Driver,
    address: SocketAddr,
    /// Maximum number of concurrent handshakes.
    connecting_max: usize,
    clients: Vec<Client>,
    events: Vec<Event>,
}

struct Client {
    socket: SocketKey,
    /// A stack of unsent packets with their expected responses.
    packets: Vec<(Vec<u8>, Vec<u8>)>,
    /// The remaining bytes of the expected response.
    expected: Vec<u8>,
}

impl IdleClients {
    /// Creates an empty set that connects at most `connecting_max` clients at a time.
    pub(crate) fn new(address: SocketAddr, connecting_max: usize) -> Result<Self> {
        shard_uring::raise_open_files().context("raise the limit of open files")?;
        let driver = Driver::new(DriverSettings::default()).context("create an io_uring")?;
        Ok(Self {
            driver,
            address,
            connecting_max,
            clients: Vec::new(),
            events: Vec::new(),
        })
    }

    /// Connects clients until there are `total`, each with the filters that `filters` gives for its
    /// number, and returns when the server has answered everything.
    pub(crate) fn grow(
        &mut self,
        total: usize,
        filters: impl Fn(usize) -> Vec<String>,
        interrupt: &Interrupt,
    ) -> Result<()> {
        let deadline = Instant::now() + TIME_MAX;
        let mut done = self.clients.len();
        while done < total {
            interrupt.check()?;
            while self.clients.len() < total && self.clients.len() - done < self.connecting_max {
                self.connect_next(&filters)?;
            }
            self.driver.flush();
            self.driver
                .submit_and_wait(Some(Duration::from_millis(100)))?;
            let mut events = core::mem::take(&mut self.events);
            self.driver.reap(&mut events);
            for event in events.drain(..) {
                done += usize::from(self.step(&event)?);
            }
            self.events = events;
            if Instant::now() > deadline {
                bail!("{done} of {total} clients in {} s", TIME_MAX.as_secs());
            }
        }
        Ok(())
    }

    fn connect_next(&mut self, filters: impl Fn(usize) -> Vec<String>) -> Result<()> {
        let number = self.clients.len();
        let last = u8::try_from(number / CLIENTS_PER_ADDRESS + 1)?;
        let local = SocketAddr::from((Ipv4Addr::new(127, 0, 1, last), 0));
        let socket = self
            .driver
            .connect(self.address, Some(local), number as u64)?;
        let filters = filters(number);
        let chunks = filters.chunks(FILTERS_PER_PACKET).zip(1..);
        let packets = chunks.map(|(filters, id)| subscribe(id, filters));
        let packets = packets.chain([connect(&format!("client-{number:06}"))]);
        self.clients.push(Client {
            socket,
            packets: packets.collect::<Result<_>>()?,
            expected: Vec::new(),
        });
        Ok(())
    }

    /// Advances one client. Returns true when its setup is complete.
    fn step(&mut self, event: &Event) -> Result<bool> {
        let tag = match event {
            Event::Connected { tag, .. } | Event::Readable { tag, .. } => *tag,
            Event::ConnectFailed { error, .. } => bail!("connect: {error}"),
            Event::SendFailed { failure, .. } => bail!("send: {}", failure.error()),
            Event::Closed { .. } => bail!("the broker closed a connection"),
            Event::Accepted { .. }
            | Event::AcceptFailed { .. }
            | Event::Sent { .. }
            | Event::Woken => return Ok(false),
        };
        let client = &mut self.clients[usize::try_from(tag)?];
        if matches!(event, Event::Readable { .. }) {
            let mut buffer = [0; 1024];
            match self.driver.receive(client.socket, &mut buffer) {
                Ok(bytes) => consume(&mut client.expected, &buffer[..bytes])?,
                Err(ReceiveError::Empty) => {}
                Err(error) => return Err(error.into()),
            }
        }
        if !client.expected.is_empty() {
            return Ok(false);
        }
        let Some((packet, response)) = client.packets.pop() else {
            return Ok(true);
        };
        client.expected = response;
        let output = self.driver.output(client.socket, packet.len());
        output
            .context("a client has an output buffer")?
            .push(&packet);
        Ok(false)
    }
}

/// Checks `received` against the start of `expected` and consumes it.
fn consume(expected: &mut Vec<u8>, received: &[u8]) -> Result<()> {
    ensure!(
        expected.starts_with(received),
        "received {received:02x?}, not {expected:02x?}"
    );
    expected.drain(..received.len());
    Ok(())
}

/// A CONNECT and its response.
fn connect(name: &str) -> Result<(Vec<u8>, Vec<u8>)> {
    let mut connect = Connect::new(Version::V311, name);
    connect.keep_alive_s = KEEP_ALIVE_S;
    Ok((encoded(&Packet::Connect(connect))?, CONNACK.to_vec()))
}

/// A SUBSCRIBE and its response, which grants QoS 0 for each.
fn subscribe(id: u16, filters: &[String]) -> Result<(Vec<u8>, Vec<u8>)> {
    ensure!(
        filters.len() <= FILTERS_PER_PACKET,
        "the response's length takes one byte"
    );
    let length = u8::try_from(2 + filters.len())?;
    let mut response = vec![0x90, length];
    response.extend(id.to_be_bytes());
    response.resize(response.len() + filters.len(), Qos::AtMostOnce.bits());
    Ok((client::subscribe(id, filters, Qos::AtMostOnce)?, response))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_may_be_fragmented_but_must_match() {
        let filters = ["a", "b"].map(str::to_owned);
        let (_, mut expected) = subscribe(258, &filters).unwrap();
        assert_eq!(expected, [0x90, 4, 1, 2, 0, 0]);
        consume(&mut expected, &[0x90, 4, 1]).unwrap();
        let refused = consume(&mut expected.clone(), &[2, 0, 0x80]).unwrap_err();
        let text = refused.to_string();
        assert_eq!(text, "received [02, 00, 80], not [02, 00, 00]");
        consume(&mut expected, &[2, 0, 0]).unwrap();
        assert!(consume(&mut expected, &[0]).is_err());
    }
}
