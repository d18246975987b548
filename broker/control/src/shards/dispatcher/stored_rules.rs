//! Serving the shards' requests for the built-in ACL rules of connecting clients.

use core::time::Duration;
use std::io;
use std::sync::{Arc, Mutex};

use shard_engine::{ConnectionKey, ControlInput};
use tokio::sync::{Semaphore, mpsc};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, timeout};
use tracing::error;
use wire_message::{ClientId, ShardId};

use crate::access::RuleStore;
use crate::shards::mailbox::Mailboxes;
use crate::sync::locked;

/// Maximum number of concurrent reads. Full: the others wait, one per connecting client.
const READS_MAX: usize = 8;

/// A client is refused if its rules have not been read within this time.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// Failed reads are logged at most this often.
const LOG_INTERVAL: Duration = Duration::from_secs(1);

/// Reads rules for the shards, and tracks which changes they have applied.
pub(super) struct RuleLoader {
    store: Arc<RuleStore>,
    replies: mpsc::Sender<(ShardId, ControlInput)>,
    reads: Arc<Semaphore>,
    logged_at: Arc<Mutex<Option<Instant>>>,
    /// The version that each shard has reported.
    applied: Vec<u32>,
}

impl RuleLoader {
    pub(super) fn new(store: Arc<RuleStore>, mailboxes: &Mailboxes) -> Self {
        Self {
            store,
            replies: mailboxes.to_shards.clone(),
            reads: Arc::new(Semaphore::new(READS_MAX)),
            logged_at: Arc::default(),
            applied: vec![0; mailboxes.shards],
        }
    }

    /// Reads a client's rules in a task, and sends them to its shard.
    pub(super) fn load(
        &self,
        shard: ShardId,
        connection: ConnectionKey,
        client: ClientId,
        username: Option<Box<str>>,
    ) {
        let (store, reads) = (Arc::clone(&self.store), Arc::clone(&self.reads));
        let read = async move {
            let permit = reads.acquire_owned().await;
            let read = spawn_blocking(move || {
                let _permit = permit;
                store.load(client.as_str(), username.as_deref())
            });
            read.await.map_err(io::Error::other)?
        };
        let (replies, logged_at) = (self.replies.clone(), Arc::clone(&self.logged_at));
        tokio::spawn(async move {
            let loaded = timeout(READ_TIMEOUT, read).await;
            let loaded = loaded.unwrap_or_else(|elapsed| Err(elapsed.into()));
            let loaded = loaded.inspect_err(|error| log_failure(&logged_at, error));
            let reply = ControlInput::LoadedRules(connection, loaded.ok());
            // Fails only during shutdown.
            _ = replies.send((shard, reply)).await;
        });
    }

    pub(super) fn set_applied(&mut self, shard: ShardId, version: u32) {
        self.applied[shard.index()] = version;
        let by_all = self.applied.iter().copied().min();
        self.store.set_applied(by_all.unwrap_or_default());
    }
}

fn log_failure(logged_at: &Mutex<Option<Instant>>, error: &io::Error) {
    let mut logged_at = locked(logged_at);
    if logged_at.is_none_or(|at| at.elapsed() >= LOG_INTERVAL) {
        *logged_at = Some(Instant::now());
        error!(code = "acl_rules_unreadable", %error, "Could not read a client's built-in ACL rules");
    }
}
