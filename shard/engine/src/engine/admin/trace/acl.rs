//! Watching rules: the packets about which they decide.
//!
//! While a rule is watched, no publish takes the short way, and rules are asked twice.

use core::net::SocketAddr;
use std::sync::Arc;

use wire_message::Instant;
use wire_mqtt::Version;

use crate::access::{AclAction, Permission};
use crate::clients::Clients;
use crate::engine::Engine;
use crate::engine::receive::Step;
use crate::interface::{AclTrace, Outputs, OwnedPrincipal, TraceEvent, TraceTarget};
use crate::key::ConnectionKey;

/// A client whose packet is being taken, and what rules have decided about that.
#[derive(Debug)]
pub(super) struct AclSubject {
    client: Arc<str>,
    peer: SocketAddr,
    version: Version,
    acl_traces: Vec<AclTrace>,
}

impl Engine {
    /// Notes what rules that are watched have decided about the wishes of the packet that is being taken.
    #[cold]
    pub(crate) fn note_acl_traces(
        &mut self,
        key: ConnectionKey,
        asker: impl FnOnce(&Clients) -> Option<OwnedPrincipal>,
        judged: &[(AclAction<'_>, Permission)],
    ) {
        let Self {
            clients, tracer, ..
        } = self;
        let Some(tracer) = tracer.as_mut().filter(|it| it.has_rules) else {
            return;
        };
        let (Some(connection), Some(asker)) = (clients.connections.get(key), asker(clients)) else {
            return;
        };
        let who = asker.who();
        let acl_traces = tracer.wanted.iter().filter_map(|watched| {
            let TraceTarget::Rule(rule) = watched else {
                return None;
            };
            let decided = |is_allowed: bool| {
                let wishes = judged.iter().filter(|(intent, permission)| {
                    // What is undecided is decided by others.
                    *permission != Permission::Undecided
                        && (*permission == Permission::Allow) == is_allowed
                        && clients.authorizer.policy().rests_on(rule, &who, intent)
                });
                let topics = wishes.map(|(intent, _)| intent.topic().into());
                topics.collect::<Vec<Box<str>>>()
            };
            let (allowed, denied) = (decided(true), decided(false));
            let has_decided = !allowed.is_empty() || !denied.is_empty();
            has_decided.then(|| AclTrace {
                rule: rule.clone(),
                allowed,
                denied,
            })
        });
        tracer.judged = Some(AclSubject {
            client: asker.client.as_str().into(),
            peer: asker.peer,
            version: connection.version,
            acl_traces: acl_traces.collect(),
        });
    }

    /// Tells of the packet that was taken if such a rule has decided about it. One that is held comes again.
    #[cold]
    pub(crate) fn send_acl_traces(
        &mut self,
        packet: &[u8],
        step: Step,
        now: Instant,
        out: &mut Outputs,
    ) {
        let judged = self.tracer.as_mut().and_then(|it| it.judged.take());
        let Some(judged) = judged.filter(|_| step != Step::Parked) else {
            return;
        };
        for acl_trace in judged.acl_traces {
            let sight = TraceEvent {
                client: Arc::clone(&judged.client),
                peer: judged.peer,
                version: judged.version,
                at: self.info.clock.at(now),
                is_from_client: true,
                packets: packet.to_vec(),
                topic: None,
                acl_trace: Some(acl_trace),
                missed: 0,
            };
            self.send_trace_event(sight, now, out);
        }
    }
}
