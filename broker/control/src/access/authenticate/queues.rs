//! The job queues of the authentication workers.

use std::sync::mpsc::{Receiver, Sender, channel};
use std::sync::{Arc, Mutex};

use shard_engine::Credentials;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

use super::AuthJob;
use crate::sync::locked;

/// Slots of each queue. When too few are free, the client is refused with `ServerBusy`.
pub(super) const QUEUED_MAX: usize = 1 << 16;

/// A job takes one slot, and another for each time that its credentials fill this many bytes.
const SLOT_BYTES: usize = 1024;

type Entry = (Box<AuthJob>, OwnedSemaphorePermit);

/// The sending ends of both queues.
#[derive(Clone)]
pub(super) struct Queues {
    /// Jobs that are not known to need a slow hash.
    pub(super) fast: Queue,
    /// Jobs that need a slow password hash.
    pub(super) slow: Queue,
}

/// The sending end of a queue. Unlike a bounded channel, it allocates no memory for free slots.
#[derive(Clone)]
pub(super) struct Queue {
    sender: Sender<Entry>,
    slots: Arc<Semaphore>,
}

/// The receiving end of a queue, shared by the threads of a pool.
#[derive(Clone)]
pub(super) struct QueueReceiver(Arc<Mutex<Receiver<Entry>>>);

impl Queues {
    /// Creates the queues. The receivers are returned as `[fast, slow]`.
    pub(super) fn new() -> (Self, [QueueReceiver; 2]) {
        let ((fast, jobs), (slow, passwords)) = (Queue::new(), Queue::new());
        (Self { fast, slow }, [jobs, passwords])
    }
}

impl Queue {
    fn new() -> (Self, QueueReceiver) {
        let (sender, receiver) = channel();
        let slots = Arc::new(Semaphore::new(QUEUED_MAX));
        (
            Self { sender, slots },
            QueueReceiver(Arc::new(Mutex::new(receiver))),
        )
    }

    /// Appends `job`, or returns it if there is no room.
    pub(super) fn push(&self, job: AuthJob) -> Result<(), Box<AuthJob>> {
        let job = Box::new(job);
        match Arc::clone(&self.slots).try_acquire_many_owned(slots(&job.credentials)) {
            Ok(permit) => self.sender.send((job, permit)).map_err(|unsent| unsent.0.0),
            Err(_) => Err(job),
        }
    }
}

impl QueueReceiver {
    /// Waits for a job; `None` at shutdown.
    pub(super) fn pop(&self) -> Option<AuthJob> {
        // One idle worker holds the lock while it waits for a job; the others wait for the lock.
        locked(&self.0).recv().ok().map(|(job, _)| *job)
    }
}

fn slots(credentials: &Credentials) -> u32 {
    let properties = credentials.user_properties.iter();
    let bytes = credentials.client.as_str().len()
        + credentials.username.as_deref().map_or(0, str::len)
        + credentials.password.as_deref().map_or(0, <[u8]>::len)
        + credentials
            .step
            .as_ref()
            .map_or(0, |step| step.method.len() + step.data.len())
        + size_of_val(&*credentials.user_properties)
        + properties
            .map(|(name, text)| name.len() + text.len())
            .sum::<usize>();
    u32::try_from(1 + bytes / SLOT_BYTES).unwrap_or(u32::MAX)
}
