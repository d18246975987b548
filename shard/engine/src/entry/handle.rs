//! Applying what another shard has sent.

use wire_message::{Instant, ShardId};

use super::{Answer, Entry};
use crate::cluster::Behind;
use crate::engine::Engine;
use crate::output::Outputs;

impl Engine {
    // It is large, and would cost all inputs a frame as large as its own.
    #[inline(never)]
    pub(crate) fn handle_entry(
        &mut self,
        from: ShardId,
        entry: Entry,
        now: Instant,
        out: &mut Outputs,
    ) {
        self.arrivals[from.index()].count += 1;
        match entry {
            Entry::Adopt(_) => unreachable!("the driver passes adoptions to `adopted`"),
            Entry::Backpressure(notice) => self.apply_block(&notice, out),
            Entry::ExclusiveClaim(id, filter, session) => {
                let claimed = self.claim(&filter, from, session);
                Self::answer(from, Answer::Claimed(id, claimed), out);
            }
            Entry::ExclusiveRelease(filter, session) => self.release(&filter, from, session),
            Entry::Fence(id) => self.fence(Behind::Known(from, id), now, out),
            Entry::GroupBacklog(id, query) => self.answer_backlog(from, id, *query, out),
            Entry::InterestAdd(id, interested) => {
                self.add_interest(&interested, from);
                Self::answer(from, Answer::Known(id), out);
            }
            Entry::InterestRemove(interested) => self.remove_interest(&interested, from),
            Entry::Kept(_) => unreachable!("it goes to another node"),
            Entry::Letter(post) => self.read_letter(post.address, post.letter, now, out),
            Entry::NodeBack(peer) => self.compare_replicas_anew(peer),
            Entry::NodeInterest(tidings) => self.hear(*tidings, out),
            Entry::Presence(interested) => self.change_presence(&interested, from),
            Entry::Packets(packets) => {
                let sent = self.clients.counters.messages_sent;
                self.packets_forwarded(&packets.borrowed(), now, out);
                if !packets.is_far {
                    self.crossed(packets.received_at, sent, now);
                }
            }
            Entry::Publish(publish) => {
                let sent = self.clients.counters.messages_sent;
                let received_at = publish.message.arrived_at();
                self.forwarded(from, publish, now, out);
                self.crossed(received_at, sent, now);
            }
            Entry::RetainedQuery(id, query) => self.answer_retained(from, id, *query, now, out),
            Entry::RetainedStore(id, message, retaining) => {
                let answer = match self.store_retained(&message, retaining, now, out) {
                    Ok(()) => Answer::Stored(id, self.note_written(from, true)),
                    Err(why) => Answer::NotStored(id, why),
                };
                Self::answer(from, answer, out);
            }
            Entry::RouteQuery(id, topic) => self.answer_route(from, id, &topic, out),
            Entry::StoreBehind(is_behind) => self.hear_of_store(from, is_behind, out),
        }
    }

    /// Counts how long messages took from another shard to here; `sent` is how many had been sent to clients before.
    fn crossed(&mut self, received_at: Instant, sent: u64, now: Instant) {
        let receivers = self.clients.counters.messages_sent - sent;
        let took = now.since(received_at);
        self.clients.delays.crossed(took, receivers);
    }
}
