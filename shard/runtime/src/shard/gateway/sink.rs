//! Sends gateway datagrams: encryption, the amplification limit and the send queue.

use shard_gateway::{Counter, Effects};
use shard_uring::{DatagramHeader, Driver};

use crate::gateway::{Remote, SendQueue, Sender};
use crate::limits::WAITING_DATAGRAMS_BYTES_MAX;
use crate::shard::Listening;
use crate::turns::Turns;

/// Memory per queued datagram, excluding its payload.
const ENTRY_OVERHEAD: usize = size_of::<(Sender, Vec<u8>)>();

/// The parts of a shard that sending borrows.
pub(super) struct Sink<'a> {
    pub(super) driver: &'a mut Driver,
    pub(super) listening: &'a Listening,
    pub(super) send_queue: &'a mut SendQueue,
    pub(super) turns: &'a Turns,
}

impl Sink<'_> {
    /// Sends a translator's datagrams, subject to the amplification limit.
    pub(super) fn send(&mut self, remote: &mut Remote, effects: &Effects) {
        let (to, is_secure) = (remote.sender, remote.gateway().dtls.is_some());
        for datagram in effects.datagrams() {
            if is_secure {
                let Some(record) = remote.dtls.as_mut().and_then(|it| it.encrypt(datagram)) else {
                    self.count(to, Counter::DatagramsDropped, 1);
                    continue;
                };
                self.transmit(to, &record);
            } else if let Some(credit) = remote.credit.checked_sub(datagram.len()) {
                if remote.credit != usize::MAX {
                    remote.credit = credit;
                }
                self.transmit(to, datagram);
            } else {
                self.count(to, Counter::AmplificationLimited, 1);
                continue;
            }
            self.count(to, Counter::BytesSent, datagram.len());
        }
    }

    /// Sends a datagram now, or when the driver has room.
    pub(super) fn transmit(&mut self, to: Sender, datagram: &[u8]) {
        if self.send_queue.datagrams.is_empty() && self.try_transmit(to, datagram) {
            return;
        }
        if self.send_queue.bytes >= WAITING_DATAGRAMS_BYTES_MAX {
            return self.count(to, Counter::DatagramsDropped, 1);
        }
        self.send_queue.bytes += datagram.len() + ENTRY_OVERHEAD;
        self.send_queue.datagrams.push_back((to, datagram.to_vec()));
    }

    /// Sends queued datagrams until the driver is full.
    pub(super) fn flush(&mut self) {
        while let Some((to, datagram)) = self.send_queue.datagrams.pop_front() {
            if !self.try_transmit(to, &datagram) {
                return self.send_queue.datagrams.push_front((to, datagram));
            }
            self.send_queue.bytes -= datagram.len() + ENTRY_OVERHEAD;
        }
    }

    pub(super) fn count(&self, sender: Sender, counter: Counter, amount: usize) {
        if let Some(gateway) = &self.listening.transport(sender.listener).gateway {
            self.turns.count_gateway(gateway.number, counter, amount);
        }
    }

    /// False if the driver has no room. A datagram for a closed listener is dropped.
    fn try_transmit(&mut self, to: Sender, datagram: &[u8]) -> bool {
        let mut sockets = self.listening.datagrams.iter();
        let Some((_, socket)) = sockets.find(|(listener, _)| *listener == to.listener) else {
            return true;
        };
        let is_sent = self.driver.send_datagrams(*socket, |_, buffer| {
            buffer.extend_from_slice(datagram);
            Some(DatagramHeader {
                peer: to.address,
                local: to.local,
                ecn: 0,
                segment_bytes: None,
            })
        });
        if is_sent {
            self.count(to, Counter::DatagramsSent, 1);
        }
        is_sent
    }
}
