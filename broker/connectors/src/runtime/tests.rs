//! The runtime, with a scripted target and buffers in memory.

use core::sync::atomic::{AtomicBool, Ordering::Relaxed};
use core::time::Duration;

use async_trait::async_trait;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use shard_rules::{Output, Republish};
use tokio::sync::watch;
use utoipa::ToSchema;

use super::*;
use crate::contract::{Action, Batching, Connector, Failure, Settings};
use crate::harness::with_output;
use crate::limits::WINDOW_ENTRIES;
use crate::plan::ActionPlan;
use crate::setting::Templated;
use crate::{Buffer, Depth, Entry, Error, Outcome, Rejection, SourceMessage};

type Script = Box<dyn FnMut(&[String]) -> Result<(), Failure> + Send>;

#[derive(Deserialize, Serialize, ToSchema)]
struct Nothing {}

impl Settings for Nothing {
    const EXAMPLE: &'static str = "{}";
}

struct Reachable;

#[async_trait]
impl Connector for Reachable {
    type Settings = Nothing;
    /// Whether it is closed.
    type Connection = AtomicBool;

    fn new(_: Nothing) -> Result<Self, Error> {
        Ok(Self)
    }

    async fn connect(&self, _: &Identity) -> Result<AtomicBool, String> {
        Ok(AtomicBool::new(false))
    }

    async fn check(&self, is_closed: &AtomicBool) -> Result<(), String> {
        (!is_closed.load(Relaxed))
            .then_some(())
            .ok_or("closed".to_owned())
    }
}

/// An action whose items are the field `v`, and whose target is a script.
struct Scripted(Mutex<Script>);

#[async_trait]
impl Action for Scripted {
    type Connector = Reachable;
    type Parameters = Nothing;
    type Item = String;

    fn new(_: Nothing, _: &Reachable) -> Result<Self, Error> {
        Err(Error::new("", "tests build it from a script"))
    }

    fn batching(&self) -> Batching {
        Batching::new(1, 1)
    }

    fn render(&self, output: &Output<'_>, _: &Entry) -> Result<String, String> {
        let text = Templated::literal("${v}").text(output)?;
        (text != "unfit").then_some(text).ok_or("unfit".to_owned())
    }

    async fn send(&self, is_closed: &AtomicBool, items: &[String]) -> Result<(), Failure> {
        tokio::task::yield_now().await;
        is_closed.fetch_or(items.iter().any(|it| it == "closes"), Relaxed);
        Connector::check(&Reachable, is_closed)
            .await
            .map_err(Failure::Retry)?;
        if items[0] == "hangs" {
            core::future::pending::<()>().await;
        }
        lock(&self.0)(items)
    }
}

/// The queue with the number of entries ever appended, and the last position read.
#[derive(Default)]
struct Memory(watch::Sender<(BTreeMap<u64, Entry>, u64)>, Mutex<u64>);

#[async_trait]
impl Buffer for Memory {
    async fn read(&self, from: u64, count: usize, _: usize) -> Result<Vec<Entry>, String> {
        let mut changes = self.0.subscribe();
        let has_more = |it: &(BTreeMap<u64, Entry>, u64)| it.0.range(from..).next().is_some();
        let state = changes.wait_for(has_more).await.unwrap();
        let entries = state.0.range(from..).map(|it| it.1).take(count);
        let entries: Vec<_> = entries.cloned().collect();
        *lock(&self.1) = entries.last().unwrap().position;
        Ok(entries)
    }

    async fn fetch(&self, positions: &[u64]) -> Result<Vec<Entry>, String> {
        let state = self.0.borrow();
        Ok(positions.iter().map(|it| state.0[it].clone()).collect())
    }

    fn finish(&self, positions: &[u64]) {
        self.0.send_modify(|state| {
            for position in positions {
                state.0.remove(position).unwrap();
            }
        });
    }

