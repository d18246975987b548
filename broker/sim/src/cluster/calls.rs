//! Client connections and their traffic.

use wire_message::Qos;

use super::machine::LineId;
use super::person::{ClientEvent, ClusterClient, Endpoint};
use super::world::{Message, World};

impl World {
    pub(super) fn next_line(&mut self) -> LineId {
        self.lines += 1;
        LineId(self.lines)
    }

    /// Opens a connection to a node and sends `first`.
    pub(super) fn open_connection(&mut self, (place, line): Endpoint, first: &[u8]) {
        let now = self.now;
        if let Some(node) = &mut self.nodes[place] {
            node.machine.open(line, now);
            node.machine.send(line, first, now);
        }
    }

    /// Lets every client process its incoming bytes.
    pub(super) fn serve_clients(&mut self) {
        for number in 0..self.clients.len() {
            self.serve_duplicates(number);
            let (now, mut told) = (self.now, Vec::new());
            let client = &mut self.clients[number];
            let Some((place, line)) = client.call else {
                continue;
            };
            let Some(node) = &mut self.nodes[place] else {
                continue;
            };
            let (bytes, is_closed) = node.machine.take(line);
            let mut answer = client.take(&bytes, now, &mut told);
            answer.extend(client.subscribe(now));
            if is_closed {
                client.lose();
            } else if !answer.is_empty() {
                node.machine.send(line, &answer, now);
            }
            for one in told {
                match one {
                    ClientEvent::Connected(is_present) => self.connected(number, is_present),
                    ClientEvent::Taken(message) => {
                        self.messages[message].taken_at.get_or_insert(now);
                    }
                }
            }
        }
    }

    fn serve_duplicates(&mut self, number: usize) {
        let duplicates = core::mem::take(&mut self.clients[number].duplicates);
        for (place, line) in duplicates {
            let Some(node) = &mut self.nodes[place] else {
                continue;
            };
            let (bytes, is_closed) = node.machine.take(line);
            if ClusterClient::is_new_to(&bytes) {
                self.connected(number, false);
            }
            if !is_closed {
                self.clients[number].duplicates.push((place, line));
            }
        }
    }

    /// Publishes a message of a client, if it can.
    pub(super) fn publish(&mut self, number: usize, topic: String, qos: Qos, retain: bool) {
        let (message, now) = (self.messages.len(), self.now);
        let client = &mut self.clients[number];
        let Some((place, line)) = client.call.filter(|_| client.is_connected()) else {
            return;
        };
        let bytes = client.publish(message, (&topic, qos, retain), now);
        let (Some(bytes), Some(node)) = (bytes, &mut self.nodes[place]) else {
            return;
        };
        node.machine.send(line, &bytes, now);
        self.messages.push(Message {
            publisher: number,
            topic,
            qos,
            retain,
            sent_at: now,
            taken_at: None,
        });
    }
}
