//! Attribution of queue overflow drops to clients, through the admin query.

use std::collections::BTreeSet;

use shard_engine::{
    AdminQuery, AdminReply, Cause, ControlInput, ControlOutput, ControlRequestId, Input,
};

use super::Driver;
use crate::context::SimContext;
use crate::history::ClientNumber;
use crate::property::dropped_full;
use crate::violation::{Checked, Violation};

/// The id of the client diagnostics query.
const QUERY_ID: ControlRequestId = ControlRequestId(2);

impl Driver {
    /// Records each client's drops since the last call.
    pub(crate) fn record_drops(&mut self, context: &mut SimContext) -> Checked {
        let counted = dropped_full(self.engine.counters());
        let new = counted - core::mem::replace(&mut self.dropped, counted);
        if new == 0 {
            return Ok(());
        }
        let clients = context.history.connections.iter();
        let clients: BTreeSet<ClientNumber> = clients.filter_map(|one| one.client).collect();
        let mut attributed = 0;
        for client in clients {
            let drops = self.drops_of(client, context)?;
            let known = self.drops.insert(client, drops).unwrap_or(0);
            let more = drops.saturating_sub(known);
            *context.history.drops.entry(client).or_default() += more;
            attributed += more;
        }
        // The engine's diagnostics are bounded, so some drops cannot be attributed.
        context.history.drops_unattributed += new.saturating_sub(attributed);
        Ok(())
    }

    /// The drop count in a client's diagnostics.
    fn drops_of(
        &mut self,
        client: ClientNumber,
        context: &mut SimContext,
    ) -> Result<u64, Violation> {
        let request = ControlInput::Query {
            id: QUERY_ID,
            query: AdminQuery::Diagnostics(client.id().into()),
        };
        self.input(Input::Control(Box::new(request)), context)?;
        let is_answer = |report: &ControlOutput| matches!(report, ControlOutput::Reply { id, .. } if *id == QUERY_ID);
        let answer = self.reports.iter().position(is_answer);
        let Some(ControlOutput::Reply {
            reply: AdminReply::Diagnostics(diagnostics),
            ..
        }) = answer.map(|position| self.reports.remove(position))
        else {
            let text = format!("shard {} has no diagnostics for {client:?}", self.shard);
            return Err(Violation::new("contract", text));
        };
        let drops = diagnostics
            .iter()
            .filter(|diagnostic| matches!(diagnostic.cause, Cause::QueueFull | Cause::WaitingFull));
        Ok(drops.map(|diagnostic| diagnostic.times).sum())
    }
}
