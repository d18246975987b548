//! Real engines behind the control plane's mailboxes, with rings that deliver immediately.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use broker_control::Mailboxes;
use shard_engine::{Engine, Input, ListenerId, Output, Outputs, RingMessage, Settings, ShardInfo};
use shard_topics::Epochs;
use store_model::{UnixMillis, WallClock};
use tokio::sync::mpsc;
use wire_message::{ClientId, Instant, Qos, Seed, ShardId};
use wire_mqtt::{
    Connect, FilterRequest, FilterRequests, Packet, PacketId, Subscribe, SubscribeProperties,
};

const SEED: Seed = Seed(7);
const CLOCK: WallClock = WallClock::new(UnixMillis(1_700_000_000_000));

/// The shards of one broker.
pub(crate) struct Shards {
    engines: Vec<Engine>,
    out: Outputs,
    control_outputs: Vec<(ShardId, shard_engine::ControlOutput)>,
    /// All bytes sent to clients.
    pub(crate) sent: Vec<u8>,
}

impl Shards {
    pub(crate) fn new(count: usize) -> Self {
        let epochs = Arc::new(Epochs::new(count));
        let shards = (0..=u8::MAX).take(count).map(ShardId);
        let engine = |shard: ShardId| {
            let info = ShardInfo {
                shard,
                shards: count,
                seed: SEED,
                epochs: Arc::clone(&epochs),
                clock: CLOCK,
                store: None,
                rng_seed: u64::from(shard.0),
            };
            Engine::new(Arc::new(Settings::default()), info, Instant::ZERO)
        };
        let mut all = Self {
            engines: shards.clone().map(engine).collect(),
            out: Outputs::default(),
            control_outputs: Vec::new(),
            sent: Vec::new(),
        };
        for from in shards.clone() {
            for to in shards.clone().filter(|to| *to != from) {
                all.input(from, Input::Room { to, slots: 4096 });
            }
        }
        all
    }

    /// Connects a client on its home shard, and subscribes it to `filters`.
    pub(crate) fn client(&mut self, connect: &Connect<'_>, filters: &[&str]) {
        let home = ClientId::home(connect.client_id, self.engines.len(), SEED);
        let peer = "10.0.0.7:4000".parse().expect("valid");
        let engine = &mut self.engines[home.index()];
        let connection = engine.accepted(ListenerId(0), peer, Instant::ZERO);
        let connection = connection.expect("the listener accepts");
        let mut packets = vec![Packet::Connect(*connect)];
        let requests: Vec<_> = filters
            .iter()
            .map(|filter| FilterRequest::new(filter, Qos::AtLeastOnce))
            .collect();
        if !requests.is_empty() {
            packets.push(Packet::Subscribe(Subscribe {
                packet_id: PacketId::new(1).expect("not zero"),
                properties: SubscribeProperties::default(),
                requests: FilterRequests::new(&requests),
            }));
        }
        for packet in packets {
            let mut bytes = Vec::new();
            packet.encode(connect.version, &mut bytes).expect("valid");
            // A parked packet is fed again after the other shard has replied.
            loop {
                let engine = &mut self.engines[home.index()];
                let read = engine.received(connection, &bytes, Instant::ZERO, &mut self.out);
                bytes.drain(..read.consumed);
                self.settle(home);
                if bytes.is_empty() {
                    break;
                }
            }
        }
    }

    fn input(&mut self, shard: ShardId, input: Input) {
        self.engines[shard.index()].handle_input(input, Instant::ZERO, &mut self.out);
        self.settle(shard);
    }

    /// Processes the engines' outputs until none are left, ignoring those that these tests do not need.
    #[expect(
        clippy::wildcard_enum_match_arm,
        reason = "these tests have no store and no slow clients"
    )]
    fn settle(&mut self, from: ShardId) {
        let mut waiting = VecDeque::from([(from, std::mem::take(&mut self.out))]);
        loop {
            if waiting.is_empty() {
                for (shard, engine) in (0..=u8::MAX).map(ShardId).zip(&mut self.engines) {
                    let mut more = Outputs::default();
                    engine.end_turn(Instant::ZERO, &mut more);
                    if !more.is_empty() {
                        waiting.push_back((shard, more));
                    }
                }
            }
            let Some((from, out)) = waiting.pop_front() else {
                return;
            };
            for action in out.actions {
                let (to, input) = match action {
                    Output::Answer { to, answer } => (to, Input::Answer { from, answer }),
                    Output::Push { to, entry } => {
                        assert!(
                            !matches!(entry, RingMessage::Handover(_)),
                            "no handover occurs"
                        );
                        (to, Input::Entry { from, entry })
                    }
                    Output::Control(output) => {
                        self.control_outputs.push((from, *output));
                        continue;
                    }
                    Output::Send { range, .. } => {
                        let range = range.start as usize..range.end as usize;
                        self.sent.extend_from_slice(&out.bytes[range]);
                        continue;
                    }
                    _ => continue,
                };
                let mut more = Outputs::default();
                self.engines[to.index()].handle_input(input, Instant::ZERO, &mut more);
                waiting.push_back((to, more));
            }
        }
    }

    /// Serves control requests on all shards except the `silent` ones.
    pub(crate) fn serve(shards: &Arc<Mutex<Self>>, silent: &'static [u8]) -> Mailboxes {
        let count = shards.lock().expect("not poisoned").engines.len();
        let (to_shards, mut requests) = mpsc::channel(16);
        let (answer, from_shards) = mpsc::unbounded_channel();
        let shards = Arc::clone(shards);
        tokio::spawn(async move {
            while let Some((shard, input)) = requests.recv().await {
                let ShardId(number) = shard;
                if silent.contains(&number) {
                    continue;
                }
                let mut shards = shards.lock().expect("not poisoned");
                shards.input(shard, Input::Control(Box::new(input)));
                for output in shards.control_outputs.drain(..) {
                    answer.send(output).expect("the control plane is running");
                }
            }
        });
        Mailboxes {
            shards: count,
            to_shards,
            from_shards,
            turns: (0..count).map(|_| Arc::default()).collect(),
        }
    }
}
