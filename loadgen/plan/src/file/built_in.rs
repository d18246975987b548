//! The built-in scenario files.

/// File stem and content of each built-in scenario, sorted by name.
pub const BUILT_IN: [(&str, &str); 9] = [
    (
        "fan-in-50k-to-500",
        include_str!("../../../scenarios/fan-in-50k-to-500.toml"),
    ),
    (
        "fan-out-5-to-1000",
        include_str!("../../../scenarios/fan-out-5-to-1000.toml"),
    ),
    ("idle-1m", include_str!("../../../scenarios/idle-1m.toml")),
    (
        "iot-fleet",
        include_str!("../../../scenarios/iot-fleet.toml"),
    ),
    (
        "new-topics",
        include_str!("../../../scenarios/new-topics.toml"),
    ),
    (
        "p2p-50k-to-50k",
        include_str!("../../../scenarios/p2p-50k-to-50k.toml"),
    ),
    (
        "p2p-and-wildcard",
        include_str!("../../../scenarios/p2p-and-wildcard.toml"),
    ),
    (
        "persistent-sessions",
        include_str!("../../../scenarios/persistent-sessions.toml"),
    ),
    (
        "quic-200k",
        include_str!("../../../scenarios/quic-200k.toml"),
    ),
];