    fn depth(&self) -> Depth {
        let state = self.0.borrow();
        Depth {
            entries: state.0.len() as u64,
            appended: state.1,
            ..Depth::default()
        }
    }
}

#[derive(Default)]
struct Broker {
    buffer: Arc<Memory>,
    /// What was passed to fallback actions, and alarms.
    calls: Mutex<Vec<String>>,
    outcomes: Mutex<Vec<Outcome>>,
}

#[async_trait]
impl Host for Broker {
    fn buffer(&self, _: &str) -> Arc<dyn Buffer> {
        self.buffer.clone()
    }

    async fn ingest(&self, _: &str, _: Vec<SourceMessage>) -> Result<(), String> {
        Err("there is no source".to_owned())
    }

    async fn republish(&self, _: &Republish, entry: &Entry) -> Result<(), String> {
        lock(&self.calls).push(format!("republish {}", entry.position));
        Ok(())
    }

    async fn append(&self, _: &str, _: &Entry) -> Result<(), String> {
        Err("there is no other action".to_owned())
    }

    async fn dead_letter(&self, _: &str, _: &[Rejection]) -> Result<(), String> {
        lock(&self.calls).push("dead letter".to_owned());
        Ok(())
    }

    fn dead_letter_depth(&self, _: &str) -> Depth {
        Depth::default()
    }

    fn finished(&self, _: &str, outcome: Outcome) {
        lock(&self.outcomes).push(outcome);
    }

    fn alarm(&self, name: &str, message: Option<String>) {
        lock(&self.calls).push(format!("{name} {}", message.is_some()));
    }
}

struct Bench {
    broker: Arc<Broker>,
    bridges: Bridges,
    /// What the target confirmed as a whole batch.
    confirmed: Arc<Mutex<Vec<Vec<String>>>>,
}

impl Bench {
    /// A buffer with these keys and values, at the positions 1, 2 and so on.
    fn new(entries: impl IntoIterator<Item = (u64, String)>) -> Self {
        let broker = Arc::new(Broker::default());
        let mut encoded = BTreeMap::new();
        for (key, value) in entries {
            let output = encoded.entry(value).or_insert_with_key(|value| {
                with_output(&json!({"v": value}), |it| it.encode().unwrap().to_vec())
            });
            broker.buffer.0.send_modify(|(queue, appended)| {
                *appended += 1;
                queue.insert(
                    *appended,
                    Entry {
                        position: *appended,
                        sequence: *appended,
                        key,
                        created_ms: now_ms(),
                        rule: "r".into(),
                        output: output.clone().into(),
                    },
                );
            });
        }
        Self {
            bridges: Bridges::new(broker.clone(), "node"),
            broker,
            confirmed: Arc::default(),
        }
    }

    fn of(values: &[&str]) -> Self {
        Self::new(values.iter().map(|&value| (0, value.to_owned())))
    }

    /// Runs an MQTT action with `options`, whose connector and target are replaced.
    fn apply(
        &self,
        mut options: Value,
        mut script: impl FnMut(&[String]) -> Result<(), Failure> + Send + 'static,
    ) {
        options["health_check_interval"] = "10ms".into();
        let action = json!({
            "connector": "c", "parameters": {"topic": "t"}, "resource_opts": options,
            "fallback_actions": [{"kind": "republish", "args": {"topic": "failed"}}],
        });
        // This interval also bounds the pause before a reconnect.
        let settings =
            json!({"server": "unused", "resource_opts": {"health_check_interval": "200ms"}});
        let connectors = [("mqtt:c".to_owned(), settings)].into();
        let actions = [("mqtt:a".to_owned(), action)].into();
        let mut plan = Plan::compile(&connectors, &actions, &BTreeMap::new()).unwrap();
        let action = Arc::into_inner(plan.actions.remove("mqtt:a").unwrap()).unwrap();
        let mut connector = plan
            .probe(Role::Connector, "mqtt:c", &connectors["mqtt:c"])
            .unwrap()
            .connector;
        Arc::get_mut(&mut connector).unwrap().connector = Arc::new(Reachable);
        let confirmed = Arc::clone(&self.confirmed);
        let script: Script = Box::new(move |items| {
            script(items).inspect(|()| lock(&confirmed).push(items.to_vec()))
        });
        let action = ActionPlan {
            action: Arc::new(Scripted(Mutex::new(script))),
            ..action
        };
        plan.connectors.insert("mqtt:c".to_owned(), connector);
        plan.actions.insert("mqtt:a".to_owned(), Arc::new(action));
        self.bridges.apply(plan);
    }

