//! A control plane model that allows every request after a delay and collects reports.

use shard_engine::{ControlInput, ControlOutput, Grant, Input, Permission, RuleReport};
use wire_message::Instant;

use super::Driver;
use crate::context::SimContext;
use crate::tenancy::is_for_workload;
use crate::violation::Checked;

/// A delayed reply to the engine.
#[derive(Debug)]
pub(super) struct Reply {
    due: Instant,
    input: ControlInput,
}

impl Driver {
    /// Handles a request or report from the engine.
    pub(super) fn handle_control(&mut self, output: ControlOutput, context: &mut SimContext) {
        if context.plan.tenancy.is_some() && is_for_workload(&output) {
            return self.reports.push(output);
        }
        let due = context.now + context.rng.delay(context.plan.control_delay);
        let input = match output {
            ControlOutput::Authenticate { connection, .. } => ControlInput::Authenticated {
                connection,
                verdict: Ok(Grant::default()),
                detail: None,
            },
            ControlOutput::Authorize {
                connection,
                requests,
                trigger,
                ..
            } => {
                let verdicts = requests.iter().map(|_| Permission::Allow).collect();
                ControlInput::Authorized {
                    connection,
                    trigger,
                    verdicts,
                    ttl: context.plan.control_delay,
                }
            }
            ControlOutput::Rule(RuleReport::Append(append)) => {
                return context.history.buffered.push(append.output);
            }
            // The oracle does not use these events.
            ControlOutput::Denied(_)
            | ControlOutput::DeniedMore(_)
            | ControlOutput::GroupSeen
            | ControlOutput::Hook { .. }
            | ControlOutput::LoadRules { .. }
            | ControlOutput::Replaced(_)
            | ControlOutput::RulesApplied(_)
            | ControlOutput::Rule(_)
            | ControlOutput::Traced(_) => return,
            ControlOutput::Stopped => {
                self.has_stopped = true;
                return;
            }
            report @ (ControlOutput::Reply { .. } | ControlOutput::Report { .. }) => {
                return self.reports.push(report);
            }
        };
        self.replies.push(Reply { due, input });
    }

    /// Gives the engine the answers that are due; the connection may be gone by now.
    pub(super) fn poll_control(&mut self, context: &mut SimContext) -> Checked {
        for position in (0..self.replies.len()).rev() {
            if self.replies[position].due <= context.now {
                let reply = self.replies.swap_remove(position);
                context.progress += 1;
                self.input(Input::Control(Box::new(reply.input)), context)?;
            }
        }
        Ok(())
    }
}
