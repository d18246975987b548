//! Where this side meets the shards' threads.

use std::collections::VecDeque;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use shard_engine::{ControlInput, ControlOutput};
use shard_runtime::{Bell, Mailbox, Turns};
use tokio::io::unix::AsyncFd;
use tokio::sync::mpsc;
use wire_message::ShardId;

use crate::notified::Notified;

/// Messages on their way to the mailboxes. Full: whoever sends waits.
const TO_SHARDS_MAX: usize = 256;

/// Pause before a full mailbox is tried again; its shard is busy, and nothing here is urgent.
const RETRY: Duration = Duration::from_millis(10);

/// Channels to and from all shards.
#[derive(Debug)]
pub struct Mailboxes {
    /// How many shards there are.
    pub shards: usize,
    /// For which shard, and what.
    pub to_shards: mpsc::Sender<(ShardId, ControlInput)>,
    /// Who said what. Without a bound of its own: shards answer one question at a time, and ask one
    /// for each connection that waits for the answer.
    pub from_shards: mpsc::UnboundedReceiver<(ShardId, ControlOutput)>,
    /// What the loop of each shard counts.
    pub turns: Vec<Arc<Turns>>,
}

impl Mailboxes {
    /// Connects channels with the mailboxes of running shards, on the current tokio runtime.
    ///
    /// # Errors
    ///
    /// If the bell can't be waited for.
    pub fn connect(mailboxes: Vec<Mailbox>, notifier: Bell) -> io::Result<Self> {
        let shards = mailboxes.len();
        let turns = mailboxes.iter().map(Mailbox::turns).collect();
        let notifier = Notified::watch(notifier)?;
        let (to_shards, to_send) = mpsc::channel(TO_SHARDS_MAX);
        let (heard, from_shards) = mpsc::unbounded_channel();
        let outlet = |(shard, mailbox)| ShardPort {
            shard,
            mailbox,
            waiting: VecDeque::new(),
        };
        let outlets = (0..=u8::MAX)
            .map(ShardId)
            .zip(mailboxes)
            .map(outlet)
            .collect();
        let carrier = Forwarder {
            outlets,
            notifier,
            heard,
        };
        tokio::spawn(carrier.run(to_send));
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
    /// What found no room in the mailbox; [`TO_SHARDS_MAX`] for all of them, see [`Forwarder::run`].
    waiting: VecDeque<Box<ControlInput>>,
}

/// Carries messages between the channels and the mailboxes.
struct Forwarder {
    outlets: Vec<ShardPort>,
    notifier: AsyncFd<Notified>,
    heard: mpsc::UnboundedSender<(ShardId, ControlOutput)>,
}

impl Forwarder {
    async fn run(mut self, mut to_send: mpsc::Receiver<(ShardId, ControlInput)>) {
        loop {
            let waiting: usize = self.outlets.iter().map(|outlet| outlet.waiting.len()).sum();
            tokio::select! {
                sent = to_send.recv(), if waiting < TO_SHARDS_MAX => match sent {
                    Some((shard, input)) => self.send(shard, input),
                    None => return,
                },
                rung = Notified::wait(&self.notifier) => match rung {
                    Ok(()) => self.hear(),
                    Err(_) => return,
                },
                () = tokio::time::sleep(RETRY), if waiting > 0 => self.retry(),
            }
        }
    }

    fn send(&mut self, shard: ShardId, input: ControlInput) {
        if let Some(outlet) = self.outlets.get_mut(shard.index()) {
            outlet.waiting.push_back(Box::new(input));
            outlet.deliver();
        }
    }

    fn retry(&mut self) {
        for outlet in &mut self.outlets {
            outlet.deliver();
        }
    }

    fn hear(&mut self) {
        for outlet in &mut self.outlets {
            while let Some(output) = outlet.mailbox.receive() {
                // Nobody listens only when the process ends.
                let _ = self.heard.send((outlet.shard, *output));
            }
        }
    }
}

impl ShardPort {
    /// Puts what waits into the mailbox, in order, as far as there is room.
    fn deliver(&mut self) {
        while let Some(input) = self.waiting.pop_front() {
            if let Err(input) = self.mailbox.send(input) {
                // A shard that has ended will never have room again.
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