    fn until(&self, holds: impl Fn(&Report) -> bool) -> Report {
        let report = || self.bridges.report(Role::Action, "mqtt:a").unwrap();
        let pause = |_: &Report| thread::park_timeout(Duration::from_millis(2));
        let found = core::iter::repeat_with(report)
            .take(30_000)
            .inspect(pause)
            .find(holds);
        found.unwrap_or_else(|| panic!("{:?}", report()))
    }

    fn drained(&self) -> Metrics {
        let is_empty = |it: &Report| it.metrics.queuing + it.metrics.inflight == 0;
        let metrics = self.until(is_empty).metrics;
        assert_eq!(self.broker.buffer.depth().entries, 0);
        assert_eq!(
            metrics.matched,
            metrics.success + metrics.failed + metrics.dropped
        );
        metrics
    }

    fn confirmed(&self) -> Vec<String> {
        lock(&self.confirmed).concat()
    }
}

fn retry() -> Result<(), Failure> {
    Err(Failure::Retry("overloaded".to_owned()))
}

#[test]
fn retries_keep_each_key_in_order_and_count_a_message_once() {
    let bench = Bench::new((0..300).map(|n| (n % 7, n.to_string())));
    let mut requests = 0;
    bench.apply(json!({"batch_size": 5, "inflight_window": 3}), move |_| {
        requests += 1;
        if requests % 3 == 0 { retry() } else { Ok(()) }
    });
    let metrics = bench.drained();
    assert_eq!((metrics.success, metrics.failed), (300, 0));
    assert!(metrics.retried > 0 && metrics.retried == metrics.retried_success);
    let arrived: Vec<u64> = bench
        .confirmed()
        .iter()
        .map(|it| it.parse().unwrap())
        .collect();
    assert_eq!(arrived.len(), 300);
    assert!((0..7).all(|key| arrived.iter().filter(|&n| n % 7 == key).is_sorted()));
    assert_eq!(*lock(&bench.broker.outcomes), [Outcome::Success; 300]);
}

#[test]
fn a_rejected_or_unfit_entry_takes_no_other_along() {
    let bench = Bench::of(&["a", "bad", "b", "unfit", "c", "d"]);
    bench.apply(json!({"batch_size": 6, "batch_time": "1h"}), |items| {
        let is_good = items.iter().all(|item| item != "bad");
        is_good
            .then_some(())
            .ok_or(Failure::Rejected("no".to_owned()))
    });
    let metrics = bench.drained();
    assert_eq!(
        (metrics.success, metrics.failed, metrics.retried),
        (4, 2, 0)
    );
    assert_eq!(bench.confirmed(), ["a", "b", "c", "d"]);
    assert_eq!(*lock(&bench.broker.calls), ["republish 4", "republish 2"]);
}

#[test]
fn of_a_result_per_item_only_the_retries_are_sent_again() {
    let bench = Bench::of(&["a", "b", "c", "d"]);
    let rejected = Err(Failure::Rejected("no".to_owned()));
    let mut first = Some(Failure::Each(vec![rejected, Ok(()), retry(), retry()]));
    let options = json!({"batch_size": 4, "batch_time": "1h"});
    bench.apply(options, move |_| first.take().map_or(Ok(()), Err));
    let metrics = bench.drained();
    assert_eq!(
        (metrics.success, metrics.failed, metrics.retried),
        (3, 1, 2)
    );
    assert_eq!(*lock(&bench.confirmed), [["c", "d"]]);
}

