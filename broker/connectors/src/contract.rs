//! What a kind of bridge implements: a [`Connector`], and an [`Action`], a [`Source`] or both.
//!
//! Every `new` validates and may read local files, but runs outside Tokio and uses no network.
//! An error text is shown to the user: it quotes the server's own message, and never contains a secret.
//!
//! Every future may be dropped at any await, on a time-out or when the settings change. Its request must then end on the
//! server too. Where closing the connection does not do that, the kind holds a guard of `cancel.rs` during the request.
//!
//! What is stored for an item must not depend on the other items of its batch, or on earlier batches.

use core::convert::Infallible;
use core::time::Duration;
use std::collections::BTreeMap;

use async_trait::async_trait;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;
use shard_rules::Output;
use tokio::sync::watch;
use utoipa::ToSchema;

use crate::runtime::timed_out;
use crate::{Entry, Error, Placement, SourceMessage};

/// The settings of a connector, or the `parameters` of an action or a source.
///
/// Derive the three traits with `#[serde(deny_unknown_fields)]`. The comments of the fields are
/// the descriptions in the published JSON Schema. The API shows what `Serialize` writes, so every
/// secret must be a [`Secret`](crate::setting::Secret). `enable`, `description`, `tags`,
/// `resource_opts`, `connector` and `fallback_actions` are not part of these settings.
pub trait Settings: DeserializeOwned + Serialize + ToSchema {
    /// A valid value in JSON with only the required keys. The schema's defaults derive from it.
    const EXAMPLE: &'static str;
    /// EMQX's tuning keys that are accepted and have no effect.
    const IGNORED: &'static [&'static str] = &[];
}

/// How to reach a server.
#[async_trait]
pub trait Connector: Sized + Send + Sync + 'static {
    /// Its settings.
    type Settings: Settings;
    /// A client or a pool, shared by all actions and sources of the connector.
    ///
    /// Dropping it closes it, and must not block.
    type Connection: Send + Sync + 'static;

    /// Validates `settings`.
    ///
    /// # Errors
    ///
    /// The first invalid setting.
    fn new(settings: Self::Settings) -> Result<Self, Error>;

    /// Connects. [`Connector::check`] follows at once, so a lazy client need not do any I/O here.
    async fn connect(&self, identity: &Identity) -> Result<Self::Connection, String>;

    /// The health check. It runs periodically, and after a request has asked for a retry.
    ///
    /// If it fails, the connection is dropped and a new one is made, with back-off.
    async fn check(&self, connection: &Self::Connection) -> Result<(), String>;

    /// Takes over the secrets and certificates of a connector with the same settings, and returns true. A connector
    /// that returns false is replaced when its files change.
    fn renew(&self, _fresh: &Self) -> bool {
        false
    }
}

/// Who connects: the parts of a client ID or an object name.
#[derive(Clone, Debug, Default)]
pub struct Identity {
    /// The name of this node.
    pub node: String,
    /// The name of the connector, without its type.
    pub connector: String,
    /// The sources of the connector, whether they run or not. `None` in a connectivity test.
    pub sources: Option<watch::Receiver<SourceSettings>>,
    /// The installation and its nodes. It also changes with the sources. `None` in a connectivity test.
    pub placement: Option<watch::Receiver<Placement>>,
}

/// The settings of sources by name, as the API shows them.
pub type SourceSettings = BTreeMap<String, Value>;

/// The connection of the connector `C`.
pub type Connection<C> = <C as Connector>::Connection;

/// How to write the outputs of rules to a server.
#[async_trait]
pub trait Action: Sized + Send + Sync + 'static {
    /// The connector that it writes through.
    type Connector: Connector;
    /// Its `parameters`.
    type Parameters: Settings;
    /// One rendered output: a row, a record, a line or a request.
    type Item: Send + Sync + 'static;

    /// Validates `parameters`.
    ///
    /// # Errors
    ///
    /// The first invalid parameter.
    fn new(parameters: Self::Parameters, connector: &Self::Connector) -> Result<Self, Error>;

    /// Takes the name of the action, without its type. It is called right after [`Action::new`].
    fn named(&mut self, _name: &str) {}

    /// The defaults for `resource_opts`.
    fn batching(&self) -> Batching;

    /// Renders one output. It is called for each attempt, and must give the same item each time.
    ///
    /// # Errors
    ///
    /// Why the target cannot take this output. Only this entry fails.
    fn render(&self, output: &Output<'_>, entry: &Entry) -> Result<Self::Item, String>;

    /// Divides a batch that cannot be one request, and returns the number of each item's part. `bytes_max` is `batch_bytes`.
    ///
    /// There must be at least two parts. They are sent in order, as batches of their own, so a client's numbers must not fall.
    fn split(&self, _items: &[Self::Item], _bytes_max: usize) -> Option<Vec<usize>> {
        None
    }

    /// Sends a batch of at least one item in order, and returns when the target has confirmed it.
    ///
    /// Calls run concurrently, but never with items of the same client. A protocol that pipelines
    /// writes all items first and then awaits all confirmations.
    async fn send(
        &self,
        connection: &Connection<Self::Connector>,
        items: &[Self::Item],
    ) -> Result<(), Failure>;

    /// [`Action::send`] with the request's time limit. A kind that can observe its progress may apply the limit to that instead.
    async fn send_within(
        &self,
        connection: &Connection<Self::Connector>,
        items: &[Self::Item],
        limit: Duration,
    ) -> Result<(), Failure> {
        let result = tokio::time::timeout(limit, self.send(connection, items)).await;
        result.unwrap_or_else(|_| Err(Failure::Retry(timed_out(limit))))
    }

    /// Checks the action's own target, such as a table. This only sets the action's status.
    async fn check(&self, _connection: &Connection<Self::Connector>) -> Result<(), String> {
        Ok(())
    }
}

