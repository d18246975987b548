//! What there is on a shard, declared once.

/// What there is on one shard now.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Gauges {
    /// Connections, from accept on.
    pub connections: u64,
    /// Clients connected.
    pub live_connections: u64,
    /// Clients that have taken less than they are sent for as long as operators have patience.
    pub congested_connections: u64,
    /// Sessions, with and without a client.
    pub sessions: u64,
    /// Subscriptions, shared ones included.
    pub subscriptions: u64,
    /// Shared subscriptions.
    pub subscriptions_shared: u64,
    /// Distinct filters with a session here.
    pub topics: u64,
    /// Retained messages held here.
    pub retained: u64,
    /// Delayed messages waiting here.
    pub delayed: u64,
    /// Topics with a remembered route.
    pub routes_cached: u64,
    /// Messages in queues.
    pub queued_messages: u64,
    /// Bytes on the disk that wait for absent clients.
    pub waiting_bytes: u64,
    /// How near the process is to its memory limit: 0 normal, 1 high, 2 critical.
    pub memory_pressure: u64,
    /// Filters of other nodes that are known here.
    pub nodes_filters: u64,
    /// Other nodes whose filters are not all known, so that they are sent everything.
    pub nodes_unknown: u64,
}

impl Gauges {
    /// Every gauge: its name in the field's form, its meaning, its value.
    pub fn iter(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
        [
            (
                "connections.count",
                "Open connections, including those before CONNECT",
                self.connections,
            ),
            (
                "live_connections.count",
                "Clients connected",
                self.live_connections,
            ),
            (
                "congested_connections.count",
                "Clients that have been reading too slowly for longer than alarms.client_congestion",
                self.congested_connections,
            ),
            (
                "sessions.count",
                "Sessions, connected and offline",
                self.sessions,
            ),
            (
                "subscriptions.count",
                "Subscriptions, shared ones included",
                self.subscriptions,
            ),
            (
                "subscriptions.shared.count",
                "Shared subscriptions",
                self.subscriptions_shared,
            ),
            (
                "topics.count",
                "Distinct subscribed topic filters",
                self.topics,
            ),
            ("retained.count", "Retained messages", self.retained),
            ("delayed.count", "Delayed messages waiting", self.delayed),
            (
                "routes.count",
                "Topics in the route cache",
                self.routes_cached,
            ),
            (
                "queued_messages.count",
                "Messages in sessions' queues",
                self.queued_messages,
            ),
            (
                "waiting.bytes",
                "Bytes queued on disk for offline clients",
                self.waiting_bytes,
            ),
            ("memory.pressure", "Memory pressure by node.max_memory: 0 normal, 1 high, 2 critical", self.memory_pressure),
            (
                "nodes.filters.count",
                "Topic filters that other nodes subscribe to",
                self.nodes_filters,
            ),
            (
                "nodes.unknown.count",
                "Other nodes that get all messages because their subscriptions are not known yet, counted once per shard",
                self.nodes_unknown,
            ),
        ]
        .into_iter()
    }

    /// Those of which the most is told, if these are the most that there was: name, meaning, value.
    pub fn highest(&self) -> impl Iterator<Item = (&'static str, &'static str, u64)> {
        let about = "Highest sampled value since startup";
        let most = [
            ("connections.max", self.connections),
            ("live_connections.max", self.live_connections),
            ("sessions.max", self.sessions),
            ("subscriptions.max", self.subscriptions),
            ("subscriptions.shared.max", self.subscriptions_shared),
            ("topics.max", self.topics),
            ("retained.max", self.retained),
            ("delayed.max", self.delayed),
        ];
        most.into_iter()
            .map(move |(name, value)| (name, about, value))
    }

    /// Keeps the larger one of each of these and those that are told by [`Self::highest`].
    pub fn raise(&mut self, other: &Self) {
        for (most, now) in [
            (&mut self.connections, other.connections),
            (&mut self.live_connections, other.live_connections),
            (&mut self.sessions, other.sessions),
            (&mut self.subscriptions, other.subscriptions),
            (&mut self.subscriptions_shared, other.subscriptions_shared),
            (&mut self.topics, other.topics),
            (&mut self.retained, other.retained),
            (&mut self.delayed, other.delayed),
        ] {
            *most = now.max(*most);
        }
    }

    /// Adds another shard's gauges to these.
    pub fn add(&mut self, other: &Self) {
        self.connections += other.connections;
        self.live_connections += other.live_connections;
        self.congested_connections += other.congested_connections;
        self.sessions += other.sessions;
        self.subscriptions += other.subscriptions;
        self.subscriptions_shared += other.subscriptions_shared;
        self.topics += other.topics;
        self.retained += other.retained;
        self.delayed += other.delayed;
        self.routes_cached += other.routes_cached;
        self.queued_messages += other.queued_messages;
        self.waiting_bytes += other.waiting_bytes;
        self.memory_pressure = self.memory_pressure.max(other.memory_pressure);
        self.nodes_filters += other.nodes_filters;
        self.nodes_unknown += other.nodes_unknown;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_most_of_each_is_kept() {
        let seen = |sessions, retained| Gauges {
            sessions,
            retained,
            ..Gauges::default()
        };
        let mut most = Gauges::default();
        for now in [seen(3, 1), seen(2, 5), seen(0, 0)] {
            most.raise(&now);
        }
        assert_eq!(most, seen(3, 5));
        let told = most.highest().filter(|(_, _, value)| *value > 0);
        let told = told.map(|(name, _, value)| (name, value));
        assert_eq!(
            told.collect::<Vec<_>>(),
            [("sessions.max", 3), ("retained.max", 5)]
        );
    }
}
