//! Handling inputs from the control plane.

mod diagnostics;
mod query;
mod trace;
mod trace_points;

use std::sync::Arc;

use store_model::Operation;
use wire_message::{Instant, Message, MessageRef};
use wire_mqtt::ReasonCode;

use super::Engine;
use crate::access::{Grant, Granted, Permission};
use crate::clients::{Authorized, Wait};
use crate::interface::{AclTrigger, ControlInput, ControlOutput, Outputs, QuestionId};
use crate::key::ConnectionKey;
use crate::metrics::Gauges;

pub(crate) use self::trace::Tracer;

impl Engine {
    pub(super) fn handle_control(&mut self, input: ControlInput, now: Instant, out: &mut Outputs) {
        match input {
            ControlInput::Access(access) => self.change_access(access, now, out),
            ControlInput::Authenticated {
                connection,
                verdict,
            } => self.handle_authentication_reply(connection, verdict, out),
            ControlInput::Challenge {
                connection,
                data,
                memory,
            } => {
                if let Some(connection) = self.clients.connections.get_mut(connection) {
                    let exchange = connection.pending_mut().exchange.get_or_insert_default();
                    (exchange.answer, exchange.memory) = (Some(data), Some(memory));
                }
                self.resume(connection, Wait::Authenticated, out);
            }
            ControlInput::Authorized {
                connection,
                occasion: AclTrigger::Review,
                verdicts,
                lasts,
            } => self.handle_recheck(connection, &verdicts, now + lasts, now, out),
            ControlInput::Authorized {
                connection,
                occasion,
                verdicts,
                lasts,
            } => {
                self.handle_authorization_reply((connection, occasion), verdicts, now + lasts, out);
            }
            ControlInput::Hooked {
                connection,
                verdict,
            } => self.handle_hook(connection, verdict, out),
            ControlInput::Inquire { question, inquiry } => {
                if let Some(finding) = self.admin_query(question, inquiry, now, out) {
                    out.control(ControlOutput::Found { question, finding });
                }
            }
            ControlInput::Kick { client, reason } => {
                let session = self.clients.find(client.as_str());
                let session = session.and_then(|key| self.clients.sessions.get(key));
                if let Some(connection) = session.and_then(|session| session.connection) {
                    self.disconnect(connection, reason, now, out);
                }
            }
            ControlInput::MemoryPressure(pressure) => self.clients.set_pressure(pressure),
            ControlInput::Publish(message) => {
                // The control plane's timestamp is from a different clock.
                let message = MessageRef {
                    received_at: now,
                    ..Message::as_ref(&message)
                };
                self.publish_own(Arc::new(message.to_message()));
            }
            ControlInput::Release(release) => {
                _ = self.clients.store.push(Operation::Release(release));
            }
            ControlInput::RuleEffects(question, effects) => {
                self.apply_effects(question, effects, now, out);
            }
            ControlInput::Rules(set) => self.change_rules(set, out),
            ControlInput::Watch(wanted) => self.set_trace_targets(wanted),
            ControlInput::Report(question) => self.report(question, out),
        }
    }

    fn report(&self, question: QuestionId, out: &mut Outputs) {
        out.control(ControlOutput::Report {
            question,
            counters: Box::new(self.clients.counters.clone()),
            gauges: self.gauges(),
            delays: Box::new(self.clients.latencies.completed(&self.clients.counters)),
        });
    }

    fn handle_authentication_reply(
        &mut self,
        key: ConnectionKey,
        verdict: Result<Grant, ReasonCode>,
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
                Granted::from(grant)
            });
            pending.authenticated = Some(verdict);
        }
        self.resume(key, Wait::Authenticated, out);
    }

    /// Stores the external authorizer's reply for a packet or a session resume, and resumes the
    /// connection.
    fn handle_authorization_reply(
        &mut self,
        (key, occasion): (ConnectionKey, AclTrigger),
        verdicts: Vec<Permission>,
        until: Instant,
        out: &mut Outputs,
    ) {
        let is_packet = occasion == AclTrigger::Packet;
        if let Some(connection) = self.clients.connections.get_mut(key) {
            let pending = connection.pending_mut();
            if is_packet {
                pending.authorized = Some(Authorized { verdicts, until });
            } else if let Some(inherited) = pending.inherited.as_mut() {
                inherited.verdicts = Some(verdicts);
            }
        }
        let wait = if is_packet {
            Wait::Authorized
        } else {
            Wait::Inherited
        };
        self.resume(key, wait, out);
    }

    fn congested(&self) -> u64 {
        let patience = self.clients.settings.congestion_patience;
        let congestion = self.clients.diagnostics.congestion();
        congestion.count(patience, self.clients.now)
    }

    /// The current values of this shard's gauges.
    #[must_use]
    pub fn gauges(&self) -> Gauges {
        Gauges {
            connections: self.clients.connections.len() as u64,
            live_connections: self.clients.live,
            congested_connections: self.congested(),
            sessions: self.clients.sessions.len() as u64,
            subscriptions: self.router.counts().all,
            subscriptions_shared: self.router.counts().shared,
            topics: self.router.index().filters() as u64,
            retained: self.retained.messages.len() as u64,
            delayed: self.delayed.len() as u64,
            routes_cached: self.router.routes().len() as u64,
            queued_messages: self.clients.queued,
            waiting_bytes: self.clients.store.quota().bytes(),
            memory_pressure: self.clients.memory.pressure() as u64,
            nodes_filters: self.router.interest().far_filters() as u64,
            nodes_unknown: self.router.interest().far_unknown() as u64,
        }
    }
}
