//! The job queues of the authentication workers.

use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::sync::{Arc, Mutex};

use super::AuthJob;

/// Capacity of each queue. Full: the client is refused with `ServerBusy`.
pub(super) const QUEUED_MAX: usize = 4096;

/// The receiving end of a queue, shared by the threads of a pool.
type QueueReceiver = Arc<Mutex<Receiver<AuthJob>>>;

/// The sending ends of both queues.
#[derive(Clone)]
pub(super) struct Queues {
    /// Jobs that are not known to need a slow hash.
    pub(super) fast: SyncSender<AuthJob>,
    /// Jobs that need a slow password hash.
    pub(super) slow: SyncSender<AuthJob>,
}

impl Queues {
    /// Creates the queues. The receivers are returned as `[fast, slow]`.
    pub(super) fn new() -> (Self, [QueueReceiver; 2]) {
        let (fast, jobs) = sync_channel(QUEUED_MAX);
        let (slow, passwords) = sync_channel(QUEUED_MAX);
        let receivers = [jobs, passwords].map(|end| Arc::new(Mutex::new(end)));
        (Self { fast, slow }, receivers)
    }
}
