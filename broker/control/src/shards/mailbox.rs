//! The bridge between tokio channels and the shards' mailboxes.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use shard_engine::{ControlInput, ControlOutput};
use shard_runtime::{Mailbox, Notifier, Turns};
use tokio::io::unix::AsyncFd;
use tokio::sync::mpsc;
use wire_message::ShardId;

use crate::notified::Notified;

/// Maximum number of messages queued for the mailboxes. Full: the sender waits.
const TO_SHARDS_MAX: usize = 256;

/// Pause before a full mailbox is tried again; its shard is busy, and nothing here is urgent.
const RETRY_DELAY: Duration = Duration::from_millis(10);

/// Channels to and from all shards.
#[derive(Debug)]
pub struct Mailboxes {
    /// The number of shards.
    pub shards: usize,
    /// Inputs, each with its destination shard.
    pub to_shards: mpsc::Sender<(ShardId, ControlInput)>,
    /// Outputs, each with its source shard. Bounded indirectly: a shard sends one reply per request, and one request per
    /// waiting connection.
    pub from_shards: mpsc::UnboundedReceiver<(ShardId, ControlOutput)>,
    /// The event loop counters of each shard.
    pub turns: Vec<Arc<Turns>>,
}

impl Mailboxes {
    /// Connects channels to the mailboxes of running shards, on the current tokio runtime.
    ///
    /// # Errors
    ///
    /// Fails if `notifier` can't be registered with the runtime.
    pub fn connect(mailboxes: Vec<Mailbox>, notifier: Notifier) -> io::Result<Self> {
        let shards = mailboxes.len();
        let turns = mailboxes.iter().map(Mailbox::turns).collect();
        let notifier = Notified::watch(notifier)?;
        let (to_shards, to_send) = mpsc::channel(TO_SHARDS_MAX);
        let (outputs, from_shards) = mpsc::unbounded_channel();
        let port = |(shard, mailbox)| ShardPort {
            shard,
            mailbox,
            waiting: VecDeque::new(),
        };
        let ports = (0..=u8::MAX)
            .map(ShardId)
            .zip(mailboxes)
            .map(port)
            .collect();
        let forwarder = Forwarder {
            ports,
            notifier,
            outputs,
        };
        tokio::spawn(forwarder.run(to_send));
        Ok(Self {
            shards,
            to_shards,
            from_shards,
            turns,
        })
    }
}

/// The mailbox of one shard.
struct ShardPort {
    shard: ShardId,
    mailbox: Mailbox,
    /// Inputs that did not fit into the mailbox. [`Forwarder::run`] limits them to [`TO_SHARDS_MAX`] over all shards.
    waiting: VecDeque<Box<ControlInput>>,
}

/// Carries messages between the channels and the mailboxes.
struct Forwarder {
    ports: Vec<ShardPort>,
    notifier: AsyncFd<Notified>,
    outputs: mpsc::UnboundedSender<(ShardId, ControlOutput)>,
}

impl Forwarder {
    async fn run(mut self, mut to_send: mpsc::Receiver<(ShardId, ControlInput)>) {
        loop {
            let waiting: usize = self.ports.iter().map(|port| port.waiting.len()).sum();
            tokio::select! {
                sent = to_send.recv(), if waiting < TO_SHARDS_MAX => match sent {
                    Some((shard, input)) => self.send(shard, input),
                    None => return,
                },
                wakeup = Notified::wait(&self.notifier) => match wakeup {
                    Ok(()) => self.receive_outputs(),
                    Err(_) => return,
                },
                () = tokio::time::sleep(RETRY_DELAY), if waiting > 0 => self.retry(),
            }
        }
    }

    fn send(&mut self, shard: ShardId, input: ControlInput) {
        if let Some(port) = self.ports.get_mut(shard.index()) {
            port.waiting.push_back(Box::new(input));
            port.deliver();
        }
    }

    fn retry(&mut self) {
        for port in &mut self.ports {
            port.deliver();
        }
    }

    fn receive_outputs(&mut self) {
        for port in &mut self.ports {
            while let Some(output) = port.mailbox.receive() {
                // Fails only during shutdown.
                let _ = self.outputs.send((port.shard, *output));
            }
        }
    }
}

impl ShardPort {
    /// Sends the waiting inputs in order, until the mailbox is full.
    fn deliver(&mut self) {
        while let Some(input) = self.waiting.pop_front() {
            if let Err(input) = self.mailbox.send(input) {
                // A stopped shard never drains its mailbox.
                if self.mailbox.is_abandoned() {
                    self.waiting.clear();
                } else {
                    self.waiting.push_front(input);
                }
                return;
            }
        }
    }
}
