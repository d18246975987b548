//! The list of all kinds of bridges.

use std::sync::LazyLock;

use crate::kind::Kind;

/// One line per `type`: `Kind::of::<C>("type", "Title").action::<A>().source::<S>().done()`.
pub(crate) static KINDS: LazyLock<Vec<Kind>> = LazyLock::new(|| {
    vec![
        //
    ]
});
