//! Stream options that a client requests through user properties of a SUBSCRIBE.

use wire_mqtt::UserProperties;

use crate::Stream;
use crate::subscriptions::SubscriptionKey;

/// The name of the user property that asks for a stream; its value is `own`.
const STREAM: &str = "quic-stream";
const OWN: &str = "own";

/// The name of the user property with the stream's priority, -100 to 100.
const PRIORITY: &str = "quic-priority";
const PRIORITY_MAX: i8 = 100;

/// Stream options of granted subscriptions. Apply them before routing the next packet; see
/// [`crate::Streams::grant`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct StreamRequest {
    /// The stream that carries the messages, unless a new one is opened.
    pub stream: Stream,
    /// Whether the client asks the broker to open a dedicated stream.
    pub opens: bool,
    /// The requested send priority, -100 to 100. Higher values go first, and the default is 0.
    pub priority: Option<i8>,
    pub(crate) filters: Vec<SubscriptionKey>,
    pub(crate) subscription_id: Option<u32>,
}

/// The stream options in a SUBSCRIBE.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct StreamOptions {
    pub(crate) own: bool,
    pub(crate) priority: Option<i8>,
}

impl StreamOptions {
    /// Parses the user properties. Invalid values are ignored, as any other broker would ignore
    /// them.
    pub(crate) fn read(properties: UserProperties<'_>) -> Self {
        let mut options = Self::default();
        for (name, value) in properties {
            match name {
                STREAM => options.own = value == OWN,
                PRIORITY => {
                    let priority = value.parse::<i8>().ok();
                    let is_known =
                        |priority: &i8| (-PRIORITY_MAX..=PRIORITY_MAX).contains(priority);
                    options.priority = priority.filter(is_known);
                }
                _ => {}
            }
        }
        options
    }
}
