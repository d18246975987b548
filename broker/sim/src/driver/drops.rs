//! Whose messages were dropped because too much waited, as operators are told.

use std::collections::BTreeSet;

use shard_engine::{
    AdminQuery, AdminReply, Cause, ControlInput, ControlOutput, ControlRequestId, Input,
};

use super::Driver;
use crate::history::ClientNumber;
use crate::outside::Outside;
use crate::property::dropped_full;
use crate::violation::{Checked, Violation};

/// The number of the question after a client's troubles.
const QUESTION: ControlRequestId = ControlRequestId(2);

impl Driver {
    /// Notes for each client what was dropped since the last call.
    pub(crate) fn note_drops(&mut self, outside: &mut Outside) -> Checked {
        let counted = dropped_full(self.engine.counters());
        let new = counted - core::mem::replace(&mut self.dropped, counted);
        if new == 0 {
            return Ok(());
        }
        let clients = outside.history.connections.iter();
        let clients: BTreeSet<ClientNumber> = clients.filter_map(|one| one.client).collect();
        let mut told = 0;
        for client in clients {
            let drops = self.drops_of(client, outside)?;
            let known = self.drops.insert(client, drops).unwrap_or(0);
            let more = drops.saturating_sub(known);
            *outside.history.drops.entry(client).or_default() += more;
            told += more;
        }
        // An engine remembers a few troubles of some clients.
        outside.history.drops_untold += new.saturating_sub(told);
        Ok(())
    }

    /// How many the engine remembers.
    fn drops_of(&mut self, client: ClientNumber, outside: &mut Outside) -> Result<u64, Violation> {
        let request = ControlInput::Query {
            id: QUESTION,
            query: AdminQuery::Diagnostics(client.id().into()),
        };
        self.input(Input::Control(Box::new(request)), outside)?;
        let is_answer = |report: &ControlOutput| matches!(report, ControlOutput::Reply { id: question, .. } if *question == QUESTION);
        let answer = self.reports.iter().position(is_answer);
        let Some(ControlOutput::Reply {
            reply: AdminReply::Diagnostics(troubles),
            ..
        }) = answer.map(|place| self.reports.remove(place))
        else {
            let text = format!("shard {} does not tell of {client:?}", self.shard);
            return Err(Violation::new("contract", text));
        };
        let drops = troubles
            .iter()
            .filter(|trouble| matches!(trouble.cause, Cause::QueueFull | Cause::WaitingFull));
        Ok(drops.map(|trouble| trouble.times).sum())
    }
}
