//! Questions to the store, and what each is for.

use std::collections::VecDeque;

use cluster_link::NodeId;
use shard_table::Slab;
use store_model::limits::QUESTIONS_MAX;
use store_model::{Answer, Number, Read, RequestId};
use wire_message::{Instant, ShardId};

use super::bodies::Bodies;
use crate::backlog::ItemKey;
use crate::clients::Clients;
use crate::cluster::{GivingKey, InletKey};
use crate::connection::SessionKey;
use crate::engine::Engine;
use crate::limits::COUNTS_MAX;
use crate::output::{Output, Outputs};

/// Questions under way, and those that wait for their turn. As many as there are sessions that are
/// being read, times three; and one for each session of an earlier run that gets a message.
#[derive(Debug)]
pub(crate) struct Asks {
    asked: Slab<(Asker, Haste)>,
    waiting: VecDeque<(RequestId, Read)>,
    /// Queues to be measured, when others have been asked.
    patient: VecDeque<(RequestId, Read)>,
    open: usize,
    /// Of these, queues that are being measured.
    open_patient: usize,
    /// Messages from earlier answers.
    bodies: Bodies,
}

/// Whether somebody waits for an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Haste {
    Hasty,
    Patient,
}

/// Who asks.
#[derive(Clone, Copy, Debug)]
enum Asker {
    /// Another node, for a session that goes there.
    Giving(GivingKey),
    /// A shard, for what waits for an absent member of a shared subscription.
    Group(ShardId),
    /// A link from another node, for what has come over it before the start.
    Inlet(InletKey),
    /// A publish of the engine itself, for receipts from before a crash.
    Item(ItemKey),
    /// A link to another node, for what waits for that.
    Node(NodeId),
    Session(SessionKey, Asked),
}

/// What is asked about a session. Numbers tell late answers from those that are awaited.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Asked {
    /// Entries in flight that stand behind those that were read.
    Apart(u16),
    /// Packet ids in use.
    Flights(u16),
    /// The length of the queue.
    Measure,
    /// The oldest entries.
    Oldest { only_qos0: bool },
    /// The next entries.
    Page(u16),
    /// QoS 2 messages from the client.
    Receipts(u16),
}

impl Asks {
    pub(crate) fn new() -> Self {
        Self {
            asked: Slab::new(),
            waiting: VecDeque::new(),
            patient: VecDeque::new(),
            open: 0,
            open_patient: 0,
            bodies: Bodies::default(),
        }
    }

    /// The next question that may be asked now. Those who come back don't wait for what is only counted, of which there
    /// may be much after a start.
    fn next(&mut self) -> Option<(RequestId, Read)> {
        if self.open >= QUESTIONS_MAX {
            return None;
        }
        let next = self.waiting.pop_front().or_else(|| {
            let next = self
                .patient
                .pop_front_if(|_| self.open_patient < COUNTS_MAX)?;
            self.open_patient += 1;
            Some(next)
        })?;
        self.open += 1;
        Some(next)
    }

    /// Whether [`Self::next`] has one.
    fn has_next(&self) -> bool {
        let has_patient = !self.patient.is_empty() && self.open_patient < COUNTS_MAX;
        self.open < QUESTIONS_MAX && (has_patient || !self.waiting.is_empty())
    }

    /// Questions that are not answered.
    pub(super) const fn len(&self) -> usize {
        self.asked.len()
    }
}

impl Clients {
    /// Asks the store about a session, once all that was written down before is submitted.
    pub(super) fn ask(
        &mut self,
        key: SessionKey,
        asked: Asked,
        question: impl FnOnce(Number) -> Read,
    ) {
        let Some(session) = self.sessions.get(key) else {
            return;
        };
        let read = question(session.number);
        self.ask_for(Asker::Session(key, asked), read);
    }

    /// Asks where a message of the broker's own has been stored before a crash.
    pub(super) fn ask_receipts(&mut self, key: ItemKey, origin: Number) {
        self.ask_for(Asker::Item(key), Read::Receipts { origin });
    }

    /// Asks for the receipts of what has come over a link.
    pub(crate) fn ask_tickets(&mut self, key: InletKey, origin: Number) {
        self.ask_for(Asker::Inlet(key), Read::Receipts { origin });
    }

