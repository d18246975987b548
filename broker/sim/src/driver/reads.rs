//! Attribution of failed store reads to clients.

use std::collections::BTreeMap;

use store_model::{Answer, Batch, Event, Number, Operation, Read, RequestId};

/// A shard's pending reads of the sessions that it has written.
#[derive(Debug, Default)]
pub(super) struct SessionReads {
    client_ids: BTreeMap<Number, String>,
    pending: BTreeMap<RequestId, Number>,
}

impl SessionReads {
    pub(super) fn record_batch(&mut self, batch: &Batch) {
        for operation in &batch.operations {
            if let Operation::PutSession(put) = operation {
                self.client_ids
                    .insert(put.session, put.client.as_str().to_owned());
            }
        }
    }

    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "other reads concern no session"
    )]
    pub(super) fn record_read(&mut self, request: RequestId, read: &Read) {
        let session = match read {
            Read::Flights { session }
            | Read::Measure { session }
            | Read::Queue { session, .. }
            | Read::Receipts { origin: session } => Some(*session),
            Read::Entries { places } => places.first().map(|key| key.session),
            Read::Oldest { after, .. } => Some(after.session),
            _ => None,
        };
        self.pending
            .extend(session.map(|session| (request, session)));
    }

    /// Completes the read that `event` answers, and returns its client ID if it has failed.
    pub(super) fn complete(&mut self, event: &Event) -> Option<String> {
        let Event::Answer(request, answer) = event else {
            return None;
        };
        let client_id = self.client_ids.get(&self.pending.remove(request)?)?;
        matches!(answer, Answer::Unreadable).then(|| client_id.clone())
    }
}
