//! The list of all kinds of bridges.

use std::sync::LazyLock;

use crate::kind::Kind;
use crate::{http, mqtt};

/// One line per `type`: `Kind::of::<C>("type", "Title").action::<A>().source::<S>().done()`.
pub(crate) static KINDS: LazyLock<Vec<Kind>> = LazyLock::new(|| {
    vec![
        Kind::of::<http::Http>("http", "HTTP")
            .action::<http::Webhook>()
            .done(),
        Kind::of::<mqtt::Mqtt>("mqtt", "MQTT broker")
            .action::<mqtt::Publisher>()
            .source::<mqtt::Subscriber>()
            .done(),
    ]
});
