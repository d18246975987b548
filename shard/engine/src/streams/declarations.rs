//! Keeping the stored streams in line with their declarations, without deleting messages by surprise.

use std::sync::Arc;

use shard_topics::SessionIndex;
use store_model::Operation;

use super::StreamHandler;
use super::limits::{HEARTBEAT, LEASE, UNDECLARED_STORING};
use crate::interface::{StreamBody, StreamCommand};
use crate::metrics::Discard;

impl StreamHandler<'_> {
    /// Applies a new catalog.
    pub(crate) fn declare(&mut self) {
        self.reconcile_all();
        self.convert_groups(false);
        self.watch_full_queues();
        // Workers keep their shared subscription until the queue stores what they would miss.
        self.streams.convert_at = Some(self.now + HEARTBEAT);
        self.wake();
    }

    /// Brings the streams that this shard leads in line with the declarations.
    pub(crate) fn reconcile_all(&mut self) {
        let streams = &self.streams;
        let missing = self
            .catalog
            .names()
            .filter(|name| streams.leaders.find(name).is_none() && self.leads(name));
        for name in missing.cloned().collect::<Vec<_>>() {
            self.create(name);
        }
        for index in self.streams.leaders.indices() {
            self.reconcile(index);
        }
    }

    pub(super) fn reconcile(&mut self, index: SessionIndex) -> Option<()> {
        let leader = self.streams.leaders.at(index)?;
        let (head, wall) = (&leader.log.head, self.store.clock().at(self.now));
        if let Some(declared) = self.catalog.find(&leader.name) {
            let has_tenants = self.settings.tenant_attribute.is_some();
            leader.lifecycle.declare(declared, has_tenants, head, wall);
            let definition = leader.lifecycle.effective(declared);
            leader.definition = Some(Arc::clone(&definition));
            self.set_filter(index, Some(&definition.filter));
        } else {
            let (was_declared, age) = (
                leader.definition.take().is_some(),
                self.now.since(leader.loaded_at),
            );
            let is_over = if leader.lifecycle.is_unused(head) && leader.filter.is_none() {
                age >= LEASE
            } else {
                leader.lifecycle.undeclare(wall) && age >= UNDECLARED_STORING
            };
            if is_over {
                return self.delete(index, Discard::Undeclared);
            }
            if was_declared || age >= UNDECLARED_STORING {
                self.set_filter(index, None);
            }
        }
        let leader = self.streams.leaders.at(index)?;
        if leader.lifecycle.is_dirty() {
            self.store
                .push(leader.lifecycle.record(&leader.name, leader.log.number));
            self.store.journal_mut().request_sync();
        }
        Some(())
    }

    fn delete(&mut self, index: SessionIndex, reason: Discard) -> Option<()> {
        let log = &mut self.streams.leaders.at(index)?.log;
        log.discard_all(reason);
        self.store.push(Operation::DropSession {
            session: log.number,
        });
        self.store.journal_mut().request_sync();
        self.unload(index);
        Some(())
    }

    /// Performs a command on the shard that leads the name. Returns the reply if no stream is left to give it.
    pub(super) fn command(
        &mut self,
        name: &Arc<str>,
        command: StreamCommand,
    ) -> Option<StreamBody> {
        let streams = &mut *self.streams;
        match (command, streams.leaders.find(name)) {
            (StreamCommand::ApplyLimits | StreamCommand::Describe, None) => {
                return Some(StreamBody::Description(None));
            }
            (StreamCommand::ApplyLimits, Some(index)) => {
                self.reconcile(index);
                self.streams.leaders.at(index)?.lifecycle.apply_limits();
                self.reconcile(index);
            }
            (StreamCommand::Delete, index) if self.catalog.find(name).is_none() => {
                if let Some(index) = index {
                    let leader = streams.leaders.at(index)?;
                    if leader.lifecycle.is_unused(&leader.log.head) && leader.filter.is_none() {
                        return None;
                    }
                    self.delete(index, Discard::Deleted);
                }
                // The commit of this empty stream shows that the deletion is committed too.
                self.create(Arc::clone(name));
            }
            (StreamCommand::Delete | StreamCommand::Describe, _) => {}
        }
        None
    }
}