#[test]
fn a_batch_ends_at_its_bytes_or_its_time() {
    let long = "x".repeat(400);
    let bench = Bench::of(&[long.as_str(); 5]);
    bench.apply(json!({"batch_bytes": 1000, "batch_time": "500ms"}), |_| {
        Ok(())
    });
    bench.drained();
    let sizes: Vec<_> = lock(&bench.confirmed).iter().map(Vec::len).collect();
    assert_eq!(sizes, [2, 2, 1]);
}

#[test]
fn expired_entries_go_to_the_fallback_action() {
    let bench = Bench::of(&["a", "b"]);
    bench.apply(json!({"request_ttl": "50ms"}), |_| retry());
    let metrics = bench.drained();
    assert_eq!((metrics.dropped_expired, metrics.fallback_success), (2, 2));
    assert_eq!(*lock(&bench.broker.outcomes), [Outcome::Failed; 2]);
}

#[test]
fn a_message_that_closes_the_connection_is_found_and_the_others_keep_their_order() {
    let value = |n: u64| {
        if n == 2 {
            "closes".to_owned()
        } else {
            n.to_string()
        }
    };
    let bench = Bench::new((0..20).map(|n| (0, value(n))));
    let options = |reject_after: &str| json!({"batch_size": 8, "reject_after": reject_after});
    // All messages fail until the first loss is noticed, which must take less than `reject_after`.
    bench.apply(options("1h"), |_| Ok(()));
    bench.until(|it| it.metrics.success == 2);
    bench.apply(options("100ms"), |_| Ok(()));
    assert_eq!(bench.drained().failed, 1);
    assert_eq!(
        bench.confirmed(),
        (0..20).filter(|n| *n != 2).map(value).collect::<Vec<_>>()
    );
}

#[test]
fn a_request_without_a_response_bounds_the_window() {
    let bench = Bench::of(&vec!["hangs"; WINDOW_ENTRIES + 100]);
    bench.apply(json!({}), |_| Ok(()));
    // The first rate is computed after a second.
    let read = || *lock(&bench.broker.buffer.1);
    bench.until(|it| it.metrics.rate_max > 0.0 && read() >= WINDOW_ENTRIES as u64);
    assert_eq!(read(), WINDOW_ENTRIES as u64);
}

#[test]
fn a_stuck_client_holds_up_no_other_and_a_change_repeats_nothing_finished() {
    // Each has more than a window, and they share a lane.
    let (each, total) = (WINDOW_ENTRIES + 100, 2 * (WINDOW_ENTRIES + 100));
    let client = |key, value: &str| vec![(key, value.to_owned()); each];
    let bench = Bench::new([client(0, "stuck"), client(2, "other")].concat());
    let options = json!({"inflight_window": 2, "reject_after": "infinity"});
    bench.apply(
        options,
        |items| {
            if items[0] == "stuck" { retry() } else { Ok(()) }
        },
    );
    let alarmed = || lock(&bench.broker.calls).contains(&"action:mqtt:a true".to_owned());
    bench.until(|it| it.metrics.success == each as u64);
    // It counts as connected for a moment after its last success.
    let report = bench.until(|it| it.status == Status::Disconnected && alarmed());
    assert_eq!(report.reason, "overloaded");
    assert_eq!(
        report.metrics.queuing + report.metrics.inflight,
        each as u64
    );
    assert_eq!(bench.broker.buffer.depth().entries, each as u64);
    bench.apply(json!({"inflight_window": 1}), |_| Ok(()));
    assert_eq!(bench.drained().success, total as u64);
    assert_eq!(bench.confirmed().len(), total);
    bench.bridges.apply(Plan::default());
    assert_eq!(
        lock(&bench.broker.calls).last().unwrap(),
        "action:mqtt:a false"
    );
}
