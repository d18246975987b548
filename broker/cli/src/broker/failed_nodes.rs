//! Collects the nodes that failed to respond during a command.

use core::cell::{Cell, RefCell};
use std::collections::BTreeMap;
use std::io::{self, Write};

use serde_json::Value;
use ureq::http::HeaderMap;

thread_local! {
    /// Reasons by node. A command makes many requests, and warns once.
    static FAILED: RefCell<BTreeMap<String, String>> = const { RefCell::new(BTreeMap::new()) };
    /// Whether a change is not in force on a node that is up.
    static IS_PARTIAL: Cell<bool> = const { Cell::new(false) };
}

/// Remembers the nodes that a response names.
pub(super) fn note(headers: &HeaderMap) {
    IS_PARTIAL.set(IS_PARTIAL.get() || headers.contains_key("skein-partial"));
    let header = headers.get("skein-failed-nodes");
    let nodes =
        header.and_then(|header| serde_json::from_slice::<Vec<Value>>(header.as_bytes()).ok());
    for failure in nodes.into_iter().flatten() {
        let [node, reason] =
            ["node", "reason"].map(|name| failure[name].as_str().unwrap_or_default().to_owned());
        FAILED.with_borrow_mut(|failed| failed.insert(node, reason));
    }
}

/// Whether a change of this command is not in force on a node that is up.
pub(super) fn is_partial() -> bool {
    IS_PARTIAL.take()
}

/// Prints a warning for each failed node, and clears the list.
pub(super) fn warn(errors: &mut dyn Write) -> io::Result<()> {
    let mut failed = FAILED.take().into_iter();
    failed.try_for_each(|(node, reason)| writeln!(errors, "skein: warning: node {node}: {reason}"))
}
