//! Tracing of ACL rules: the packets that they allow or deny.
//!
//! While a rule is traced, no publish takes the fast path, and rules are evaluated twice.

use super::{TraceContext, TracedClient, Tracer};
use crate::access::{AclAction, Permission};
use crate::clients::Clients;
use crate::interface::{AclTrace, Outputs, OwnedPrincipal, TraceTarget};
use crate::key::ConnectionKey;

impl Tracer {
    /// Whether any ACL rule is traced.
    pub(crate) const fn has_rules(&self) -> bool {
        self.has_rules
    }

    /// Records what the traced rules have decided about the actions of the current packet.
    pub(crate) fn record_decisions(
        &mut self,
        clients: &Clients,
        key: ConnectionKey,
        principal: &OwnedPrincipal,
        decisions: &[(AclAction<'_>, Permission)],
    ) {
        let Some(connection) = clients.connections.get(key) else {
            return;
        };
        let who = principal.principal();
        let acl_traces = self.targets.iter().filter_map(|target| {
            let TraceTarget::Rule(rule) = target else {
                return None;
            };
            let decided = |is_allowed: bool| {
                let actions = decisions.iter().filter(|(action, permission)| {
                    // Undecided actions go to the external authorizer.
                    *permission != Permission::Undecided
                        && (*permission == Permission::Allow) == is_allowed
                        && clients
                            .authorizer
                            .policy()
                            .is_decided_by(rule, &who, action)
                });
                let topics = actions.map(|(action, _)| action.topic().into());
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
        let client = TracedClient {
            id: principal.client.as_str().into(),
            peer: principal.peer,
            version: connection.version,
        };
        self.acl_traces = Some((client, acl_traces.collect()));
    }

    /// Sends the recorded decisions with their packet. `None` discards them.
    pub(in crate::engine::admin) fn send_decisions(
        &mut self,
        context: TraceContext<'_>,
        packet: Option<&[u8]>,
        out: &mut Outputs,
    ) {
        let Some(((client, acl_traces), packet)) = self.acl_traces.take().zip(packet) else {
            return;
        };
        for acl_trace in acl_traces {
            let mut event = client.event(context, true, packet.to_vec());
            event.acl_trace = Some(acl_trace);
            self.budget.send(event, context.now, out);
        }
    }
}
