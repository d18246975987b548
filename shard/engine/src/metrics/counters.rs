//! A shard's counters, each declared once: description, field and metric name.

use shard_session::DropReason;
use wire_message::Qos;
use wire_mqtt::AckKind;

use super::discard::{Discard, Discards};
use super::refusal::RefusalCause;

macro_rules! counters {
    ($($(#[doc = $help:literal])+ $field:ident = $name:literal,)+) => {
        /// Counters of one shard since its start: plain integers, read by message.
        #[derive(Clone, Debug, Default, PartialEq, Eq)]
        pub struct Counters {
            $($(#[doc = $help])+ pub $field: u64,)+
            /// Failed connection attempts, indexed by [`RefusalCause`].
            pub refusals: [u64; RefusalCause::ALL.len()],
            /// Acknowledged messages that were removed without being delivered.
            pub discards: Discards,
        }

        impl Counters {
            /// The dotted name, description and value of every counter.
            pub fn iter(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
                let live = [$(($name, concat!($($help),+).trim_ascii_start(), self.$field),)+];
                let refusals = RefusalCause::ALL.iter().map(|cause| cause.metric()).zip(self.refusals);
                let refusals = refusals.map(|((name, help), count)| (name, help, count));
                let discards = Discard::ALL.iter().map(|it| (it.metric(), self.discards.metric_value(*it)));
                let discards = discards.map(|((name, help), count)| (name, help, count));
                live.into_iter().chain(refusals).chain(discards)
            }

            /// Adds another shard's counters to these.
            pub fn add(&mut self, other: &Self) {
                $(self.$field += other.$field;)+
                self.discards.add(&other.discards);
                for (own, more) in self.refusals.iter_mut().zip(other.refusals) {
                    *own += more;
                }
            }
        }
    };
}

counters! {
    /// Bytes of whole packets from clients.
    bytes_received = "bytes.received",
    /// Bytes of packets to clients.
    bytes_sent = "bytes.sent",
    /// Packets from clients.
    packets_received = "packets.received",
    /// Packets to clients.
    packets_sent = "packets.sent",
    /// CONNECT packets.
    packets_connect_received = "packets.connect.received",
    /// CONNACK packets.
    packets_connack_sent = "packets.connack.sent",
    /// CONNACK packets with an error code.
    packets_connack_error = "packets.connack.error",
    /// CONNACK packets that refused a client as unauthenticated or unauthorized.
    packets_connack_auth_error = "packets.connack.auth_error",
    /// PUBLISH packets from clients.
    packets_publish_received = "packets.publish.received",
    /// PUBLISH packets to clients.
    packets_publish_sent = "packets.publish.sent",
    /// PUBLISH packets from clients with a packet id in use.
    packets_publish_inuse = "packets.publish.inuse",
    /// PUBLISH packets from clients that were invalid.
    packets_publish_error = "packets.publish.error",
    /// PUBLISH packets from clients that were not authorized.
    packets_publish_auth_error = "packets.publish.auth_error",
    /// PUBLISH packets from clients above a quota.
    packets_publish_quota_exceeded = "packets.publish.quota_exceeded",
    /// PUBACK packets from clients.
    packets_puback_received = "packets.puback.received",
    /// PUBACK packets to clients.
    packets_puback_sent = "packets.puback.sent",
    /// PUBACK packets from clients for an unknown packet id.
    packets_puback_missed = "packets.puback.missed",
    /// PUBREC packets from clients.
    packets_pubrec_received = "packets.pubrec.received",
    /// PUBREC packets to clients.
    packets_pubrec_sent = "packets.pubrec.sent",
    /// PUBREC packets from clients for an unknown packet id.
    packets_pubrec_missed = "packets.pubrec.missed",
    /// PUBREL packets from clients.
    packets_pubrel_received = "packets.pubrel.received",
    /// PUBREL packets to clients.
    packets_pubrel_sent = "packets.pubrel.sent",
    /// PUBREL packets from clients for an unknown packet id.
    packets_pubrel_missed = "packets.pubrel.missed",
    /// PUBCOMP packets from clients.
    packets_pubcomp_received = "packets.pubcomp.received",
    /// PUBCOMP packets to clients.
    packets_pubcomp_sent = "packets.pubcomp.sent",
    /// PUBCOMP packets from clients for an unknown packet id.
    packets_pubcomp_missed = "packets.pubcomp.missed",
    /// SUBSCRIBE packets.
    packets_subscribe_received = "packets.subscribe.received",
    /// SUBSCRIBE packets with a filter that was refused.
    packets_subscribe_error = "packets.subscribe.error",
    /// SUBSCRIBE packets with a filter that was not authorized.
    packets_subscribe_auth_error = "packets.subscribe.auth_error",
    /// SUBACK packets.
    packets_suback_sent = "packets.suback.sent",
    /// UNSUBSCRIBE packets.
    packets_unsubscribe_received = "packets.unsubscribe.received",
    /// UNSUBSCRIBE packets with a filter that was refused.
    packets_unsubscribe_error = "packets.unsubscribe.error",
    /// UNSUBACK packets.
    packets_unsuback_sent = "packets.unsuback.sent",
    /// PINGREQ packets.
    packets_pingreq_received = "packets.pingreq.received",
    /// PINGRESP packets.
    packets_pingresp_sent = "packets.pingresp.sent",
    /// DISCONNECT packets from clients.
    packets_disconnect_received = "packets.disconnect.received",
    /// DISCONNECT packets to clients.
    packets_disconnect_sent = "packets.disconnect.sent",
    /// AUTH packets from clients.
    packets_auth_received = "packets.auth.received",
    /// AUTH packets to clients.
    packets_auth_sent = "packets.auth.sent",
    /// Packets that could not be decoded.
    packets_malformed = "packets.malformed",
    /// Messages from clients.
    messages_received = "messages.received",
    /// Messages to clients.
    messages_sent = "messages.sent",
    /// QoS 0 messages from clients.
    messages_qos0_received = "messages.qos0.received",
    /// QoS 0 messages to clients.
    messages_qos0_sent = "messages.qos0.sent",
    /// QoS 1 messages from clients.
    messages_qos1_received = "messages.qos1.received",
    /// QoS 1 messages to clients.
    messages_qos1_sent = "messages.qos1.sent",
    /// QoS 2 messages from clients.
    messages_qos2_received = "messages.qos2.received",
    /// QoS 2 messages to clients.
    messages_qos2_sent = "messages.qos2.sent",
    /// Messages published, by clients and by the broker.
    messages_publish = "messages.publish",
    /// Messages forwarded to other shards, counted once per shard.
    messages_forward = "messages.forward",
    /// Messages from other nodes.
    messages_nodes_received = "messages.nodes.received",
    /// Messages from other nodes that had no subscriber on this node.
    messages_nodes_unwanted = "messages.nodes.unwanted",
    /// QoS 0 messages for other nodes that were dropped because the node was too slow or unreachable.
    messages_nodes_dropped = "messages.nodes.dropped",
    /// Messages dropped without reaching any subscriber.
    messages_dropped = "messages.dropped",
    /// Messages without a subscriber.
    messages_dropped_no_subscribers = "messages.dropped.no_subscribers",
    /// QoS 2 messages whose PUBREL timed out.
    messages_dropped_await_pubrel_timeout = "messages.dropped.await_pubrel_timeout",
    /// Messages that expired before delivery to any subscriber.
    messages_dropped_expired = "messages.dropped.expired",
    /// Internal messages, such as wills and system messages, dropped because their queue was full.
    messages_dropped_backlog_full = "messages.dropped.backlog_full",
    /// Messages that a plugin or an ExHook server chose to drop.
    messages_dropped_filtered = "messages.dropped.filtered",
    /// Messages without a subscriber that a rule passed to an action or republished. They also count in `messages.dropped.no_subscribers`.
    messages_consumed_by_rules = "messages.consumed_by_rules",
    /// Retained messages that had no subscriber, and that no rule consumed. `messages.dropped` includes them.
    messages_retained_unmatched = "messages.retained.no_subscribers",
    /// Messages accepted for delayed publication.
    messages_delayed = "messages.delayed",
    /// Deliveries to clients, excluding retransmissions.
    messages_delivered = "messages.delivered",
    /// Deliveries that the client acknowledged.
    messages_acked = "messages.acked",
    /// Messages persisted for sessions, counted once per shard.
    messages_persisted = "messages.persisted",
    /// Messages retained or replaced.
    messages_retained = "messages.retained",
    /// Messages not retained because a limit was reached.
    messages_retained_dropped = "messages.retained.dropped",
    /// Messages not retained because the count or size limit of all retained messages was reached.
    messages_retained_dropped_full = "messages.retained.dropped.full",
    /// Messages not retained because their payload was too large.
    messages_retained_dropped_too_large = "messages.retained.dropped.too_large",
    /// Retained messages and deletions replicated from other nodes.
    messages_retained_nodes = "messages.retained.nodes",
    /// Deliveries dropped, for any reason.
    delivery_dropped = "delivery.dropped",
    /// Deliveries not made because of No Local.
    delivery_dropped_no_local = "delivery.dropped.no_local",
    /// Deliveries dropped because they exceeded the client's Maximum Packet Size.
    delivery_dropped_too_large = "delivery.dropped.too_large",
    /// QoS 0 deliveries dropped for offline clients whose sessions do not queue them.
    delivery_dropped_qos0_msg = "delivery.dropped.qos0_msg",
    /// Deliveries dropped because the session's queue was full.
    delivery_dropped_queue_full = "delivery.dropped.queue_full",
    /// Deliveries dropped because the session queues on disk were full.
    delivery_dropped_waiting_full = "delivery.dropped.waiting_full",
    /// QoS 1 and 2 deliveries dropped at a limit of the broker: a full queue, a slow consumer, or memory.
    delivery_dropped_acknowledged = "delivery.dropped.acknowledged",
    /// Deliveries that expired in the session's queue.
    delivery_dropped_expired = "delivery.dropped.expired",
    /// Deliveries dropped because their client was no longer authorized.
    delivery_dropped_revoked = "delivery.dropped.revoked",
    /// Deliveries lost with a session that ended.
    delivery_dropped_session_ended = "delivery.dropped.session_ended",
    /// Messages withheld from a filtered subscription because the ACL denies their topic.
    delivery_filtered = "delivery.filtered",
    /// Shared subscription deliveries redispatched because the first member disconnected.
    delivery_redispatched = "delivery.redispatched",
    /// Connections accepted.
    client_connect = "client.connect",
    /// Clients disconnected, and offline sessions ended, because their queues in memory did not drain.
    client_slow_consumer = "client.slow_consumer",
    /// Publishes paused for a slow consumer.
    messages_paused = "messages.paused",
    /// Publishes refused because a subscriber's queue was full.
    messages_refused_queue_full = "messages.refused.queue_full",
    /// Connections, subscriptions and publishes refused, and clients disconnected, near `node.max_memory`.
    memory_refused = "memory.refused",
    /// Connections refused because of a limit of the listener.
    client_refused = "client.refused",
    /// Connections refused because of the client's address.
    client_denied = "client.denied",
    /// Clients temporarily banned by flapping detection.
    client_flapping = "client.flapping",
    /// Connections refused by flapping detection.
    client_flapping_refused = "client.flapping.refused",
    /// Clients refused by the connection rate limit per client or per address.
    client_rate_refused = "client.rate.refused",
    /// Clients refused because their shard was overloaded.
    client_overload_refused = "client.overload.refused",
    /// CONNECTs answered.
    client_connack = "client.connack",
    /// Clients connected.
    client_connected = "client.connected",
    /// Clients disconnected.
    client_disconnected = "client.disconnected",
    /// Connection migrations: address changes of a connected client.
    client_moved = "client.moved",
    /// Successful authentications.
    authentication_success = "authentication.success",
    /// Anonymous clients accepted.
    authentication_success_anonymous = "authentication.success.anonymous",
    /// Failed authentications.
    authentication_failure = "authentication.failure",
    /// Publishes and subscriptions that the ACL allowed.
    authorization_allow = "authorization.allow",
    /// Publishes and subscriptions that the ACL denied.
    authorization_deny = "authorization.deny",
    /// Publishes and subscriptions of superusers, which bypass the ACL.
    authorization_superuser = "authorization.superuser",
    /// Publishes and subscriptions that matched no ACL rule.
    authorization_nomatch = "authorization.nomatch",
    /// Publishes and subscriptions decided from the authorization cache.
    authorization_cache_hit = "authorization.cache_hit",
    /// Publishes and subscriptions that needed a request to an authorization backend.
    authorization_cache_miss = "authorization.cache_miss",
    /// Authentication requests.
    client_authenticate = "client.authenticate",
    /// Authorization requests for backends.
    client_authorize = "client.authorize",
    /// Subscriptions suspended because the ACL denies them.
    client_revoked = "client.revoked",
    /// Clients disconnected because their credentials expired.
    client_grant_expired = "client.grant_expired",
    /// Subscriptions made.
    client_subscribe = "client.subscribe",
    /// Subscriptions ended by the client.
    client_unsubscribe = "client.unsubscribe",
    /// Clients disconnected by the keep-alive timeout.
    client_keep_alive_timeout = "client.keep_alive_timeout",
    /// Clients disconnected by the send timeout.
    client_send_timeout = "client.send_timeout",
    /// Connections that sent no CONNECT in time.
    client_connect_timeout = "client.connect_timeout",
    /// Times reading from a client was paused by a rate limit.
    client_throttled = "client.throttled",
    /// Times deliveries to a client were paused by a rate limit.
    delivery_throttled = "delivery.throttled",
    /// Sessions created.
    session_created = "session.created",
    /// Sessions resumed.
    session_resumed = "session.resumed",
    /// Sessions taken over by a new connection.
    session_takenover = "session.takenover",
    /// Sessions discarded by a clean start.
    session_discarded = "session.discarded",
    /// Sessions ended.
    session_terminated = "session.terminated",
    /// Clients redirected to another node.
    client_sent_away = "client.sent_away",
    /// Persistent sessions loaded because this node became the leader of their partition.
    session_moved_in = "session.moved_in",
    /// Persistent sessions unloaded because this node stopped leading their partition.
    session_moved_out = "session.moved_out",
    /// Publishes that were routed without waiting for another shard.
    route_hits = "route.cache_hit",
    /// Routes that were requested from other shards.
    route_misses = "route.cache_miss",
    /// Times a publish waited because the queue to another shard was full.
    ring_full = "ring.full",
    /// Times a publish waited for the store to catch up.
    store_waits = "store.waits",
    /// Publishes and clients refused with 0x97 because the store did not catch up.
    store_refused = "store.refused",
    /// Operations handed to the store.
    store_operations = "store.operations",
    /// Batches handed to the store.
    store_batches = "store.batches",
    /// Messages that were never written, because a session or an action confirmed them before the commit.
    store_skipped = "store.skipped",
    /// Clients disconnected with 0x83 because of an internal error.
    bugs = "bugs",
}

impl Counters {
    /// Counts an acknowledgement to a client.
    pub(crate) const fn count_ack(&mut self, kind: AckKind) {
        *match kind {
            AckKind::Puback => &mut self.packets_puback_sent,
            AckKind::Pubrec => &mut self.packets_pubrec_sent,
            AckKind::Pubrel => &mut self.packets_pubrel_sent,
            AckKind::Pubcomp => &mut self.packets_pubcomp_sent,
        } += 1;
    }

    /// Counts a PUBLISH from a client, but not as a packet.
    pub(crate) const fn count_publishes_received(&mut self, qos: Qos, count: u64) {
        self.packets_publish_received += count;
        self.messages_received += count;
        *match qos {
            Qos::AtMostOnce => &mut self.messages_qos0_received,
            Qos::AtLeastOnce => &mut self.messages_qos1_received,
            Qos::ExactlyOnce => &mut self.messages_qos2_received,
        } += count;
    }

    /// Counts a PUBLISH to a client, but not as a packet.
    pub(crate) const fn count_publish_sent(&mut self, qos: Qos) {
        self.packets_publish_sent += 1;
        self.messages_sent += 1;
        *match qos {
            Qos::AtMostOnce => &mut self.messages_qos0_sent,
            Qos::AtLeastOnce => &mut self.messages_qos1_sent,
            Qos::ExactlyOnce => &mut self.messages_qos2_sent,
        } += 1;
    }

    /// Counts acknowledged messages that `holder` removes without delivering them.
    pub(crate) fn discard(&mut self, reason: Discard, count: u64, holder: &str) {
        self.discards.record(reason, count, holder);
        if matches!(
            reason,
            Discard::DiskBudget
                | Discard::MemoryLimit
                | Discard::SessionQueueFull
                | Discard::SlowConsumer
                | Discard::TenantQuota
        ) {
            self.delivery_dropped_acknowledged += count;
        }
    }

    /// Counts deliveries dropped because their authorization was revoked.
    pub(crate) const fn count_revoked(&mut self, count: usize) {
        self.delivery_dropped += count as u64;
        self.delivery_dropped_revoked += count as u64;
    }

    /// Counts a delivery that left a queue, or did not enter it, without being sent.
    pub(crate) fn count_drop(&mut self, reason: DropReason, qos: Qos, client: &str) {
        self.delivery_dropped += 1;
        if qos != Qos::AtMostOnce {
            let reason = match reason {
                DropReason::Expired => Discard::Expired,
                DropReason::Full | DropReason::Qos0 => Discard::SessionQueueFull,
            };
            self.discard(reason, 1, client);
        }
        *match reason {
            DropReason::Expired => &mut self.delivery_dropped_expired,
            DropReason::Full => &mut self.delivery_dropped_queue_full,
            DropReason::Qos0 => &mut self.delivery_dropped_qos0_msg,
        } += 1;
    }
}
