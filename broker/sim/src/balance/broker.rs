//! The node of the balance scenario, and clients that connect for one task.

use core::net::SocketAddr;
use core::time::Duration;

use shard_engine::{Discards, Output, Settings};
use shard_testkit::{ConnectionId, Hook, Node, Start};
use store_memory::Disk;
use store_model::{Family, Operation};
use wire_client::{Client, Event};
use wire_message::{Instant, Qos, ShardId, TopicRef};
use wire_mqtt::{Connect, FilterRequest, Publish, SubscribeProperties, Version};

use super::PAUSE;

/// One client is connected at a time.
const CONNECTION: ConnectionId = ConnectionId(1);

/// An injected defect that the balance must detect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum BalanceDefect {
    /// The store loses the queue entries of sessions, which no engine counts.
    EntriesLost,
    /// Sessions have a limit that the scenario does not know of.
    HiddenLimit,
    /// The store keeps the entries that are counted as delivered or discarded.
    RemovalsLost,
}

#[derive(Default)]
struct Injector(Option<BalanceDefect>);

impl Hook for Injector {
    fn output(&mut self, _: ShardId, mut output: Output) -> Option<Output> {
        if let Output::Store(batch) = &mut output {
            batch.operations.retain(|it| {
                !matches!(
                    (self.0, it),
                    (Some(BalanceDefect::EntriesLost), Operation::Enqueue(_))
                        | (Some(BalanceDefect::RemovalsLost), Operation::Remove(_))
                )
            });
        }
        Some(output)
    }
}

pub(super) struct Broker {
    node: Node<Injector>,
    settings: Settings,
    now: Instant,
    /// The discards of earlier processes.
    past: Discards,
}

impl Broker {
    pub(super) fn new(
        mut settings: Settings,
        shards: usize,
        defect: Option<BalanceDefect>,
    ) -> Self {
        if defect == Some(BalanceDefect::HiddenLimit) {
            settings.mqtt.queue.messages_max = 2;
        }
        let now = Instant::from_secs(1);
        let mut node = boot(&settings, shards, Disk::new(), now);
        node.hook.0 = defect;
        let mut broker = Self {
            node,
            settings,
            now,
            past: Discards::default(),
        };
        broker.advance(PAUSE);
        broker
    }

    /// Restarts the node with everything that it has written.
    pub(super) fn restart(&mut self, shards: usize) {
        self.past = self.discards();
        let (store, defect) = (self.node.store.take(), self.node.hook.0);
        let disk = store.expect("the node has a store").close();
        self.node = boot(&self.settings, shards, disk, self.now);
        self.node.hook.0 = defect;
    }

    pub(super) fn advance(&mut self, time: Duration) {
        let end = self.now + time;
        self.node.settle(self.now);
        while let Some(due) = self.node.next_timeout().filter(|due| *due <= end) {
            self.now = self.now.max(due);
            self.node.run_timers(self.now);
            self.node.settle(self.now);
        }
        self.now = end;
    }

    pub(super) fn discards(&self) -> Discards {
        let mut sum = self.past.clone();
        for engine in &self.node.engines {
            sum.add(&engine.counters().discards);
        }
        sum
    }

    /// The queue entries of sessions, and the records of streams and queues.
    pub(super) fn stored(&mut self) -> u64 {
        let image = self.node.store_mut().image();
        // A record's key has the stream's number, and then the tag 0.
        let records = image
            .prefixed(Family::Streams, &[])
            .filter(|(key, _)| key.get(8) == Some(&0));
        (image.prefixed(Family::Queue, &[]).count() + records.count()) as u64
    }

    /// Publishes at QoS 1, and returns whether the message was acknowledged.
    pub(super) fn publish(&mut self, topic: &str, payload: &[u8], expiry_s: Option<u32>) -> bool {
        let mut client = self.connect(&Connect::new(Version::V5, "publisher"), |_| {});
        let mut publish = Publish::new(TopicRef::new(topic).expect("the topic is valid"), payload);
        (publish.qos, publish.properties.expiry_interval_s) = (Qos::AtLeastOnce, expiry_s);
        let (mut bytes, mut is_acknowledged) = (Vec::new(), false);
        client
            .publish(&publish, self.now, &mut bytes)
            .expect("the client is connected");
        self.exchange(&mut client, &bytes, |event| {
            is_acknowledged |= matches!(event, Event::Published(_, reason) if !reason.is_error());
        });
        self.close();
        is_acknowledged
    }

    /// Subscribes, acknowledges up to `count` messages, and leaves the others in flight. Returns the numbers of the former.
    pub(super) fn consume(
        &mut self,
        connect: &Connect<'_>,
        filter: &str,
        count: usize,
    ) -> Vec<u64> {
        let (mut received, mut bytes, mut taken) = (Vec::new(), Vec::new(), Vec::new());
        let mut client = self.connect(connect, |it| received.extend(delivery(it)));
        let request = [FilterRequest::new(filter, Qos::AtLeastOnce)];
        client
            .subscribe(
                &request,
                SubscribeProperties::default(),
                self.now,
                &mut bytes,
            )
            .expect("the client is connected");
        while !bytes.is_empty() {
            self.exchange(&mut client, &bytes, |it| received.extend(delivery(it)));
            bytes.clear();
            for ([high, low], number) in received.drain(..).take(count - taken.len()) {
                bytes.extend([0x40, 2, high, low]);
                taken.push(number);
            }
        }
        self.close();
        taken
    }

    fn connect(&mut self, connect: &Connect<'_>, handle: impl FnMut(&Event<'_>)) -> Client {
        let (mut client, mut bytes) = (Client::new(wire_client::Settings::default()), Vec::new());
        client
            .connect(connect, self.now, &mut bytes)
            .expect("the packet is valid");
        let peer = SocketAddr::from(([127, 0, 0, 1], 4000));
        self.node
            .accept(CONNECTION, ShardId(0), peer, self.now)
            .expect("the listener has room");
        self.exchange(&mut client, &bytes, handle);
        client
    }

    /// Sends bytes and handles the answer. The client's automatic acknowledgements are not sent.
    fn exchange(&mut self, client: &mut Client, bytes: &[u8], mut handle: impl FnMut(&Event<'_>)) {
        self.node.send(CONNECTION, bytes, self.now);
        self.advance(Duration::ZERO);
        let answer = core::mem::take(&mut self.node.connection_mut(CONNECTION).sent);
        client
            .handle_input(&answer, self.now, &mut Vec::new(), |event| handle(&event))
            .expect("the broker follows the protocol");
    }

    fn close(&mut self) {
        self.node.close(CONNECTION, self.now);
        self.advance(Duration::ZERO);
        self.node.connections.remove(&CONNECTION);
    }
}

fn boot(settings: &Settings, shards: usize, disk: Disk, now: Instant) -> Node<Injector> {
    let start = Start {
        disk: Some(disk),
        ..Start::new(shards)
    };
    let mut node = Node::boot(start, settings.clone(), now, |_| {});
    for shard in node.shards() {
        node.set_room(shard, 4096, now);
    }
    node
}

/// The packet ID and the number of a delivered message.
fn delivery(event: &Event<'_>) -> Option<([u8; 2], u64)> {
    let Event::Delivered(delivery) = event else {
        return None;
    };
    let (id, payload) = (delivery.publish.packet_id?, delivery.publish.payload);
    Some((
        id.value().to_be_bytes(),
        u64::from_be_bytes(*payload.first_chunk()?),
    ))
}
