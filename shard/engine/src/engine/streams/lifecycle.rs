//! Keeping the stored streams in line with their declarations, without deleting messages by surprise.

use std::sync::Arc;

use shard_topics::SessionIndex;
use store_model::Operation;

use crate::engine::Engine;
use crate::interface::{Outputs, StreamBody, StreamCommand};
use crate::metrics::Discard;
use crate::streams::limits::{LEASE, UNDECLARED_STORING};

impl Engine {
    /// Brings the streams that this shard leads in line with the declarations.
    pub(crate) fn reconcile_streams(&mut self, out: &mut Outputs) {
        let streams = &self.clients.streams;
        let missing = streams
            .catalog
            .names()
            .filter(|name| streams.leaders.find(name).is_none() && self.leads_stream(name));
        for name in missing.cloned().collect::<Vec<_>>() {
            self.create_stream(name);
        }
        for index in self.clients.streams.leaders.indices() {
            self.reconcile_stream(index, out);
        }
    }

    pub(super) fn reconcile_stream(
        &mut self,
        index: SessionIndex,
        out: &mut Outputs,
    ) -> Option<()> {
        let clients = &mut self.clients;
        let streams = &mut *clients.streams;
        let leader = streams.leaders.at(index)?;
        let (head, wall) = (&leader.log.head, clients.store.clock().at(clients.now));
        if let Some(declared) = streams.catalog.find(&leader.name) {
            let has_tenants = clients.settings.tenant_attribute.is_some();
            leader.lifecycle.declare(declared, has_tenants, head, wall);
            let definition = leader.lifecycle.effective(declared);
            leader.definition = Some(Arc::clone(&definition));
            self.set_stream_filter(index, Some(&definition.filter), out);
        } else {
            let (was_declared, age) = (
                leader.definition.take().is_some(),
                clients.now.since(leader.loaded_at),
            );
            let is_over = if leader.lifecycle.is_unused(head) && leader.filter.is_none() {
                age >= LEASE
            } else {
                leader.lifecycle.undeclare(wall) && age >= UNDECLARED_STORING
            };
            if is_over {
                return self.delete_stream(index, Discard::Undeclared, out);
            }
            if was_declared || age >= UNDECLARED_STORING {
                self.set_stream_filter(index, None, out);
            }
        }
        let leader = self.clients.streams.leaders.at(index)?;
        if leader.lifecycle.is_dirty() {
            self.clients
                .store
                .push(leader.lifecycle.record(&leader.name, leader.log.number));
            self.clients.store.journal_mut().request_sync();
        }
        Some(())
    }

    fn delete_stream(
        &mut self,
        index: SessionIndex,
        reason: Discard,
        out: &mut Outputs,
    ) -> Option<()> {
        let log = &mut self.clients.streams.leaders.at(index)?.log;
        log.discard_all(reason);
        self.clients.store.push(Operation::DropSession {
            session: log.number,
        });
        self.clients.store.journal_mut().request_sync();
        self.unload_stream(index, out);
        Some(())
    }

    /// Performs a command on the shard that leads the name. Returns the reply if no stream is left to give it.
    pub(super) fn command_stream(
        &mut self,
        name: &Arc<str>,
        command: StreamCommand,
        out: &mut Outputs,
    ) -> Option<StreamBody> {
        let streams = &mut *self.clients.streams;
        match (command, streams.leaders.find(name)) {
            (StreamCommand::ApplyLimits | StreamCommand::Describe, None) => {
                return Some(StreamBody::Description(None));
            }
            (StreamCommand::ApplyLimits, Some(index)) => {
                self.reconcile_stream(index, out);
                self.clients
                    .streams
                    .leaders
                    .at(index)?
                    .lifecycle
                    .apply_limits();
                self.reconcile_stream(index, out);
            }
            (StreamCommand::Delete, index) if streams.catalog.find(name).is_none() => {
                if let Some(index) = index {
                    let leader = streams.leaders.at(index)?;
                    if leader.lifecycle.is_unused(&leader.log.head) && leader.filter.is_none() {
                        return None;
                    }
                    self.delete_stream(index, Discard::Deleted, out);
                }
                // The commit of this empty stream shows that the deletion is committed too.
                self.create_stream(Arc::clone(name));
            }
            (StreamCommand::Delete | StreamCommand::Describe, _) => {}
        }
        None
    }
}
