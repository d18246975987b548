//! A rule that buffers every message, and a model of the action that drains a node's share of the buffer.

use core::ops::ControlFlow;
use std::collections::BTreeMap;
use std::sync::Arc;

use shard_engine::{
    BufferEvent, BufferTarget, ControlInput, Input, RuleAction, RuleCounters, RuleEntry, RuleMode,
    RuleOptions, RuleSet,
};
use shard_replication::PartitionId;
use shard_rules::Rule;
use store_model::{BufferKey, Family, Number, Release, measure_buffers, walk_buffer};
use wire_message::Instant;

use super::context::Context;
use super::defect::ReplicatedDefect;
use super::logs::records;
use super::machine::Machine;
use super::oracle::Oracle;
use crate::history::{PublishId, marked_in};
use crate::rules::BUFFER;
use crate::violation::{Checked, ensure};

/// The rule set. Its outputs are in upper case, so that they are not mistaken for the message itself.
pub(super) fn rules() -> Arc<RuleSet> {
    let rule = Rule::compile("all", r##"SELECT upper(payload) AS text FROM "#""##);
    let buffer = BufferTarget {
        name: BUFFER.into(),
        level: Arc::default(),
        bytes_max: u64::MAX,
        refuses: true,
    };
    let entry = RuleEntry {
        id: "all".into(),
        rule: Arc::new(rule.expect("it is valid")),
        mode: RuleMode::Inline(Arc::new([RuleAction::Buffer(buffer)])),
        counters: Arc::new(RuleCounters::new(1)),
        dead_letters: None,
    };
    Arc::new(RuleSet::new(vec![entry], RuleOptions::default()))
}

/// The messages whose outputs occur in `bytes`.
pub(super) fn outputs_in(bytes: &[u8]) -> impl Iterator<Item = PublishId> {
    marked_in(bytes, b"<MESSAGE>")
}

/// The simulated action. Like the real one, it reads only as many entries as the shards have reported.
#[derive(Default)]
pub(super) struct Action {
    /// By leadership term: the number of unread entries, and where they begin.
    unread: BTreeMap<Number, (u64, Number)>,
    /// Removals on their way to a shard.
    releases: Vec<(Instant, Number, Release)>,
}

impl Action {
    pub(super) fn step(
        &mut self,
        machine: &mut Machine,
        oracle: &mut Oracle,
        context: &mut Context,
    ) {
        self.handle_buffer_events(machine, context);
        let now = context.now;
        for (_, term, release) in self.releases.extract_if(.., |it| it.0 <= now) {
            let shard = PartitionId(partition(term)).shard(machine.engines.len());
            let input = ControlInput::Release(vec![(term, release)]);
            machine.input(shard, Input::Control(Box::new(input)), now);
        }
        // The target is down for most of the faults, so that failovers meet a backlog.
        if context.has_faults && now.as_millis() % 3000 < 2000 {
            return;
        }
        for (term, (count, cursor)) in self.unread.iter_mut().filter(|(_, it)| it.0 > 0) {
            let (start, mut positions) = (
                BufferKey {
                    action: BUFFER,
                    position: *cursor,
                },
                Vec::new(),
            );
            _ = walk_buffer(machine.image(), start, &mut |position, entry| {
                for message in outputs_in(entry.expect("nothing damages it").output) {
                    context.log(format_args!(
                        "the target gets {message} from p{}",
                        partition(*term)
                    ));
                    oracle.reached_target(message);
                }
                positions.push(position);
                (*count, *cursor) = (*count - 1, Number(position.0 + 1));
                if *count == 0 {
                    ControlFlow::Break(())
                } else {
                    ControlFlow::Continue(())
                }
            });
            if !positions.is_empty() {
                let release = Release {
                    action: BUFFER.into(),
                    positions,
                };
                self.releases
                    .push((context.arrival(300, 3000), *term, release));
            }
        }
    }

    fn handle_buffer_events(&mut self, machine: &mut Machine, context: &mut Context) {
        for event in core::mem::take(&mut machine.hook.buffer_events) {
            match event {
                BufferEvent::Leading(term)
                    if context.injects(ReplicatedDefect::BufferEntriesLost) =>
                {
                    self.unread.insert(term, (0, term));
                }
                BufferEvent::Leading(term) => {
                    let mut count = 0;
                    _ = measure_buffers(machine.image(), partition(term), &mut |key, _| {
                        count += u64::from(key.position < term);
                    });
                    context.stats.inherited_outputs += count;
                    self.unread
                        .insert(term, (count, Number(0).in_partition(partition(term))));
                }
                BufferEvent::Committed(entries) => {
                    for (_, term, _) in entries {
                        self.unread
                            .get_mut(&term)
                            .expect("entries are reported within their term")
                            .0 += 1;
                    }
                }
                BufferEvent::Deposed(term) => _ = self.unread.remove(&term),
            }
        }
    }

    /// An entry that was counted twice stays unread, and one that was not counted stays in the store.
    pub(super) fn check_drained(&self, machine: &Machine) -> Checked {
        for (term, (unread, _)) in &self.unread {
            let id = PartitionId(partition(*term));
            let stored = records(machine.image(), Family::PartitionBuffers, id).count();
            ensure(*unread == 0 && stored == 0, "buffered", || {
                format!(
                    "the buffer of p{} has {stored} entries, and {unread} count as unread",
                    id.0
                )
            })?;
        }
        Ok(())
    }
}

fn partition(term: Number) -> u16 {
    term.partition().expect("a leader's term has a partition")
}
