//! Execution of engine outputs.

use shard_engine::limits::REQUESTS_PER_PEER_MAX;
use shard_engine::{ConnectionKey, Output, Publish, RingMessage, RingReply};
use shard_testkit::{ReadState, sent_bytes};
use wire_message::ShardId;

use super::connection::{Closing, Connection};
use super::{CLOSE_GRACE, Driver};
use crate::context::SimContext;
use crate::defect::Defect;
use crate::rings::HandoverState;
use crate::violation::{Checked, Violation, ensure};

/// Bytes of a PUBLISH without its payload.
const HEADER_BYTES_MAX: usize = 256;

/// Allowance above the engine's send buffer limit: one response packet.
const ANSWER_BYTES_MAX: usize = 256;

impl Driver {
    /// Performs all outputs in order.
    pub(super) fn perform(&mut self, context: &mut SimContext) -> Checked {
        let mut outputs = core::mem::take(&mut self.outputs);
        for output in outputs.actions.drain(..) {
            context.progress += 1;
            match output {
                Output::Answer { to, answer } => self.answer(to, answer, context)?,
                Output::Ask(request, read) => self.submit_read(request, read, context)?,
                Output::Close { connection, .. } => self.close(connection, context)?,
                Output::Control(control) => self.handle_control(*control, context),
                Output::Durable { to, through } => self.send_watermark(to, through, context),
                Output::HandOver {
                    connection,
                    to,
                    handover,
                } => {
                    let removed = self.remove(connection)?;
                    let is_unused = removed.unsent.is_empty();
                    ensure(is_unused, "contract", || {
                        "sent before it was handed over".into()
                    })?;
                    context.stats.handed_over += 1;
                    context.log(format_args!(
                        "shard {}: {:?} goes to {to}",
                        self.shard, removed.link
                    ));
                    let handover_state = HandoverState {
                        link: removed.link,
                        rest: removed.unread.bytes,
                    };
                    let entry = RingMessage::Handover(handover);
                    self.push(to, entry, Some(Box::new(handover_state)), context)?;
                }
                Output::Push { to, entry } => self.push_with_defect(to, entry, context)?,
                Output::Resume { connection } => self.resume(connection, context)?,
                Output::Send {
                    connection,
                    range,
                    packet_id,
                } => {
                    let shard = self.shard;
                    context.log(format_args!(
                        "shard {shard}: {connection:?} {range:?} {packet_id:?}"
                    ));
                    let bytes = sent_bytes(&outputs.bytes, range, packet_id);
                    self.append(connection, &bytes, context)?;
                }
                Output::SendPayload {
                    connection,
                    message,
                } => {
                    self.append(connection, message.payload(), context)?;
                }
                Output::Store(batch) => self.submit(batch, context)?,
            }
        }
        outputs.clear();
        self.outputs = outputs;
        Ok(())
    }

    /// Removes a connection and invalidates its key.
    fn remove(&mut self, key: ConnectionKey) -> Result<Connection, Violation> {
        self.connections
            .remove(&key)
            .ok_or_else(|| Violation::new("contract", format!("{key:?} is used after its removal")))
    }

    fn connection_mut(&mut self, key: ConnectionKey) -> Result<&mut Connection, Violation> {
        self.connections
            .get_mut(&key)
            .ok_or_else(|| Violation::new("contract", format!("{key:?} is used after its removal")))
    }

    fn answer(&mut self, to: ShardId, answer: RingReply, context: &mut SimContext) -> Checked {
        let (now, rng) = (context.now, &mut context.rng);
        let held = context.rings.answer(self.shard, to, answer, now, rng);
        ensure(held <= REQUESTS_PER_PEER_MAX, "bounds", || {
            format!("{held} answers in a ring")
        })
    }

    fn close(&mut self, key: ConnectionKey, context: &mut SimContext) -> Checked {
        let removed = self.remove(key)?;
        context.log(format_args!(
            "shard {}: closes {:?}",
            self.shard, removed.link
        ));
        if context.injects(Defect::CloseSkipped, 500) {
            context.stats.defects_injected += 1;
            return Ok(());
        }
        context.monitors.closed(removed.link);
        context.links[removed.link].detached_at = Some(context.now);
        let until = context.now + CLOSE_GRACE;
        self.closing.push(Closing {
            link: removed.link,
            unsent: removed.unsent,
            until,
        });
        Ok(())
    }

