//! Answers of other shards, brought to what waits for them.

use wire_message::{Instant, ShardId};

use crate::engine::Engine;
use crate::entry::Answer;
use crate::hold::Wait;
use crate::output::Outputs;
use crate::persist::Waits;
use crate::requests::Request;

impl Engine {
    pub(crate) fn handle_answer(
        &mut self,
        from: ShardId,
        answer: Answer,
        now: Instant,
        out: &mut Outputs,
    ) {
        if self.links.answered(from, out) {
            // The driver says nothing of a ring that never was full.
            self.go_on_towards(from, out);
        }
        let id = match &answer {
            Answer::Claimed(id, _)
            | Answer::GroupBacklog(id, _)
            | Answer::Known(id)
            | Answer::NotStored(id, _)
            | Answer::Retained(id, _)
            | Answer::Route(id, _)
            | Answer::Stored(id, _) => *id,
        };
        match (self.requests.take(id), answer) {
            (Request::Claim(key, place), Answer::Claimed(_, claimed)) => {
                self.claim_answered(key, place, claimed, out);
                self.subscribe_answered(key, now, out);
            }
            (
                request @ (Request::Arrival(..) | Request::Interest(_) | Request::Nobody),
                Answer::Claimed(..) | Answer::Known(_),
            ) => self.known(request, now, out),
            (Request::Store(key), Answer::Stored(_, entry)) => {
                if let Some(connection) = self.clients.connections.get_mut(key) {
                    connection.hold_mut().stored = Some(Waits::on(from, entry));
                }
                self.resume(key, Wait::Stored, out);
            }
            (Request::StoreItem(key), Answer::Stored(_, entry)) => {
                self.item_stored(key, Ok(Waits::on(from, entry)), now);
            }
            (Request::Store(key), Answer::NotStored(_, why)) => {
                if let Some(connection) = self.clients.connections.get_mut(key) {
                    connection.hold_mut().not_retained = Some(why);
                }
                self.resume(key, Wait::Stored, out);
            }
            (Request::StoreItem(key), Answer::NotStored(_, why)) => {
                self.item_stored(key, Err(why), now);
            }
            (Request::GroupBacklog, Answer::GroupBacklog(_, page)) => {
                self.backlog_page_done(*page, now, out);
            }
            (Request::Retained(session), Answer::Retained(_, chunk)) => {
                self.retained_answered(session, from, chunk.map(|chunk| *chunk), now, out);
            }
            (Request::Route(key), Answer::Route(_, route)) => {
                self.route_answered(from, key, *route, out);
            }
            (request, answer) => unreachable!("{answer:?} is no answer to {request:?}"),
        }
    }

    /// What a request wanted to be known is known.
    pub(crate) fn known(&mut self, request: Request, now: Instant, out: &mut Outputs) {
        match request {
            Request::Arrival(client, epoch) => self.arrival_known(client, epoch, now, out),
            Request::Interest(key) => self.subscribe_answered(key, now, out),
            Request::Nobody => {}
            Request::Claim(..)
            | Request::GroupBacklog
            | Request::Retained(_)
            | Request::Route(_)
            | Request::Store(_)
            | Request::StoreItem(_) => unreachable!("{request:?} wants more than that"),
        }
    }
}
