//! What holds for the stored queues of a shard between turns.

use store_model::Number;

use crate::clients::Clients;
use crate::persistence::{ReadKind, Reader};

impl Clients {
    /// Asserts that the queues add up to the shard's totals, and that none waits for a read that will never end.
    pub(crate) fn check_invariants(&self, is_read_for_group: impl Fn(Number) -> bool) {
        assert!(!self.writing.is_open(), "a message is written in one turn");
        let (mut queued, mut waiting_bytes) = (0, 0);
        for (key, session) in self.sessions.iter() {
            queued += session.queue.len() as u64;
            let Some(disk) = &session.disk else {
                continue;
            };
            disk.check_invariants();
            queued += disk.entries();
            waiting_bytes += disk.waiting_bytes();
            let is_page = |reader| match reader {
                Reader::Session(of, kind) => {
                    of == key && !matches!(kind, ReadKind::Measure | ReadKind::Oldest { .. })
                }
                Reader::Group(_) => is_read_for_group(session.number),
                Reader::Withdrawal(it) => it.key == key,
                Reader::Admin(_) | Reader::Internal(_) | Reader::Stream(..) => false,
            };
            assert!(
                !disk.is_reading_page || self.store.reads().readers().any(is_page),
                "{} waits for a page that is not being read",
                session.client
            );
        }
        assert_eq!(self.queued, queued, "the queues add up to the gauge");
        assert_eq!(
            self.store.quota().bytes(),
            waiting_bytes,
            "the queues add up to the used quota"
        );
    }
}
