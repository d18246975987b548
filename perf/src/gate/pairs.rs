//! Publishers and subscribers that exchange messages in lockstep over blocking sockets.

use std::net::SocketAddr;

use anyhow::{Context, Result};
use wire_message::Qos;

use super::server::while_paused;
use crate::client::{Client, PUBACK, publish};
use crate::process::Running;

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
    /// The offset of the packet id.
    id_at: usize,
}

impl Pairs {
    /// Connects and subscribes.
    pub(crate) fn connect(address: SocketAddr, traffic: Traffic) -> Result<Self> {
        let pair = |number| Pair::connect(address, number, traffic);
        let pairs = (0..traffic.pairs).map(pair).collect::<Result<_>>()?;
        Ok(Self { pairs, traffic })
    }

    /// Runs one round, leaving no message in flight.
    pub(crate) fn exchange(&mut self, broker: &Running) -> Result<()> {
        let send = |pair: &mut Pair| pair.publisher.send(&pair.bytes);
        if self.traffic.pairs > 1 {
            // The pause makes the broker read all pairs in one batch on any machine.
            while_paused(broker, || self.pairs.iter_mut().try_for_each(send))?;
        } else {
            self.pairs.iter_mut().try_for_each(send)?;
        }
        for pair in &mut self.pairs {
            if self.traffic.qos == Qos::AtMostOnce {
                pair.subscriber.receive_exactly(&pair.bytes)?;
            } else {
                let delivery = pair.subscriber.receive(pair.bytes.len())?;
                pair.acknowledge(&delivery)?;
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
        let bytes = publish(&topic, &PAYLOAD, traffic.qos)?.repeat(traffic.burst);
        Ok(Self {
            publisher: Client::connect(address, &format!("publisher-{number}"))?,
            subscriber,
            // The length of a packet takes two bytes, that of the topic as well.
            id_at: 1 + 2 + 2 + topic.len(),
            bytes,
        })
    }

    /// Completes QoS 1 on both sides. A PINGREQ follows the subscriber's PUBACK, because the
    /// PINGRESP proves that the broker has read it.
    fn acknowledge(&mut self, delivery: &[u8]) -> Result<()> {
        let id = &delivery[self.id_at..self.id_at + 2];
        let puback = [0x40, 2, id[0], id[1], PINGREQ[0], PINGREQ[1]];
        let acknowledged = self.publisher.receive_exactly(&PUBACK);
        acknowledged.context("wait for a PUBACK")?;
        self.subscriber
            .request(&puback, &PINGRESP)
            .context("acknowledge")
    }
}
