//! Dispatching the replies of other shards to the requests that wait for them.

use wire_message::{Instant, ShardId};

use super::Engine;
use crate::interface::{Outputs, RingReply};
use crate::persistence::Watermarks;
use crate::routing::Request;
use crate::streams::StreamHandler;

impl Engine {
    pub(super) fn handle_ring_reply(
        &mut self,
        from: ShardId,
        answer: RingReply,
        now: Instant,
        out: &mut Outputs,
    ) {
        if self.rings.answered(from, out) {
            // The driver reports free slots only for a ring that was full.
            self.resume_ring_waiters(from, out);
        }
        let id = match &answer {
            RingReply::Claimed(id, _)
            | RingReply::Applied(id)
            | RingReply::NotStored(id, _)
            | RingReply::Retained(id, _)
            | RingReply::Route(id, _)
            | RingReply::Stored(id, _) => *id,
        };
        match (self.rings.requests_mut().take(id), answer) {
            (Request::Claim(key, place), RingReply::Claimed(_, claimed)) => {
                self.handle_claim_reply(key, place, claimed, out);
                self.handle_subscribe_reply(key, now, out);
            }
            (
                request @ (Request::Interest(_) | Request::Ignored | Request::Stream),
                RingReply::Claimed(..) | RingReply::Applied(_),
            ) => self.complete_request(request, now, out),
            (Request::Store(key, place), RingReply::Stored(_, entry)) => {
                self.packet_retained(key, place, Ok(Watermarks::on(from, entry)), out);
            }
            (Request::StoreItem(key), RingReply::Stored(_, entry)) => {
                self.retain_handler()
                    .handle_reply(key, Ok(Watermarks::on(from, entry)), now);
            }
            (Request::Store(key, place), RingReply::NotStored(_, why)) => {
                self.packet_retained(key, place, Err(why), out);
            }
            (Request::StoreItem(key), RingReply::NotStored(_, why)) => {
                self.retain_handler().handle_reply(key, Err(why), now);
            }
            (Request::Retained(session), RingReply::Retained(_, chunk)) => {
                self.replay_handler()
                    .handle_reply(session, from, chunk.map(|chunk| *chunk), now);
                self.pump(session, now, out);
            }
            (Request::Route(key), RingReply::Route(_, mut query)) => {
                self.router.cache_filters(&mut query);
                for (_, route) in query.into_routes() {
                    self.route_answered(from, key, route, out);
                }
            }
            (Request::Prefetch(key), RingReply::Route(_, mut query)) => {
                self.router.cache_filters(&mut query);
                self.prefetch_answered(from, key, *query, out);
            }
            (request, answer) => unreachable!("{answer:?} is no answer to {request:?}"),
        }
    }

    /// Completes a request that only waits for a confirmation.
    pub(super) fn complete_request(&mut self, request: Request, now: Instant, out: &mut Outputs) {
        match request {
            Request::Interest(key) => self.handle_subscribe_reply(key, now, out),
            Request::Ignored => {}
            Request::Stream => {
                self.with_streams(out, |it: &mut StreamHandler<'_>| it.confirm_filter());
            }
            Request::Claim(..)
            | Request::Retained(_)
            | Request::Route(_)
            | Request::Prefetch(_)
            | Request::Store(..)
            | Request::StoreItem(_) => unreachable!("{request:?} expects a reply with data"),
        }
    }
}
