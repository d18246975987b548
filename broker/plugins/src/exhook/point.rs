//! The hook points of the protocol, and which of them a server has registered.

use std::collections::BTreeMap;

use wire_message::{TopicFilter, TopicRef};

use crate::manifest::filters;

macro_rules! points {
    ($($point:ident = $name:literal, $method:literal, $meta:literal;)*) => {
        /// A hook point.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Point {
            $($point,)*
        }

        impl Point {
            pub(super) const ALL: &[Self] = &[$(Self::$point,)*];

            pub(super) const fn name(self) -> &'static str {
                match self { $(Self::$point => $name,)* }
            }

            /// Its gRPC method, and the number of the field `meta` in the request.
            pub(super) const fn method(self) -> (&'static str, u32) {
                match self { $(Self::$point => ($method, $meta),)* }
            }
        }
    };
}

points! {
    Connect = "client.connect", "OnClientConnect", 3;
    Connack = "client.connack", "OnClientConnack", 4;
    Connected = "client.connected", "OnClientConnected", 2;
    Disconnected = "client.disconnected", "OnClientDisconnected", 3;
    Authenticate = "client.authenticate", "OnClientAuthenticate", 3;
    Authorize = "client.authorize", "OnClientAuthorize", 5;
    Subscribe = "client.subscribe", "OnClientSubscribe", 4;
    Unsubscribe = "client.unsubscribe", "OnClientUnsubscribe", 4;
    Created = "session.created", "OnSessionCreated", 2;
    Subscribed = "session.subscribed", "OnSessionSubscribed", 4;
    Unsubscribed = "session.unsubscribed", "OnSessionUnsubscribed", 3;
    Resumed = "session.resumed", "OnSessionResumed", 2;
    Discarded = "session.discarded", "OnSessionDiscarded", 2;
    TakenOver = "session.takenover", "OnSessionTakenover", 2;
    Terminated = "session.terminated", "OnSessionTerminated", 3;
    Publish = "message.publish", "OnMessagePublish", 2;
    Delivered = "message.delivered", "OnMessageDelivered", 3;
    Dropped = "message.dropped", "OnMessageDropped", 3;
    Acked = "message.acked", "OnMessageAcked", 3;
}

/// The names of hooks, each with its topic filters.
pub(super) type HookSpecs = BTreeMap<String, Vec<String>>;

/// The hooks that a server has registered, with their topic filters. No filter means all topics outside `$SYS/`.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Registration(pub(super) BTreeMap<Point, Vec<TopicFilter>>);

impl Registration {
    pub(super) fn new(specs: &HookSpecs) -> Result<Self, String> {
        let one = |(name, topics): (&String, &Vec<String>)| {
            let point = Point::ALL.iter().find(|point| point.name() == name);
            let name = &name[..name.floor_char_boundary(64)];
            let point = point.ok_or_else(|| format!("it registers the unknown hook `{name}`"))?;
            Ok((
                *point,
                filters(topics).map_err(|reason| format!("`{name}`: {reason}"))?,
            ))
        };
        specs.iter().map(one).collect::<Result<_, _>>().map(Self)
    }

    /// Every hook that can refuse something, for all topics.
    pub(super) fn of_all_checks() -> Self {
        let points = [Point::Authenticate, Point::Authorize, Point::Publish];
        Self(points.map(|point| (point, Vec::new())).into())
    }

    pub(crate) fn has(&self, point: Point) -> bool {
        self.0.contains_key(&point)
    }

    /// Whether the hook is registered, and matches `topic` if the event has one.
    pub(super) fn wants(&self, point: Point, topic: Option<TopicRef<'_>>) -> bool {
        self.0.get(&point).is_some_and(|filters| {
            topic.is_none_or(|topic| match filters[..] {
                [] => !topic.as_str().starts_with("$SYS/"),
                _ => filters.iter().any(|it| it.as_ref().matches(topic)),
            })
        })
    }
}
