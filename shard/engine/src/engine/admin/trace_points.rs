//! The points at which the engine calls its [`Tracer`]. Hot paths check first that there is one.

use std::sync::Arc;

use wire_message::{Instant, TopicFilter};

use super::trace::{TraceContext, Tracer};
use crate::clients::Clients;
use crate::engine::receive::Step;
use crate::interface::{Outputs, Received, TopicCounts, TraceTarget};
use crate::key::ConnectionKey;
use crate::settings::ShardInfo;

/// Passes packets to the tracer, if there is one.
pub(crate) struct TraceHandler<'a> {
    pub(crate) tracer: &'a mut Option<Box<Tracer>>,
    pub(crate) clients: &'a mut Clients,
    pub(crate) info: &'a ShardInfo,
}

impl TraceHandler<'_> {
    /// Replaces the trace targets.
    pub(super) fn set_targets(&mut self, targets: Arc<[TraceTarget]>) {
        *self.tracer = Tracer::new(targets, self.tracer.as_deref());
        self.clients
            .authorizer
            .set_traced(self.tracer.as_deref().is_some_and(Tracer::has_rules));
        self.clients.update_fast_path();
    }

    pub(super) fn topic_counts(&self) -> Vec<(TopicFilter, TopicCounts)> {
        let tracer = self.tracer.as_deref();
        tracer.map_or_else(Vec::new, |tracer| tracer.topic_counts().to_vec())
    }

    /// Records the sender, before the bytes of its connection are handled.
    pub(crate) fn receiving(&mut self, key: ConnectionKey, bytes: &[u8]) {
        if let Some(tracer) = &mut *self.tracer {
            tracer.match_connect(&*self.clients, key, bytes);
            tracer.receiving(&*self.clients, key);
        }
    }

    /// Emits the ACL traces of a handled packet. A parked packet is traced when it is retried.
    pub(crate) fn send_acl_traces(
        &mut self,
        packet: &[u8],
        step: Step,
        now: Instant,
        out: &mut Outputs,
    ) {
        if let Some((tracer, context)) = self.tracing(now) {
            tracer.send_decisions(context, (step != Step::Parked).then_some(packet), out);
        }
    }

    /// Traces the packets that were just consumed from a connection.
    pub(crate) fn received(
        &mut self,
        key: ConnectionKey,
        bytes: &[u8],
        received: Received,
        now: Instant,
        out: &mut Outputs,
    ) {
        if let Some((tracer, context)) = self.tracing(now) {
            tracer.received(context, key, bytes, received, out);
        }
    }

    /// Traces the packets in `out`, at the end of each engine call.
    pub(crate) fn sent(&mut self, now: Instant, out: &mut Outputs) {
        if let Some((tracer, context)) = self.tracing(now) {
            tracer.sent(context, out);
        }
    }

    fn tracing(&mut self, now: Instant) -> Option<(&mut Tracer, TraceContext<'_>)> {
        let (clients, clock) = (&*self.clients, self.info.clock);
        Some((
            self.tracer.as_deref_mut()?,
            TraceContext {
                clients,
                clock,
                now,
            },
        ))
    }
}
