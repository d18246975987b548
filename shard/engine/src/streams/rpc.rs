//! Requests to the leaders of streams, and their replies, on whichever shard or node they are.

use std::sync::Arc;

use shard_replication::Endpoint;
use store_model::StreamPosition;

use super::limits::{QUERIES_MAX, QUERY_TIMEOUT, TICK};
use super::{Requester, StreamAction, StreamHandler};
use crate::interface::{ControlRequestId, Fetch, StreamBody, StreamQuery, StreamReply, StreamRpc};

impl StreamHandler<'_> {
    /// Forwards an admin query to the stream's leader. Returns the reply if it is refused.
    pub(crate) fn query(
        &mut self,
        id: ControlRequestId,
        name: Arc<str>,
        query: StreamQuery,
    ) -> Option<StreamReply> {
        let streams = &mut *self.streams;
        let is_known = if matches!(query, StreamQuery::Command(_)) {
            self.info.store.is_some()
        } else {
            self.catalog.find(&name).is_some()
        };
        if !is_known {
            return Some(StreamReply::Unknown);
        }
        if streams.queries.len() >= QUERIES_MAX {
            return Some(StreamReply::Unavailable);
        }
        let body = match query {
            StreamQuery::Purge => StreamBody::Purge,
            StreamQuery::Read {
                start,
                filter,
                count,
            } => StreamBody::Fetch(Fetch {
                position: StreamPosition { id: 0, start },
                filter,
                count: count.max(1),
                delivered: None,
            }),
            StreamQuery::Append(records) => StreamBody::Append(records),
            StreamQuery::Settle(id, offsets) => StreamBody::Settle(id, offsets),
            StreamQuery::Stats => StreamBody::Stats,
            StreamQuery::Command(command) => StreamBody::Command(command),
        };
        let rpc = StreamRpc {
            name,
            shard: self.info.shard,
            requester: self.rng.next(),
            sequence: 0,
            body,
        };
        streams
            .queries
            .insert(rpc.requester, (id, self.now + QUERY_TIMEOUT, rpc.clone()));
        self.streams.arm(self.timers, self.now + TICK);
        self.route(None, rpc);
        None
    }

    /// Handles a request or reply, or passes it on. Between nodes it travels on the channel of the stream's partition.
    pub(crate) fn route(&mut self, channel: Option<Endpoint>, rpc: StreamRpc) {
        let is_reply = matches!(
            rpc.body,
            StreamBody::Description(_) | StreamBody::Page(_) | StreamBody::Report(_)
        );
        let from = Requester {
            channel,
            shard: rpc.shard,
            id: rpc.requester,
        };
        if let StreamBody::Command(command) = rpc.body
            && self.leads(&rpc.name)
            && let Some(reply) = self.command(&rpc.name, command)
        {
            return self.send_reply(rpc.name, (from, 0, reply));
        }
        if !is_reply && let Some(index) = self.streams.leaders.find(&rpc.name) {
            if rpc.body == StreamBody::Purge {
                self.purge(index);
                // It can adopt other immutable fields only before its next message.
                self.reconcile(index);
            }
            if let Some(leader) = self.streams.leaders.touch(index) {
                leader.handle((from, rpc.sequence), rpc.body, self.now, self.store);
            }
            return self.wake();
        }
        let to = if is_reply {
            rpc.shard
        } else {
            self.home(&rpc.name).0
        };
        if !is_reply && channel.is_some() || to.index() >= self.info.shards {
            // The requester repeats it, to the leader that its map names by then.
        } else if to != self.info.shard {
            self.actions.push(StreamAction::SendToShard(to, rpc));
        } else if let StreamBody::Report(stats) = rpc.body {
            self.handle_queue_report(&rpc.name, rpc.requester, &stats);
            self.finish_query(rpc.requester, StreamReply::Stats(stats));
        } else if let StreamBody::Description(stored) = rpc.body {
            self.finish_query(rpc.requester, StreamReply::Stored(stored));
        } else if let StreamBody::Page(page) = rpc.body {
            match self.streams.readers.touch(rpc.requester) {
                Some(reader) => reader.handle_page(rpc.sequence, page),
                None => self.finish_query(rpc.requester, StreamReply::Page(page)),
            }
            self.wake();
        } else {
            self.actions.push(StreamAction::SendToNode(None, rpc));
        }
    }

    pub(super) fn send_reply(
        &mut self,
        name: Arc<str>,
        (to, sequence, body): (Requester, u64, StreamBody),
    ) {
        let rpc = StreamRpc {
            name,
            shard: to.shard,
            requester: to.id,
            sequence,
            body,
        };
        if to.channel.is_some() {
            self.actions.push(StreamAction::SendToNode(to.channel, rpc));
        } else {
            self.route(None, rpc);
        }
    }

    /// Sends a request with its requester ID and sequence number.
    pub(super) fn ask_leader(
        &mut self,
        name: Arc<str>,
        (requester, sequence): (u64, u64),
        body: StreamBody,
    ) {
        let rpc = StreamRpc {
            name,
            shard: self.info.shard,
            requester,
            sequence,
            body,
        };
        self.route(None, rpc);
    }

    /// Repeats the admin queries that are unanswered, and ends those that are late.
    pub(super) fn repeat_queries(&mut self) {
        for (requester, (_, deadline, rpc)) in self.streams.queries.clone() {
            if self.now >= deadline {
                self.finish_query(requester, StreamReply::Unavailable);
            } else if rpc.body != StreamBody::Purge {
                self.route(None, rpc);
            }
        }
    }

    fn finish_query(&mut self, requester: u64, reply: StreamReply) {
        if let Some((id, ..)) = self.streams.queries.remove(&requester) {
            self.actions.push(StreamAction::Reply(id, reply));
        }
    }
}
