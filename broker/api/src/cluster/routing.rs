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
    /// To the node that has the client.
    Owner,
    /// To the leader of the client's partition, which is waited for, with a body of up to `IMPORT_BYTES_MAX`.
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
