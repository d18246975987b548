//! Tests of declarations, queries and readers, without an engine.

use core::time::Duration;

use store_model::{MessageKey, StreamPosition};
use wire_message::TopicFilter;

use super::limits::QUERY_TIMEOUT;
use super::*;
use crate::clients::tests::{NOW, Tables, message};
use crate::interface::{Outputs, StreamQuery};
use crate::settings::StreamDefinition;

struct Shard {
    tables: Tables,
    streams: Streams,
    rng: Rng,
    now: Instant,
    name: Arc<str>,
}

impl Shard {
    /// A shard that knows one stream, whose home is the shard `home`.
    fn new(home: u8) -> Self {
        let mut tables = Tables::new(Settings::default());
        let mut names = (0..100).map(|number| Arc::<str>::from(format!("s{number}")));
        let name = names
            .find(|it| {
                stream_home(it, None, &tables.clients.settings, &tables.info).0 == ShardId(home)
            })
            .unwrap();
        let definition = StreamDefinition {
            name: Arc::clone(&name),
            filter: TopicFilter::try_from("t/#").unwrap(),
            age_max: Duration::from_hours(1),
            bytes_max: u64::MAX,
            messages_max: u64::MAX,
            key: MessageKey::Topic,
            is_last_value: false,
            queue: None,
        };
        tables.clients.catalog = Catalog::new(&[definition], tables.info.seed);
        Self {
            tables,
            streams: Streams::default(),
            rng: Rng::new(1),
            now: NOW,
            name,
        }
    }

    fn call(&mut self, call: impl FnOnce(&mut StreamHandler<'_>)) -> Vec<StreamAction> {
        let clients = &mut self.tables.clients;
        let mut handler = StreamHandler {
            streams: &mut self.streams,
            catalog: &clients.catalog,
            sessions: &mut clients.sessions,
            connections: &clients.connections,
            filtered: &clients.filtered,
            router: &mut self.tables.router,
            store: &mut clients.store,
            timers: &mut clients.timers,
            counters: &mut clients.counters,
            rng: &mut self.rng,
            settings: &clients.settings,
            info: &self.tables.info,
            partitions: None,
            serves: &|_| true,
            now: self.now,
            actions: Vec::new(),
        };
        call(&mut handler);
        let actions = handler.actions;
        self.streams.check_invariants(&clients.sessions);
        actions
    }

    fn ask_for_stats(&mut self) -> Vec<StreamAction> {
        let name = Arc::clone(&self.name);
        self.call(|it| {
            assert!(
                it.query(ControlRequestId(7), name, StreamQuery::Stats)
                    .is_none()
            );
        })
    }
}

#[test]
fn a_new_stream_answers_only_once_its_filter_is_confirmed() {
    let mut shard = Shard::new(0);
    let actions = shard.call(|it: &mut StreamHandler<'_>| it.declare());
    assert!(matches!(&actions[0], StreamAction::AnnounceFilter(it) if it.filter.as_str() == "t/#"));
    shard.streams.expect_confirmations(1);
    let (index, store) = (
        shard.streams.find(&shard.name).unwrap(),
        &mut shard.tables.clients.store,
    );
    for is_new in [true, false] {
        shard.streams.append(
            index,
            &(*message("t/1", "one")).as_ref(),
            |_, _| is_new,
            store,
            NOW,
        );
    }
    shard.ask_for_stats();
    let journal = shard.tables.clients.store.journal_mut();
    journal.end_turn(NOW, &mut Outputs::default());
    journal.durable(journal.written());
    assert!(shard.call(|it| it.run_leader(index, true)).is_empty());
    let actions = shard.call(|it| {
        it.confirm_filter();
        it.run_leader(index, true);
    });
    assert!(
        matches!(&actions[..], [StreamAction::Reply(ControlRequestId(7), StreamReply::Stats(it))] if it.messages == 1),
        "{actions:?}"
    );
}

#[test]
fn a_query_for_another_shard_is_repeated_until_it_times_out() {
    let mut shard = Shard::new(1);
    let is_sent = |actions: &[StreamAction]| {
        matches!(
            actions.first(),
            Some(StreamAction::SendToShard(ShardId(1), _))
        )
    };
    assert!(is_sent(&shard.ask_for_stats()));
    assert!(is_sent(&shard.call(|it: &mut StreamHandler<'_>| it.tick())));
    shard.now = NOW + QUERY_TIMEOUT;
    assert!(matches!(
        shard.call(|it: &mut StreamHandler<'_>| it.tick())[..],
        [StreamAction::Reply(_, StreamReply::Unavailable)]
    ));
}

#[test]
fn a_subscriber_whose_stream_does_not_answer_is_disconnected_at_the_deadline() {
    let mut shard = Shard::new(1);
    let key = shard.tables.session("reader", true);
    let text = shard
        .tables
        .clients
        .catalog
        .canonical(&format!("$stream/{}", shard.name), "")
        .unwrap();
    let id = shard.tables.subscribe(key, &text);
    let (catalog, router) = (&shard.tables.clients.catalog, &mut shard.tables.router);
    assert!(
        shard
            .streams
            .add_reader((key, id), StreamPosition::default(), catalog, router)
    );
    shard.call(|it| assert!(it.start_reader(key, id, Some(SubscribeKey::from_bits(1 << 32)))));
    let reader = shard.streams.due_readers(0)[0];
    let run = |it: &mut StreamHandler<'_>| {
        let taken = it.streams.take_reader(reader).unwrap();
        it.return_reader(reader, taken, 1);
    };
    assert!(matches!(
        shard.call(run)[..],
        [StreamAction::SendToShard(..)]
    ));
    shard.now = NOW + shard.tables.clients.settings.store_wait_max;
    assert!(matches!(
        shard.call(run)[..],
        [.., StreamAction::Disconnect(_), StreamAction::Subscribed(_)]
    ));
}
