//! The path of new buffer entries from a shard to the action, and of the confirmations back.

use shard_engine::{ControlInput, Input};
use store_model::Number;
use wire_message::ShardId;

use super::Driver;
use crate::context::SimContext;
use crate::violation::Checked;

impl Driver {
    /// Passes the engine's new entries to the action.
    pub(super) fn send_offers(&mut self, context: &mut SimContext) {
        if let Some(action) = &mut context.action {
            action.take_offers(&mut self.engine, context.now);
        }
    }

    /// Lets the action run, and passes its confirmations to the engine. The first shard also gets its releases.
    pub(super) fn poll_action(&mut self, context: &mut SimContext) -> Checked {
        let time = context.time();
        let Some(action) = &mut context.action else {
            return Ok(());
        };
        action.step(context.now, &mut context.stats);
        if action.take_confirmations(self.shard) {
            self.engine.handle_confirmations(time);
        }
        if self.shard == ShardId(0)
            && !context.is_stopping
            && let Some(release) = action.take_release()
        {
            let input = ControlInput::Release(vec![(Number(0), release)]);
            self.input(Input::Control(Box::new(input)), context)?;
        }
        Ok(())
    }
}