    fn resume(&mut self, key: ConnectionKey, context: &mut SimContext) -> Checked {
        if context.injects(Defect::ResumeSkipped, 100) {
            context.stats.defects_injected += 1;
            return Ok(());
        }
        self.connection_mut(key)?.unread.state = ReadState::Again;
        Ok(())
    }

    /// Pushes an entry to a ring in which the engine has reserved a slot.
    pub(super) fn push(
        &mut self,
        to: ShardId,
        entry: RingMessage,
        handover_state: Option<Box<HandoverState>>,
        context: &mut SimContext,
    ) -> Checked {
        match &entry {
            RingMessage::Packets(packets) => {
                context.stats.speculative_entries += u64::from(packets.is_speculative);
                context.stats.retained_fast_path +=
                    u64::from(packets.messages().any(|it| it.retain));
                for message in packets.messages() {
                    context.stats.ring_messages += 1;
                    context.monitors.entry(self.shard, to, message.payload);
                }
            }
            RingMessage::Publish(publish) => self.record_publish(to, publish, context),
            RingMessage::Publishes(all) => {
                context.stats.batched_entries += 1;
                for publish in all {
                    self.record_publish(to, publish, context);
                }
            }
            RingMessage::RouteQuery(_, query) => {
                context.stats.batched_route_queries += u64::from(query.is_batch());
            }
            RingMessage::Handover(_)
            | RingMessage::ExclusiveClaim(..)
            | RingMessage::ExclusiveRelease(..)
            | RingMessage::InterestAdd(..)
            | RingMessage::Barrier(_)
            | RingMessage::StoredBarrier(_)
            | RingMessage::StoredBarrierPassed(_)
            | RingMessage::InterestRemove(_)
            | RingMessage::Rpc(_)
            | RingMessage::NodeReconnected(_)
            | RingMessage::NodeInterest(_)
            | RingMessage::Presence(_)
            | RingMessage::RetainedBarrier(_)
            | RingMessage::RetainedBarrierPassed(..)
            | RingMessage::RetainedQuery(..)
            | RingMessage::RetainedStore(..)
            | RingMessage::Backpressure(_)
            | RingMessage::Stream(_)
            | RingMessage::StoreBehind(_) => {}
        }
        ensure(to != self.shard, "contract", || "an entry to itself".into())?;
        let (now, rng) = (context.now, &mut context.rng);
        let held = context
            .rings
            .push(self.shard, to, (entry, handover_state), now, rng);
        self.free_slots[to.index()] = self.free_slots[to.index()].saturating_sub(1);
        let capacity = context.plan.ring_entries;
        ensure(held <= capacity, "bounds", || {
            format!("{held} entries in a ring of {capacity}")
        })
    }

    fn record_publish(&self, to: ShardId, publish: &Publish, context: &mut SimContext) {
        context.stats.ring_messages += 1;
        // Shared deliveries are redispatched when a member leaves, so they are not counted.
        if publish.picks.is_none() {
            let payload = publish.message.payload();
            context.monitors.entry(self.shard, to, payload);
        }
    }

    fn append(&mut self, key: ConnectionKey, bytes: &[u8], context: &mut SimContext) -> Checked {
        // Deliveries stop one packet past the listener's limit, responses at twice the limit.
        let settings = &context.plan.settings;
        let unsent_max = settings.listeners[0].unsent_bytes_max as usize;
        let packet_max = settings.mqtt.connect.packet_bytes_max as usize;
        let mut limit = 2 * unsent_max + packet_max + ANSWER_BYTES_MAX;
        if context.storage.is_some() {
            // A whole in-flight window can become durable and be sent at once.
            let window = usize::from(settings.mqtt.connect.inflight_max);
            limit += window * (context.plan.payload_bytes_max as usize + HEADER_BYTES_MAX);
        }
        let connection = self.connection_mut(key)?;
        let link = connection.link;
        connection.unsent.extend_from_slice(bytes);
        let unsent = connection.unsent.len();
        ensure(unsent <= limit, "bounds", || {
            format!("{unsent} bytes wait for {link:?}")
        })?;
        if context.injects(Defect::BytesLost, 5) {
            context.stats.defects_injected += 1;
            let connection = self.connection_mut(key)?;
            connection.unsent.truncate(unsent - bytes.len());
            return Ok(());
        }
        context.sent(link, bytes)
    }
}
