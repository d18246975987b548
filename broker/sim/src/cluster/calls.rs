//! Connections of clients, and what goes over them.

use wire_message::Qos;

use super::machine::LineId;
use super::person::{Call, Person, Told};
use super::world::{Message, World};

impl World {
    pub(super) fn next_line(&mut self) -> LineId {
        self.lines += 1;
        LineId(self.lines)
    }

    /// Opens a connection to a node and sends what comes first.
    pub(super) fn dial_in(&mut self, (place, line): Call, first: &[u8]) {
        let now = self.now;
        if let Some(node) = &mut self.nodes[place] {
            node.machine.open(line, now);
            node.machine.send(line, first, now);
        }
    }

    /// Has clients take what they get.
    pub(super) fn serve_persons(&mut self) {
        for number in 0..self.persons.len() {
            self.serve_ghosts(number);
            let (now, mut told) = (self.now, Vec::new());
            let person = &mut self.persons[number];
            let Some((place, line)) = person.call else {
                continue;
            };
            let Some(node) = &mut self.nodes[place] else {
                continue;
            };
            let (bytes, is_closed) = node.machine.take(line);
            let mut answer = person.take(&bytes, now, &mut told);
            answer.extend(person.subscribe(now));
            if is_closed {
                person.lose();
            } else if !answer.is_empty() {
                node.machine.send(line, &answer, now);
            }
            for one in told {
                match one {
                    Told::Connected(is_present) => self.connected(number, is_present),
                    Told::Taken(message) => {
                        self.messages[message].taken_at.get_or_insert(now);
                    }
                }
            }
        }
    }

    fn serve_ghosts(&mut self, number: usize) {
        let ghosts = core::mem::take(&mut self.persons[number].ghosts);
        for (place, line) in ghosts {
            let Some(node) = &mut self.nodes[place] else {
                continue;
            };
            let (bytes, is_closed) = node.machine.take(line);
            if Person::is_new_to(&bytes) {
                self.connected(number, false);
            }
            if !is_closed {
                self.persons[number].ghosts.push((place, line));
            }
        }
    }

    /// Publishes a message of a client, if it can.
    pub(super) fn publish(&mut self, number: usize, topic: String, qos: Qos, retain: bool) {
        let (message, now) = (self.messages.len(), self.now);
        let person = &mut self.persons[number];
        let Some((place, line)) = person.call.filter(|_| person.is_connected()) else {
            return;
        };
        let bytes = person.publish(message, (&topic, qos, retain), now);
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
