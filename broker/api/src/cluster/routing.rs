//! Which nodes get a request.

use super::call::Query;
use super::merge::Merge;

/// How a request is distributed in a cluster.
#[derive(Clone, Copy, Debug)]
pub(crate) enum FanOut {
    /// Not at all: it is about this node, or about something that is replicated.
    Local,
    /// To the node that the path names.
    NamedInPath,
    /// The same, but this node answers for one that is down.
    NamedInPathIfUp,
    /// To the node that has the client's connection. The request is never repeated.
    Connection,
    /// To the node that has the session of the path's `clientid`. The request waits until its partition has a leader.
    Owner,
    /// The same, for the session that a function derives from the path's `id`, if that is valid. The request must be idempotent.
    OwnerOf(fn(&str) -> Option<String>),
    /// Like `Owner`, but the leader creates the session, and the body has up to `IMPORT_BYTES_MAX`.
    Import,
    /// A change to node-local state, sent to all nodes.
    Broadcast(Merge),
    /// The same, but it fails unless all nodes that are up have applied it.
    Sweep(Merge),
    /// A query of all nodes.
    Gather(Merge),
    /// A paginated list, read node by node.
    Pages { has_cursor: bool },
    /// A download from each node, one after the other.
    Files,
    /// A stream of lines from all nodes at once.
    Lines,
    /// One of the above, chosen by the query parameters.
    ByQuery(fn(&Query) -> Self),
}
