//! The page that `perf scale` writes.

use loadgen_report::document::{Document, Table};
use loadgen_report::units::Unit::{
    self, Bytes, BytesPerSecond, Count, Microseconds, Nanoseconds, Ratio, Seconds, Share,
};

use super::measured::Measured;
use super::model::{Fleet, Plan, Transport};
use crate::machine::Machine;
use crate::replication::sessions::CONNECTED;

const LIMITS: [&str; 7] = [
    "A shard runs persistent sessions only if it leads a partition. The default of 256 partitions \
     is too few for 24 nodes of 60 shards, which need 4,096.",
    "One thread per node writes the store. It limits the rate of stored messages, however many \
     cores the node has.",
    "Every shard connects to every shard of the other nodes, and idle connections cost CPU time \
     too. With 24 nodes of 60 shards, each node has 82,800 of them.",
    "A SUBSCRIBE of a persistent session waits for every remote shard.",
    "A change of any leader pauses stored messages and persistent CONNECTs on all nodes, until \
     the new leader has loaded its sessions.",
    "One shard per node answers all route cache misses below a wildcard filter such as \
     fleet/+/telemetry. This limits clean sessions too.",
    "Every node keeps all retained messages and wildcard filters of the cluster in memory. The \
     projection includes neither.",
];

const ASSUMPTIONS: [&str; 5] = [
    "Costs are assumed to grow linearly with clients and messages.",
    "25 % of the memory and 40 % of the CPU time stay free for failover and bursts. With one node \
     down, each broker stays below 80 % of the default node.max_memory, where it refuses sessions.",
    "The shard factor varies widely on a small machine, and with it the node count.",
    "The memory of a replicated session includes write buffers, which are bounded in a large fleet.",
    "Offline queues, network interrupts and bursts above the average rate are not included.",
];

/// The page in Markdown.
pub(super) fn write(fleet: Fleet, measured: &Measured, machine: &Machine) -> String {
    let devices = Count.format(fleet.devices);
    let mut page = Document::new(&format!("An idealized projection for {devices} devices"));
    page.paragraph(format!(
        "This is a projection, not a test with {devices} connections. The run of perf scale behind \
         it held at most {} connections at once (TCP; fewer with TLS and QUIC), on up to three \
         nodes that shared one machine. {}",
        Count.format(CONNECTED.end.into()),
        machine.summary()
    ));
    page.paragraph(
        "Do not size a cluster from this page. It divides the CPU time of single-shard nodes \
         evenly over all cores, which Skein does not do. At 100 million devices, the projected \
         clusters with replicated sessions would not carry their load, and those with clean \
         sessions are untested.",
    );
    page.heading("Limits that the projection ignores");
    page.list(LIMITS);
    page.heading("Projection without these limits");
    page.paragraph(format!(
        "Each device has one connection and one subscription. The fleet publishes {} QoS 1 \
         messages of 256 bytes per second, each to one device on any node. A machine has {} cores \
         and {}.",
        Count.format(fleet.messages_per_s),
        fleet.cores,
        Bytes.format(fleet.memory_bytes)
    ));
    page.table(projection(fleet, measured));
    page.paragraph(
        "The last column is a real test, as published by EMQ in \"Reaching 100M MQTT connections \
         with EMQX 5.0\" (2022): machines of 64 cores and 128 GiB, 500,000 messages per second.",
    );
    page.list(ASSUMPTIONS);
    page.heading("Measured unit costs");
    page.table(client_costs(measured));
    page.table(cluster_costs(measured));
    page.markdown()
}

