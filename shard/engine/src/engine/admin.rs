//! Handling inputs from the control plane.

mod copies;
mod query;
mod revoke;
mod trace;
mod trace_points;

use std::sync::Arc;

use wire_message::{Instant, Message, MessageRef};
use wire_mqtt::{PacketId, ReasonCode};

use super::Engine;
use super::cluster::ShardEvent;
use crate::access::{Grant, Granted, Permission};
use crate::clients::{API_CLIENT, Authorized, Wait};
use crate::interface::{
    AclTrigger, AdminReply, ControlInput, ControlOutput, ControlRequestId, Outputs,
};
use crate::key::ConnectionKey;
use crate::metrics::Gauges;
use crate::settings::Settings;

pub(crate) use self::query::QueryHandler;
pub(crate) use self::trace::Tracer;
pub(crate) use self::trace_points::TraceHandler;

impl Engine {
    pub(super) fn handle_control(&mut self, input: ControlInput, now: Instant, out: &mut Outputs) {
        match input {
            ControlInput::Access(access) => self.recheck_handler().replace_policy(access, now, out),
            ControlInput::Authenticated {
                connection,
                verdict,
                detail,
            } => self.handle_authentication_reply(connection, verdict, detail, out),
            ControlInput::Challenge {
                connection,
                data,
                auth_state,
            } => {
                if let Some(connection) = self.clients.connections.get_mut(connection) {
                    let exchange = connection.pending_mut().exchange.get_or_insert_default();
                    (exchange.answer, exchange.auth_state) = (Some(data), Some(auth_state));
                }
                self.clients.resume(connection, Wait::Authenticated, out);
            }
            ControlInput::Authorized {
                connection,
                trigger: AclTrigger::Recheck,
                verdicts,
                ttl,
            } => self.handle_recheck(connection, &verdicts, now + ttl, now, out),
            ControlInput::Authorized {
                connection,
                trigger,
                verdicts,
                ttl,
            } => {
                self.handle_authorization_reply((connection, trigger), verdicts, now + ttl, out);
            }
            ControlInput::Hooked {
                connection,
                verdict,
            } => self.handle_hook(connection, verdict, out),
            ControlInput::Query { id, query } => {
                if let Some(reply) = self.admin_query(id, query, now, out) {
                    out.control(ControlOutput::Reply { id, reply });
                }
            }
            ControlInput::Kick { client, reason } => {
                let session = self.clients.find(client.as_str());
                let session = session.and_then(|key| self.clients.sessions.get(key));
                if let Some(connection) = session.and_then(|session| session.connection) {
                    self.disconnect(connection, reason, now, out);
                }
            }
            ControlInput::DeleteRetained(id, topics) => {
                let deleted = topics.iter().filter(|it| self.delete_retained(it, now));
                let reply = AdminReply::Deleted(deleted.count());
                out.control(ControlOutput::Reply { id, reply });
            }
            ControlInput::MemoryPressure(pressure) => self.clients.set_pressure(pressure),
            ControlInput::Publish(message) => self.publish_for_control(&message, now),
            ControlInput::Release(releases) => {
                self.shard_event(ShardEvent::Released(releases), now, out);
            }
            ControlInput::RuleEffects(id, effects) => {
                self.apply_effects(id, effects, now, out);
            }
            ControlInput::Recheck(ids) => self.recheck_clients(&ids, None, now, out),
            ControlInput::ClientAccess(it, ids) => self.recheck_clients(&ids, Some(it), now, out),
            ControlInput::LoadedRules(key, it) => self.clients.handle_loaded_rules(key, it, out),
            ControlInput::Rules(set) => self.change_rules(set, out),
            ControlInput::Settings(settings) => self.change_settings(settings, now),
            ControlInput::Streams(definitions) => self.declare_streams(&definitions, out),
            ControlInput::Trace(targets) => self.trace_handler().set_targets(targets),
            ControlInput::Report(id) => self.report(id, out),
        }
    }

    /// Publishes a `$SYS` message, or that of a plugin which runs outside of the shards.
    fn publish_for_control(&mut self, message: &Message, now: Instant) {
        // The control plane's timestamp is from a different clock.
        let message = MessageRef {
            received_at: now,
            ..message.as_ref()
        };
        let admitted = if message.topic.as_str().starts_with("$SYS/") {
            Ok(None)
        } else {
            self.clients.admit_message(API_CLIENT, &message)
        };
        match admitted {
            Ok(changed) => {
                let message = changed.unwrap_or_else(|| Arc::new(message.to_message()));
                self.event_handler().publish(message);
            }
            Err(_) => self.clients.counters.messages_dropped += 1,
        }
    }

