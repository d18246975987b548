//! Admin queries as futures, so that a request to the API reads like its handler. The workload polls them at each step.

use core::cell::RefCell;
use core::future::poll_fn;
use core::task::Poll;
use core::time::Duration;
use std::collections::BTreeMap;
use std::rc::Rc;

use shard_engine::{AdminQuery, AdminReply, ControlInput, ControlRequestId};
use wire_message::Instant;

use super::host::{Address, Process};

/// How long the control plane waits for a shard, which may still execute the query later.
const QUERY_TIMEOUT: Duration = Duration::from_secs(1);

/// No other part of the simulator uses request IDs from here on.
pub(super) const FIRST_REQUEST: ControlRequestId = ControlRequestId(1 << 40);

/// The request has failed with 503, and may have had an effect.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unavailable;

/// A handle to the shards of all running processes.
#[derive(Clone, Default)]
pub(super) struct Admin(Rc<RefCell<Mailbox>>);

#[derive(Default)]
struct Mailbox {
    now: Instant,
    processes: Vec<Process>,
    queries: u64,
    unsent: Vec<(Address, ControlInput)>,
    /// One entry for each query that is awaited.
    replies: BTreeMap<ControlRequestId, Option<AdminReply>>,
}

impl Admin {
    /// Sets what the futures see when they are polled next.
    pub(super) fn update(&self, now: Instant, processes: Vec<Process>) {
        let mut mailbox = self.0.borrow_mut();
        (mailbox.now, mailbox.processes) = (now, processes);
    }

    pub(super) fn take_queries(&self) -> Vec<(Address, ControlInput)> {
        core::mem::take(&mut self.0.borrow_mut().unsent)
    }

    /// Hands a reply to its query, unless that has timed out.
    pub(super) fn complete(&self, id: ControlRequestId, reply: AdminReply) {
        if let Some(slot) = self.0.borrow_mut().replies.get_mut(&id) {
            *slot = Some(reply);
        }
    }

    pub(super) fn now(&self) -> Instant {
        self.0.borrow().now
    }

    /// The running processes, rotated by `first`.
    pub(super) fn processes_from(&self, first: usize) -> Vec<Process> {
        let mut processes = self.0.borrow().processes.clone();
        let first = first.checked_rem(processes.len()).unwrap_or(0);
        processes.rotate_left(first);
        processes
    }

    pub(super) async fn query(
        &self,
        to: Address,
        query: AdminQuery,
    ) -> Result<AdminReply, Unavailable> {
        let id = self.send(to, query);
        let deadline = self.now() + QUERY_TIMEOUT;
        self.until(|it| it.replies[&id].is_some() || it.now >= deadline)
            .await;
        let reply = self.0.borrow_mut().replies.remove(&id);
        reply.flatten().ok_or(Unavailable)
    }

    pub(super) async fn sleep(&self, time: Duration) {
        let deadline = self.now() + time;
        self.until(|it| it.now >= deadline).await;
    }

    fn send(&self, to: Address, query: AdminQuery) -> ControlRequestId {
        let mut mailbox = self.0.borrow_mut();
        let id = ControlRequestId(FIRST_REQUEST.0 + mailbox.queries);
        mailbox.queries += 1;
        mailbox.replies.insert(id, None);
        mailbox.unsent.push((to, ControlInput::Query { id, query }));
        id
    }

    async fn until(&self, holds: impl Fn(&Mailbox) -> bool) {
        poll_fn(|_| {
            if holds(&self.0.borrow()) {
                Poll::Ready(())
            } else {
                Poll::Pending
            }
        })
        .await;
    }
}