fn projection(fleet: Fleet, measured: &Measured) -> Table {
    let plans = [false, true].map(|is_replicated| {
        let fleet = Fleet {
            is_replicated,
            ..fleet
        };
        [Transport::Tcp, Transport::Tls, Transport::Quic].map(|it| fleet.plan(measured, it))
    });
    let mut table = Table::new(
        "Projected|Clean sessions: TCP|TLS 1.3|QUIC|Replicated sessions: TCP|TLS 1.3|QUIC|\
         EMQX 5.0, TCP",
    );
    let mut row = |label: &str, unit: Unit, value: &dyn Fn(&Plan) -> f64, emqx: &str| {
        let cells = plans.iter().flatten().map(|plan| unit.format(value(plan)));
        table.row(label, cells.chain([emqx.to_owned()]));
    };
    row("Nodes", Count, &|it| it.nodes.into(), "23, 20 with clients");
    row("Memory per node", Bytes, &|it| it.memory_bytes, "113 GiB");
    row("Excluding the kernel", Bytes, &|it| it.process_bytes, "-");
    row(
        "CPU usage",
        Share,
        &|it| it.cores / fleet.cores,
        "97 % peak",
    );
    row(
        "Cluster traffic per node",
        BytesPerSecond,
        &|it| it.link_bytes_per_s,
        "none: pairs shared a node",
    );
    row("Connecting all", Seconds, &|it| it.reconnect_s, "105 min");
    table
}

fn client_costs(it: &Measured) -> Table {
    let mut table = Table::new("One node|TCP|TLS 1.3|QUIC");
    let mut row = |label: &str, unit: Unit, values: [f64; 3]| {
        table.row(label, values.map(|value| unit.format(value)));
    };
    let memory = [0.0, it.tls_bytes, it.quic_bytes].map(|more| it.connection.broker_bytes + more);
    row("Broker memory per idle subscriber", Bytes, memory);
    let socket = it.connection.kernel_bytes;
    row("Kernel memory per connection", Bytes, [socket, socket, 0.0]);
    let connects = [
        it.connects_per_cpu_s,
        it.tls_connects_per_cpu_s,
        it.quic_connects_per_cpu_s,
    ];
    row("Connects per CPU-second, in a storm", Count, connects);
    let overhead = [0.0, it.tls_message_us, it.quic_message_us];
    row("Extra CPU time per message", Microseconds, overhead);
    table
}

fn cluster_costs(it: &Measured) -> Table {
    let mut table = Table::new("Cluster|Cost");
    let mut row = |label: &str, unit: Unit, value: f64| table.row(label, [unit.format(value)]);
    for (kind, cost) in [
        ("Local", it.forwarding.local),
        ("Forwarded", it.forwarding.remote),
        ("Replicated", it.replicated_message),
    ] {
        let label = format!("{kind} message, unbatched: CPU time of all nodes");
        row(&label, Microseconds, cost.cpu_us);
        row("Its client and cluster traffic", Bytes, cost.network_bytes);
    }
    for (kind, device) in [("Clean", it.clean), ("Replicated", it.replicated)] {
        let label = format!("{kind} session, connected: memory of three nodes");
        row(&label, Bytes, device.bytes);
        row("Its CONNECT and SUBSCRIBE: CPU", Seconds, device.connect_s);
    }
    row("CPU time, two shards to one", Ratio, it.two_shards);
    row("Instructions, all shards to two", Ratio, it.all_shards);
    row("Shard factor in the projection", Ratio, it.shards_factor());
    let it = &it.cluster;
    let (filters, peers, nodes) = (Count.format(it.filters), it.filters_nodes, it.gossip_nodes);
    let label = format!("Remote filter, with {filters} from {peers} simulated peers");
    row(&label, Bytes, it.filter_bytes);
    row("Topic lookup in those filters", Nanoseconds, it.look_up_ns);
    row("Adding a filter", Nanoseconds, it.filter_update_ns);
    let label = format!("Gossip per node, with {nodes} simulated nodes and 1 % loss");
    row(&label, BytesPerSecond, it.gossip_bytes_per_s);
    row(
        "Failure detection by all nodes",
        Seconds,
        it.failure_detection_s,
    );
    row("False detections in 10 min", Count, it.false_detections);
    table
}
