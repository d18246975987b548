//! Letters between shards, of one node or of two.

use cluster_link::link::{Fenced, Letter};
use wire_message::{Instant, ShardId};

use crate::engine::Engine;
use crate::interface::{Address, Outputs, RingMessage, RpcEnvelope};
use crate::key::InboundLinkKey;

impl Engine {
    pub(super) const fn own_address(&self) -> Address {
        Address {
            node: None,
            shard: self.info.shard,
        }
    }

    /// Sends a letter, behind everything that went the same way before. It may be lost if the node is out of reach.
    pub(super) fn send_letter(
        &mut self,
        to: Address,
        letter: Letter,
        now: Instant,
        out: &mut Outputs,
    ) {
        let here = self.own_address();
        if to == here {
            self.read_letter(here, letter, now, out);
            return;
        }
        let (ring, address) = match to.node {
            Some(peer) => (self.node_shard(peer), to),
            None => (to.shard, here),
        };
        let post = Box::new(RpcEnvelope { address, letter });
        self.rings.push(ring, RingMessage::Letter(post), out);
    }

    /// A letter has come from another node, for this shard or another one.
    pub(super) fn pass_letter(
        &mut self,
        from: InboundLinkKey,
        to: ShardId,
        letter: Letter,
        now: Instant,
        out: &mut Outputs,
    ) {
        let address = Address {
            node: Some(from.peer),
            shard: from.shard,
        };
        if to == self.info.shard {
            self.read_letter(address, letter, now, out);
        } else {
            let post = Box::new(RpcEnvelope { address, letter });
            self.rings.push(to, RingMessage::Letter(post), out);
        }
    }

    /// Does what a letter asks for.
    pub(crate) fn read_letter(
        &mut self,
        from: Address,
        letter: Letter,
        now: Instant,
        out: &mut Outputs,
    ) {
        match letter {
            Letter::Claim(claim) => self.judge(from, &claim, now, out),
            Letter::Count(count) => self.tell_count(from, &count, now, out),
            Letter::Counted(counted) => self.counted(from, &counted),
            Letter::Delayed(delayed) => self.delays_taken(from, &delayed, now),
            Letter::Delays(delays) => self.take_delays(from, delays, now, out),
            Letter::Differing(differing) => self.hear_differing(from, differing, now, out),
            Letter::Fence(barrier) => {
                // What was retained before is known to whoever asks, too.
                self.tell_replicas(now, out);
                self.name_unaware(from, now, out);
                self.cluster.fences_passed += 1;
                let number = barrier.number;
                self.send_letter(from, Letter::Fenced(Fenced { number }), now, out);
            }
            Letter::Fenced(fenced) => self.fenced(from, fenced.number, now, out),
            Letter::Fetch(fetch) => self.fetched(from, fetch, now, out),
            Letter::Lookup(lookup) => self.give_matches(from, &lookup, now, out),
            Letter::Matches(matches) => self.take_matches(from, matches, now, out),
            Letter::Missing(missing) => self.give_missing(from, &missing, now, out),
            Letter::Offer(offer) => self.offered(from, &offer, now, out),
            Letter::Older(older) => self.hear_of_older(from, &older, now, out),
            Letter::Piece(piece) => self.take_piece(from, piece, now, out),
            Letter::Release(release) => self.released(from, &release),
            Letter::Replicas(replicas) => self.take_replicas(from, &replicas, now, out),
            Letter::Report(report) => self.reported(from, &report, now, out),
            Letter::Search(search) => self.searched(from, search, now, out),
            Letter::Sums(sums) => self.compare_sums(from, sums, now, out),
            Letter::Unaware(unaware) => self.hear_of_unaware(&unaware, now),
            Letter::Verdict(verdict) => self.judged(&verdict, now, out),
            Letter::Witnesses(answer) => self.take_witnesses(from, answer, now, out),
        }
    }
}