    fn change_settings(&mut self, settings: Arc<Settings>, now: Instant) {
        self.clients.replace_settings(settings);
        let is_lenient = self.is_lenient();
        self.clients.rules.state.runner.set_lenient(is_lenient);
        let clients = &mut self.clients;
        self.retained
            .reconfigure(&clients.settings.retained, &mut clients.timers, now);
        self.update_tapped_topics();
        self.clients.update_fast_path();
    }

    fn report(&self, id: ControlRequestId, out: &mut Outputs) {
        out.control(ControlOutput::Report {
            id,
            counters: Box::new(self.clients.counters.clone()),
            gauges: self.gauges(),
            latencies: Box::new(self.clients.latencies.completed(&self.clients.counters)),
        });
    }

    fn handle_authentication_reply(
        &mut self,
        key: ConnectionKey,
        verdict: Result<Grant, ReasonCode>,
        detail: Option<Box<str>>,
        out: &mut Outputs,
    ) {
        let certificate = self.clients.certificate_of(key);
        if let Some(connection) = self.clients.connections.get_mut(key) {
            let pending = connection.pending_mut();
            let verdict = verdict.map(|mut grant| {
                grant.certificate = certificate;
                if let Some(answer) = grant.answer.take() {
                    pending.exchange.get_or_insert_default().answer = Some(answer);
                }
                Granted {
                    revocations: pending.revocations,
                    ..Granted::from(grant)
                }
            });
            pending.authenticated = Some(verdict);
            // Rules that were read under an earlier policy belong to the claimed names, which the grant may replace.
            pending.loaded_rules = None;
            pending.refusal_detail = detail;
        }
        self.clients.resume(key, Wait::Authenticated, out);
    }

    /// Stores the external authorizer's reply for a packet or a session resume, and resumes the
    /// connection.
    fn handle_authorization_reply(
        &mut self,
        (key, trigger): (ConnectionKey, AclTrigger),
        verdicts: Vec<Permission>,
        until: Instant,
        out: &mut Outputs,
    ) {
        let is_packet = trigger == AclTrigger::Packet;
        if let Some(connection) = self.clients.connections.get_mut(key) {
            let pending = connection.pending_mut();
            if is_packet {
                pending.authorized = Some(Authorized { verdicts, until });
            } else if let Some(resume_check) = pending.resume_check.as_mut() {
                resume_check.verdicts = Some(verdicts);
            }
        }
        let wait = if is_packet {
            Wait::Authorized
        } else {
            Wait::ResumeCheck
        };
        self.clients.resume(key, wait, out);
    }

    fn congested(&self) -> u64 {
        let threshold = self.clients.settings.congestion_threshold;
        let congestion = self.clients.diagnostics.congestion();
        let is_behind = |key| self.clients.exceeds_high_watermark(key);
        congestion.count(threshold, self.clients.now, is_behind)
    }

    /// The number of connections whose sockets are on this shard.
    pub(super) fn accepted_connections(&self) -> u64 {
        self.clients
            .connections
            .len()
            .saturating_sub(self.cluster.tunnel_count()) as u64
    }

    /// The current values of this shard's gauges.
    #[must_use]
    pub fn gauges(&self) -> Gauges {
        let filters = self.router.interest().filter_count();
        Gauges {
            connections: self.accepted_connections(),
            live_connections: self.clients.live(),
            congested_connections: self.congested(),
            sessions: self.clients.sessions.len() as u64,
            subscriptions: self.router.counts().all,
            subscriptions_shared: self.router.counts().shared,
            subscribers: self.router.counts().all - self.router.counts().shared,
            topics: filters.unwrap_or_else(|| self.router.index().filters()) as u64,
            retained: self.retained.messages().len() as u64,
            delayed: self.delayed.len() as u64,
            routes_cached: self.router.routes().len() as u64,
            queued_messages: self.clients.queued,
            waiting_bytes: self.clients.store.quota().bytes(),
            waiting_limit_bytes: self.clients.store.quota().limit().unwrap_or(0),
            memory_pressure: self.clients.memory.pressure().level(),
            nodes_filters: self.router.interest().remote_filter_count() as u64,
            nodes_unknown: self.router.interest().unknown_peer_count() as u64,
        }
    }

    /// Measures the latency of an acknowledged delivery, if slow subscriber tracking is enabled.
    pub(crate) fn note_ack_latency(&mut self, key: ConnectionKey, id: PacketId) {
        if self.clients.diagnostics.slow().is_some() {
            self.clients.measure_ack(key, id, self.router.routes());
        }
    }
}
