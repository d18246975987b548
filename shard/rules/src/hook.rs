//! The contract between a shard and what extends it: WebAssembly plugins and ExHook servers.
//!
//! It is in this crate because hooks see the same clients, messages and events as rules. The trait keeps the interpreter
//! and the gRPC client out of the shards' crates.

use core::fmt::{self, Debug};
use core::pin::Pin;

use wire_message::{Qos, TopicFilter, TopicName};

use crate::{Client, Connection, Context, EvalError, Evaluation, EventSet, Message, Value};

/// An extension of the broker. All methods run on shards: they must not block, and their work must be bounded.
pub trait Hook: Debug + Send + Sync {
    /// The `clientid` of the messages that it publishes.
    fn name(&self) -> &str;

    /// What it is called for. This never changes.
    fn interest(&self) -> &HookInterest;

    /// Decides about a client's message, after authorization.
    fn publish(&self, cx: &mut HookContext, client: &Client<'_>, message: &Message<'_>) -> Reply;

    /// Observes an event.
    fn event(&self, cx: &mut HookContext, evaluation: &mut Evaluation<'_>);

    /// Whether a client may make a subscription that authorization has allowed; `None` if the hook has failed.
    fn subscribe(
        &self,
        _cx: &mut HookContext,
        _client: &Client<'_>,
        _: (&str, Qos),
    ) -> Option<bool> {
        Some(true)
    }

    /// Observes a client or session event that is not available to rules.
    fn signal(&self, _cx: &mut HookContext, _client: &Client<'_>, _signal: Signal<'_>) {}

    /// The result of its SQL function of this name; `None` if it has none.
    fn call<'a>(
        &self,
        _cx: &Context<'a>,
        _function: &str,
        _arguments: &[Value<'a>],
    ) -> Option<Result<Value<'a>, EvalError>> {
        None
    }
}

/// What a [`Hook`] is called for.
#[derive(Clone, Debug, Default)]
pub struct HookInterest {
    /// The topics for [`Hook::publish`].
    pub publish: Vec<TopicFilter>,
    /// Adds all topics that begin with `$`, except those below `$SYS/`, which no filter can express. It needs a filter in
    /// `publish`.
    pub dollar_topics: bool,
    /// The kinds for [`Hook::event`].
    pub events: EventSet,
    /// Enables [`Hook::subscribe`].
    pub subscribe: bool,
    /// Enables [`Hook::signal`].
    pub signals: bool,
}

/// The thread and the time of a hook call, and the side effects that it requests.
#[derive(Debug, Default)]
pub struct HookContext {
    /// The index of the shard, or `usize::MAX` on other threads.
    pub thread: usize,
    /// The Unix time.
    pub now_ms: i64,
    /// Messages to publish.
    pub publications: Vec<HookMessage>,
    /// Work for the control side.
    pub notifications: Vec<Notification>,
}

/// A message that a hook publishes, or puts in place of a client's.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HookMessage {
    /// Its topic.
    pub topic: TopicName,
    /// Its payload.
    pub payload: Box<[u8]>,
    /// Its quality of service.
    pub qos: Qos,
    /// Whether it is retained.
    pub retain: bool,
}

/// What becomes of a message.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It goes on as it is.
    Pass,
    /// This one goes on in its place.
    Change(Box<HookMessage>),
    /// It is acknowledged, and reaches nobody.
    Drop,
    /// The hook failed. The message reaches nobody, and its publisher gets an error or is disconnected.
    Refuse,
}

/// The result of [`Hook::publish`].
#[derive(Debug)]
pub enum Reply {
    /// The next hook follows, unless the message ends here.
    Now(Verdict),
    /// The packet is parked while the control side polls this. No further hook follows.
    Later(PendingVerdict),
}

/// A [`Verdict`] that needs I/O.
pub struct PendingVerdict(pub Pin<Box<dyn Future<Output = Verdict> + Send>>);

/// Work that the control side does for a hook, in the order of one shard's calls. It must not block.
pub struct Notification(pub Box<dyn FnOnce() + Send + Sync>);

/// What [`Hook::signal`] observes.
#[derive(Clone, Copy, Debug)]
pub enum Signal<'a> {
    /// A CONNECT has arrived, and is about to be authenticated.
    Connect(&'a Connection<'a>),
    /// A SUBSCRIBE with these filters has arrived.
    Subscribe(&'a [(&'a str, Qos)]),
    /// An UNSUBSCRIBE with these filters has arrived.
    Unsubscribe(&'a [&'a str]),
    /// A session has begun.
    Created,
    /// A client has come back to its session.
    Resumed,
    /// A clean start has replaced a session.
    Discarded,
    /// A session's connection has been replaced by a new one.
    TakenOver,
    /// A session has ended.
    Terminated,
}

impl Debug for PendingVerdict {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("PendingVerdict")
    }
}

impl Debug for Notification {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Notification")
    }
}