/// When a batch is sent: as soon as one of the three limits is reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Batching {
    /// `batch_size`: entries per batch.
    pub size: usize,
    /// `batch_bytes`: bytes of the encoded outputs per batch. One entry alone may exceed it.
    pub bytes: usize,
    /// `batch_time`: how long the first entry waits for more. With zero, a batch is what has
    /// accumulated during the previous request.
    pub time: Duration,
    /// `inflight_window`: concurrent batches. Clients are distributed over them by hash.
    pub inflight: usize,
    /// The largest `batch_size` that [`Action::send`] can take. A larger setting is reduced to it.
    pub size_max: usize,
}

impl Batching {
    /// Batches of up to `size` entries and 1 MB that do not wait, `inflight` at a time.
    #[must_use]
    pub const fn new(size: usize, inflight: usize) -> Self {
        Self {
            size,
            bytes: 1 << 20,
            time: Duration::ZERO,
            inflight,
            size_max: usize::MAX,
        }
    }
}

/// Why a batch was not confirmed, with the server's message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Failure {
    /// The cause is not in the data: an outage, overload, a wrong password, a missing table.
    ///
    /// The batch is sent again after a back-off, and the message becomes the action's status. Use it
    /// for unknown errors too: an item that keeps failing while others succeed is rejected.
    Retry(String),
    /// Like `Retry`, but the target has said how long to wait. It is never held against an item.
    Throttled(String, Duration),
    /// Like `Retry`, but the target or the connection is known to take nothing at all.
    ///
    /// The batch is not halved, and it is never held against an item.
    Unavailable(String),
    /// The part of the target that the item goes to, such as a partition, takes nothing for now.
    ///
    /// The item's client waits, and the others go on. It is never held against the item.
    Delayed(String),
    /// The target will never take one or more of the items.
    ///
    /// The batch is halved and sent again until the rejected items are alone. So the target should
    /// have kept none of them, or ignore duplicates. If all items are rejected, the action waits.
    Rejected(String),
    /// The target answered for each item: one result per item, in order, and none of them `Each`.
    ///
    /// Confirmed items are not sent again.
    Each(Vec<Result<(), Failure>>),
}

impl Failure {
    /// Applies the `Retry-After` of an HTTP response to an error that is retried.
    pub(crate) fn with_retry_after(self, wait: Option<Duration>) -> Self {
        match (self, wait) {
            (Self::Retry(message), Some(wait)) => Self::Throttled(message, wait),
            (failure, _) => failure,
        }
    }

    /// Whether an item got an error that may mean a broken connection.
    pub(crate) fn is_transient(&self) -> bool {
        match self {
            Self::Retry(_) | Self::Unavailable(_) => true,
            Self::Rejected(_) | Self::Throttled(..) | Self::Delayed(_) => false,
            Self::Each(results) => results
                .iter()
                .any(|it| it.as_ref().is_err_and(Self::is_transient)),
        }
    }
}

/// How to read messages from a server.
#[async_trait]
pub trait Source: Sized + Send + Sync + 'static {
    /// The connector that it reads through.
    type Connector: Connector;
    /// Its `parameters`.
    type Parameters: Settings;

    /// Validates `parameters`.
    ///
    /// # Errors
    ///
    /// The first invalid parameter.
    fn new(parameters: Self::Parameters, connector: &Self::Connector) -> Result<Self, Error>;

    /// Subscribes, calls [`Inlet::ready`], and then delivers and commits messages in a loop.
    ///
    /// The error becomes the source's status, and it is run again after a back-off.
    async fn run(
        &self,
        connector: &Self::Connector,
        connection: &Connection<Self::Connector>,
        inlet: &dyn Inlet,
    ) -> Result<Infallible, String>;
}

/// Where a source puts its messages.
#[async_trait]
pub trait Inlet: Send + Sync {
    /// The name of the source, without its type: a default for a consumer group or a client ID.
    fn name(&self) -> &str;

    /// Reports that the source has subscribed.
    fn ready(&self);

    /// Runs the rules. On `Ok` their outputs are durable: only then commit to the origin.
    ///
    /// On an error, return it from [`Source::run`] without committing.
    async fn deliver(&self, messages: Vec<SourceMessage>) -> Result<(), String>;
}