    /// Asks for what another node wants of a session.
    pub(crate) fn ask_to_give(&mut self, key: GivingKey, read: Read) {
        self.ask_for(Asker::Giving(key), read);
    }

    /// Asks for what waits for an absent member of a shared subscription, on behalf of a shard.
    pub(super) fn ask_for_group(&mut self, shard: ShardId, read: Read) {
        self.ask_for(Asker::Group(shard), read);
    }

    /// Asks for what waits for another node.
    pub(crate) fn ask_for_node(&mut self, node: NodeId, read: Read) {
        self.ask_for(Asker::Node(node), read);
    }

    fn ask_for(&mut self, asker: Asker, read: Read) {
        let (haste, waiting) = if matches!(read, Read::Measure { .. }) {
            (Haste::Patient, &mut self.asks.patient)
        } else {
            (Haste::Hasty, &mut self.asks.waiting)
        };
        let id = RequestId(self.asks.asked.insert((asker, haste)).index());
        waiting.push_back((id, read));
    }

    /// Whether a question could be asked now.
    pub(super) fn has_questions(&self) -> bool {
        self.asks.has_next() || self.is_counting()
    }

    /// Asks as many questions as may be open. An answer shows what was submitted before, so they
    /// wait while something is not.
    pub(super) fn ask_store(&mut self, out: &mut Outputs) {
        if !self.journal.is_submitted() {
            return;
        }
        self.count_on();
        while let Some((id, read)) = self.asks.next() {
            out.actions.push(Output::Ask(id, read));
        }
    }

    fn answered(&mut self, id: RequestId) -> Option<Asker> {
        let key = self.asks.asked.key_from(id.0)?;
        let (asker, haste) = self.asks.asked.remove(key)?;
        self.asks.open -= 1;
        self.asks.open_patient -= usize::from(haste == Haste::Patient);
        Some(asker)
    }
}

impl Engine {
    /// Brings an answer to what it is for; the session may have ended meanwhile.
    pub(super) fn store_answered(
        &mut self,
        id: RequestId,
        mut answer: Answer,
        now: Instant,
        out: &mut Outputs,
    ) {
        let (key, asked) = match self.clients.answered(id) {
            Some(Asker::Session(key, asked)) => (key, asked),
            Some(Asker::Giving(key)) => return self.give_read(key, answer, now, out),
            Some(Asker::Group(shard)) => return self.group_backlog_read(shard, answer, now, out),
            Some(Asker::Inlet(key)) => return self.tickets_read(key, answer, now, out),
            Some(Asker::Item(key)) => return self.receipts_told(key, answer, now),
            Some(Asker::Node(node)) => return self.kept_read(node, answer, now, out),
            None => return,
        };
        if let Answer::Queue(chunk) = &mut answer {
            self.clients.asks.bodies.share(&mut chunk.entries);
        }
        match (asked, answer) {
            (Asked::Flights(turn), Answer::Flights(flights)) => {
                self.loaded_flights(key, turn, flights, now, out);
            }
            (
                Asked::Measure,
                Answer::Measured {
                    entries,
                    bytes,
                    flying,
                    flying_bytes,
                },
            ) => {
                let (waiting, flying) = ((entries, bytes), (flying, flying_bytes));
                self.clients.measured(key, waiting, flying);
            }
            (Asked::Apart(turn), Answer::Queue(chunk)) => {
                self.loaded_apart(key, turn, chunk, now, out);
            }
            (Asked::Oldest { only_qos0 }, Answer::Oldest(oldest)) => {
                self.clients.oldest_answered(key, only_qos0, oldest);
            }
            (Asked::Page(turn), Answer::Queue(chunk)) => {
                self.page_answered(key, turn, chunk, now, out);
            }
            (Asked::Receipts(turn), Answer::Receipts(receipts)) => {
                self.loaded_receipts(key, turn, receipts, now, out);
            }
            (asked, Answer::Unreadable) => self.unreadable(key, asked, now, out),
            (asked, answer) => unreachable!("{answer:?} is no answer to {asked:?}"),
        }
    }
}
