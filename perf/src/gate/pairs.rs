//! Publishers and subscribers that exchange messages in rounds, over sockets that block.

use std::net::SocketAddr;

use anyhow::{Context, Result, ensure};
use wire_message::{Qos, TopicRef};
use wire_mqtt::{Packet, PacketId, Publish};

use super::server::Server;
use crate::client::{Client, encoded};

const PAYLOAD: [u8; 256] = [b'x'; 256];

const PINGREQ: [u8; 2] = [0xc0, 0];
const PINGRESP: [u8; 2] = [0xd0, 0];

/// The shape of a round and how many there are.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Traffic {
    pub(crate) pairs: usize,
    /// Messages that a publisher writes at once; 1 if `qos` is 1.
    pub(crate) burst: usize,
    /// 0 or 1.
    pub(crate) qos: Qos,
    pub(crate) rounds_few: usize,
    pub(crate) rounds_many: usize,
}

impl Traffic {
    /// Messages of all publishers.
    pub(crate) const fn messages_per_round(&self) -> usize {
        self.pairs * self.burst
    }
}

/// All clients of one broker.
pub(crate) struct Pairs {
    pairs: Vec<Pair>,
    traffic: Traffic,
}

struct Pair {
    publisher: Client,
    subscriber: Client,
    /// What the publisher writes.
    bytes: Vec<u8>,
    /// The bytes that the subscriber expects.
    delivered: Vec<u8>,
    /// The offset of the packet id.
    id_at: usize,
}

impl Pairs {
    /// Connects and subscribes.
    ///
    /// # Errors
    ///
    /// If the broker refuses.
    pub(crate) fn connect(address: SocketAddr, traffic: Traffic) -> Result<Self> {
        let pair = |number| Pair::connect(address, number, traffic);
        let pairs = (0..traffic.pairs).map(pair).collect::<Result<_>>()?;
        Ok(Self { pairs, traffic })
    }

    /// Runs one round, leaving no message in flight.
    ///
    /// # Errors
    ///
    /// On an unexpected packet or a timeout.
    pub(crate) fn exchange(&mut self, server: &Server) -> Result<()> {
        // Pause the broker, so that it reads all pairs in one batch on any machine.
        let pause = self.traffic.pairs > 1;
        if pause {
            server.pause()?;
        }
        for pair in &mut self.pairs {
            pair.publisher.send(&pair.bytes).context("publish")?;
        }
        if pause {
            server.resume()?;
        }
        for pair in &mut self.pairs {
            let read = pair.subscriber.receive(pair.delivered.len());
            let read = read.context("wait for a delivery")?;
            if self.traffic.qos == Qos::AtMostOnce {
                ensure!(
                    read == pair.delivered,
                    "a delivery differs from its message"
                );
            } else {
                pair.acknowledge(&read)?;
            }
        }
        Ok(())
    }
}

impl Pair {
    fn connect(address: SocketAddr, number: usize, traffic: Traffic) -> Result<Self> {
        let topic = format!("pair/{number:04}");
        let mut subscriber = Client::connect(address, &format!("subscriber-{number}"))?;
        subscriber.subscribe(&topic, traffic.qos)?;
        let mut publish = Publish::new(TopicRef::new(&topic)?, &PAYLOAD);
        publish.qos = traffic.qos;
        publish.packet_id = PacketId::new(1).filter(|_| traffic.qos != Qos::AtMostOnce);
        let bytes = encoded(&Packet::Publish(publish))?.repeat(traffic.burst);
        Ok(Self {
            publisher: Client::connect(address, &format!("publisher-{number}"))?,
            subscriber,
            // The length of a packet takes two bytes, that of the topic as well.
            id_at: 1 + 2 + 2 + topic.len(),
            delivered: bytes.clone(),
            bytes,
        })
    }

    /// Completes QoS 1 on both sides. A PINGREQ follows the subscriber's PUBACK, because the
    /// PINGRESP proves that the broker has read it.
    fn acknowledge(&mut self, delivery: &[u8]) -> Result<()> {
        let id = &delivery[self.id_at..self.id_at + 2];
        let puback = [0x40, 2, id[0], id[1], PINGREQ[0], PINGREQ[1]];
        let acknowledged = self.publisher.ask(&[], &[0x40, 2, 0, 1]);
        acknowledged.context("wait for a PUBACK")?;
        self.subscriber
            .ask(&puback, &PINGRESP)
            .context("acknowledge")
    }
}
