//! A shard's gauges, each declared once: field, metric name, description.

macro_rules! gauges {
    ($($(#[$doc:meta])* $field:ident = $name:literal, $about:literal;)*) => {
        /// The current values of one shard's gauges.
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
        pub struct Gauges {
            $($(#[$doc])* pub $field: u64,)*
        }

        impl Gauges {
            /// Every gauge: its metric name, its description, its value.
            pub fn iter(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
                [$(($name, $about, self.$field),)*].into_iter()
            }

            /// Adds another shard's gauges to these. Of memory pressure, the higher one counts.
            pub fn add(&mut self, other: &Self) {
                let memory_pressure = self.memory_pressure.max(other.memory_pressure);
                $(self.$field += other.$field;)*
                self.memory_pressure = memory_pressure;
            }
        }
    };
}

gauges! {
    /// Connections, from accept on.
    connections = "connections.count", "Open connections, including those before CONNECT";
    /// Clients connected.
    live_connections = "live_connections.count", "Clients connected";
    /// Clients that have been reading too slowly for longer than the configured threshold.
    congested_connections = "congested_connections.count", "Clients that have been reading too slowly for longer than alarms.client_congestion";
    /// Sessions, with and without a client.
    sessions = "sessions.count", "Sessions, connected and offline";
    /// Subscriptions, shared ones included.
    subscriptions = "subscriptions.count", "Subscriptions, shared ones included";
    /// Shared subscriptions.
    subscriptions_shared = "subscriptions.shared.count", "Shared subscriptions";
    /// The other subscriptions.
    subscribers = "subscribers.count", "Subscriptions that are not shared";
    /// Distinct filters, each counted on one shard.
    topics = "topics.count", "Distinct subscribed topic filters";
    /// Retained messages held here.
    retained = "retained.count", "Retained messages";
    /// Delayed messages waiting here.
    delayed = "delayed.count", "Delayed messages waiting";
    /// Topics in the route cache.
    routes_cached = "routes.count", "Topics in the route cache";
    /// Messages in queues.
    queued_messages = "queued_messages.count", "Messages in sessions' queues";
    /// Bytes queued on disk for offline clients.
    waiting_bytes = "waiting.bytes", "Bytes queued on disk for offline clients";
    /// The limit on those bytes, without the share of follower copies; 0 if there is none.
    waiting_limit_bytes = "waiting.limit.bytes", "Limit on the bytes queued on disk for the sessions of this node, or 0 without a limit";
    /// How near the process is to its memory limit: 0 normal, 1 high, 2 critical.
    memory_pressure = "memory.pressure", "Memory pressure by node.max_memory: 0 normal, 1 high, 2 critical";
    /// Filters of other nodes that are known here.
    nodes_filters = "nodes.filters.count", "Topic filters that other nodes subscribe to";
    /// Other nodes whose filters are not all known, so that they are sent everything.
    nodes_unknown = "nodes.unknown.count", "Other nodes that get all messages because their subscriptions are not known yet, counted once per shard";
}

impl Gauges {
    /// The name, description and value of each peak metric, where `self` holds the maxima.
    pub fn highest(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
        let about = "Highest sampled value since startup";
        let peaks = [
            ("connections.max", self.connections),
            ("live_connections.max", self.live_connections),
            ("sessions.max", self.sessions),
            ("subscriptions.max", self.subscriptions),
            ("subscriptions.shared.max", self.subscriptions_shared),
            ("subscribers.max", self.subscribers),
            ("topics.max", self.topics),
            ("retained.max", self.retained),
            ("delayed.max", self.delayed),
        ];
        peaks
            .into_iter()
            .map(move |(name, value)| (name, about, value))
    }

    /// Raises each gauge that [`Self::highest`] reports to at least its value in `other`.
    pub fn raise(&mut self, other: &Self) {
        for (peak, now) in [
            (&mut self.connections, other.connections),
            (&mut self.live_connections, other.live_connections),
            (&mut self.sessions, other.sessions),
            (&mut self.subscriptions, other.subscriptions),
            (&mut self.subscriptions_shared, other.subscriptions_shared),
            (&mut self.subscribers, other.subscribers),
            (&mut self.topics, other.topics),
            (&mut self.retained, other.retained),
            (&mut self.delayed, other.delayed),
        ] {
            *peak = now.max(*peak);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_gauge_keeps_its_peak() {
        let seen = |sessions, retained| Gauges {
            sessions,
            retained,
            ..Gauges::default()
        };
        let mut peaks = Gauges::default();
        for now in [seen(3, 1), seen(2, 5), seen(0, 0)] {
            peaks.raise(&now);
        }
        assert_eq!(peaks, seen(3, 5));
        let reported = peaks.highest().filter(|(_, _, value)| *value > 0);
        let reported = reported.map(|(name, _, value)| (name, value));
        assert_eq!(
            reported.collect::<Vec<_>>(),
            [("sessions.max", 3), ("retained.max", 5)]
        );
    }
}
