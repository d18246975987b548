//! What an editor of rules shows about each kind of event.

use super::{Environment, Event, EventKind};
use crate::Scratch;

impl EventKind {
    /// Its display name, such as `Client connected`.
    #[must_use]
    pub const fn title(self) -> &'static str {
        match self {
            Self::Publish => "Message published",
            Self::Delivered => "Message delivered",
            Self::Acked => "Message acknowledged",
            Self::Dropped => "Message dropped",
            Self::DeliveryDropped => "Delivery dropped",
            Self::Connected => "Client connected",
            Self::Disconnected => "Client disconnected",
            Self::Connack => "Connection acknowledged",
            Self::Ping => "Client ping",
            Self::Authentication => "Authentication complete",
            Self::Authorization => "Authorization complete",
            Self::Subscribed => "Session subscribed",
            Self::Unsubscribed => "Session unsubscribed",
            Self::ValidationFailed => "Schema validation failed",
            Self::TransformationFailed => "Message transformation failed",
            Self::AlarmActivated => "Alarm activated",
            Self::AlarmDeactivated => "Alarm deactivated",
            Self::Source => "Source message",
            Self::Audit => "Audit log entry",
        }
    }

    /// A statement that selects its sample event.
    #[must_use]
    pub fn example(self) -> String {
        let from = match self {
            Self::Publish => "t/#",
            Self::Source => "$bridges/mqtt:cloud",
            _ => self.topics()[0],
        };
        format!("SELECT * FROM \"{from}\"")
    }

    /// A JSON object with a sample value for each column but `metadata`. The source is MQTT.
    #[must_use]
    #[expect(clippy::missing_panics_doc, reason = "the samples are constants")]
    pub fn sample_json(self) -> String {
        let event = Event::Simulated {
            kind: self,
            columns: b"{}",
        };
        let (mut scratch, environment) = (Scratch::new([1; 32]), Environment::default());
        let mut evaluation = scratch.begin(&event, &environment);
        let json = evaluation.columns_json().expect("a sample fits the budget");
        String::from_utf8_lossy(json).into_owned()
    }
}
