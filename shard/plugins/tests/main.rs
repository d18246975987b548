//! Guests that behave, and guests that trap, loop and allocate without end.
#![allow(
    clippy::unwrap_used,
    clippy::panic,
    reason = "a test that can't set up fails"
)]

use std::sync::Arc;

use shard_plugins::limits::{
    EXHAUSTION_EXPIRY_MS, EXHAUSTIONS_MAX, PUBLICATIONS_MAX, SUSPENSION_MS, TRACKED_CLIENTS_MAX,
};
use shard_plugins::{Access, LoadError, LogLevel, Login, Plugin, PluginSettings};
use shard_rules::{
    Client, Environment, Event, EventKind, Hook, HookContext, HookInterest, Message, Reply, Rule,
    Scratch, Verdict,
};
use wire_message::Qos;

fn settings() -> PluginSettings {
    PluginSettings {
        name: "guest".to_owned(),
        interest: HookInterest {
            publish: vec!["#".try_into().unwrap()],
            subscribe: true,
            ..HookInterest::default()
        },
        authenticates: true,
        functions: vec!["echo".to_owned()],
        counters: vec!["side".to_owned()],
        config: [("mark".to_owned(), "!".to_owned())].into(),
        fuel: 50_000,
        memory_bytes: 2 << 20,
        ..PluginSettings::default()
    }
}

fn load(text: &str, settings: PluginSettings) -> Result<Plugin, LoadError> {
    Plugin::start(&wat::parse_str(text).unwrap(), settings, 2)
}

fn guest(settings: PluginSettings) -> Plugin {
    load(include_str!("guest.wat"), settings).unwrap()
}

fn publish(plugin: &Plugin, cx: &mut HookContext, payload: &str) -> Verdict {
    publish_as("c", plugin, cx, payload)
}

fn publish_as(id: &str, plugin: &Plugin, cx: &mut HookContext, payload: &str) -> Verdict {
    let client = Client {
        id,
        peer: Some("[::ffff:127.0.0.2]:5".parse().unwrap()),
        ..Client::default()
    };
    let message = Message {
        id: 1,
        topic: "t",
        payload: payload.as_bytes(),
        qos: Qos::AtLeastOnce,
        retain: true,
        dup: false,
        properties: &[],
        expiry_interval_s: None,
        received_at_ms: 0,
    };
    match plugin.publish(cx, &client, &message) {
        Reply::Now(verdict) => verdict,
        Reply::Later(_) => panic!("a plugin decides at once"),
    }
}

/// The topic and the payload of a changed message.
fn changed(plugin: &Plugin, cx: &mut HookContext, payload: &str) -> String {
    let Verdict::Change(message) = publish(plugin, cx, payload) else {
        panic!("{payload} is not changed");
    };
    assert_eq!((message.qos, message.retain), (Qos::AtLeastOnce, true));
    let payload = String::from_utf8_lossy(&message.payload);
    format!("{} {payload}", message.topic.as_str())
}

fn login(plugin: &Plugin, password: &str) -> Access {
    let login = Login {
        client: Client::default(),
        password: Some(password.as_bytes()),
        listener: "tcp:default",
        common_name: None,
    };
    plugin.authenticate(&mut HookContext::default(), &login)
}

#[test]
fn a_publish_hook_passes_changes_or_drops() {
    let (plugin, cx) = (guest(settings()), &mut HookContext::default());
    assert_eq!(changed(&plugin, cx, "Cold"), "t Cold!");
    assert_eq!(publish(&plugin, cx, "x"), Verdict::Pass);
    assert_eq!(changed(&plugin, cx, "Move"), "moved Move");
    assert_eq!(changed(&plugin, cx, "Host"), "t 127.0.0.2");
    assert_eq!(publish(&plugin, cx, "No"), Verdict::Drop);
    assert_eq!((plugin.counts().calls, plugin.take_failure()), (5, None));
}

#[test]
fn a_plugin_logs_counts_and_publishes_within_bounds() {
    let (plugin, cx) = (guest(settings()), &mut HookContext::default());
    for thread in [0, 1, usize::MAX] {
        cx.thread = thread;
        publish(&plugin, cx, "Ping");
    }
    assert_eq!((plugin.counts().own, cx.publications.len()), (vec![6], 3));
    let (message, line) = (&cx.publications[0], &plugin.take_log()[2]);
    assert_eq!(
        (message.topic.as_str(), &*message.payload),
        ("side", &b"Ping"[..])
    );
    assert_eq!((line.level, &*line.text), (LogLevel::Info, "Ping"));
    cx.publications.clear();
    assert_eq!(publish(&plugin, cx, "Endless"), Verdict::Pass);
    assert_eq!(cx.publications.len(), PUBLICATIONS_MAX);
}

#[test]
fn every_failure_follows_the_policy_has_no_effect_and_names_its_cause() {
    let passing = guest(PluginSettings {
        passes_on_failure: true,
        ..settings()
    });
    for (input, cause) in [
        ("Trap", "unreachable"),
        ("Loop", "ran out of fuel (`fuel` is 50000)"),
        (
            "Allocate",
            "ran out of memory (`max_memory` is 2097152 bytes)",
        ),
        ("Recurse", "stack"),
        ("Bad", "it has returned 99"),
        ("Outside", "out of bounds"),
        ("Failing on purpose", "Failing on purpose"),
        ("Unknown", "declares no counter `mark`"),
    ] {
        let (plugin, cx) = (guest(settings()), &mut HookContext::default());
        assert_eq!(publish(&plugin, cx, input), Verdict::Refuse, "{input}");
        let why = plugin.take_failure().unwrap();
        assert!(
            why.starts_with("on_publish: ") && why.contains(cause),
            "{why}"
        );
        assert_eq!(publish(&passing, cx, input), Verdict::Pass, "{input}");
        // Access hooks deny, whatever the policy says.
        assert_eq!(login(&passing, input), Access::Failed);
        let allowed = passing.subscribe(cx, &Client::default(), (input, Qos::AtMostOnce));
        assert_eq!(allowed, None);
        assert_eq!(changed(&passing, cx, "C"), "t C!");
        assert_eq!((plugin.counts().failures, cx.publications.len()), (1, 0));
    }
}

#[test]
fn a_message_is_not_moved_among_the_brokers_own() {
    let (plugin, cx) = (guest(settings()), &mut HookContext::default());
    assert_eq!(publish(&plugin, cx, "Dollar"), Verdict::Refuse);
    assert!(plugin.take_failure().unwrap().contains("begins with `$`"));
}

#[test]
fn each_shard_has_its_own_state_and_a_trap_resets_it() {
    let (plugin, cx) = (guest(settings()), &mut HookContext::default());
    let mut grow = |thread, input| {
        cx.thread = thread;
        publish(&plugin, cx, input);
        changed(&plugin, cx, "Grow")
    };
    let seen = [(0, "x"), (0, "Bad"), (1, "x"), (0, "Trap"), (1, "x")]
        .map(|(thread, input)| grow(thread, input));
    assert_eq!(seen, ["t 1", "t 2", "t 1", "t 1", "t 2"]);
}

#[test]
fn a_client_that_keeps_running_out_of_fuel_is_suspended_alone_and_for_a_while() {
    let (plugin, cx) = (guest(settings()), &mut HookContext::default());
    for _ in 0..EXHAUSTIONS_MAX {
        publish(&plugin, cx, "Loop");
    }
    assert!(plugin.take_failure().is_some());
    cx.now_ms = SUSPENSION_MS - 1;
    assert_eq!(publish_as("other", &plugin, cx, "x"), Verdict::Pass);
    assert_eq!(publish(&plugin, cx, "x"), Verdict::Refuse);
    assert!(plugin.take_failure().unwrap().contains("suspended"));
    cx.now_ms = SUSPENSION_MS;
    assert_eq!(publish(&plugin, cx, "x"), Verdict::Pass);
    assert_eq!(publish(&plugin, cx, "Loop"), Verdict::Refuse);
    assert_eq!(publish(&plugin, cx, "x"), Verdict::Pass);
}

#[test]
fn logins_that_run_out_of_fuel_do_not_lock_out_the_client_whose_names_they_claim() {
    let plugin = guest(settings());
    for _ in 0..EXHAUSTIONS_MAX {
        assert_eq!(login(&plugin, "Loop"), Access::Failed);
    }
    assert!(plugin.take_failure().unwrap().contains("ran out of fuel"));
    assert_eq!(login(&plugin, "Yes"), Access::Allow);
    assert_eq!(login(&plugin, "Loop"), Access::Failed);
    assert!(plugin.take_failure().unwrap().contains("suspended"));
}

#[test]
fn the_counts_of_clients_are_bounded_and_expire() {
    let fuel = 1000;
    let (plugin, cx) = (
        guest(PluginSettings { fuel, ..settings() }),
        &mut HookContext::default(),
    );
    for number in 0..TRACKED_CLIENTS_MAX {
        publish_as(&number.to_string(), &plugin, cx, "Loop");
    }
    for (now_ms, expected) in [(0, Verdict::Pass), (EXHAUSTION_EXPIRY_MS, Verdict::Refuse)] {
        cx.now_ms = now_ms;
        for _ in 0..EXHAUSTIONS_MAX {
            publish(&plugin, cx, "Loop");
        }
        assert_eq!(publish(&plugin, cx, "x"), expected);
    }
}

#[test]
fn authentication_has_four_results() {
    let plugin = guest(settings());
    let expected = [
        Access::Continue,
        Access::Allow,
        Access::Deny,
        Access::Superuser,
    ];
    assert_eq!(["x", "Y", "N", "S"].map(|it| login(&plugin, it)), expected);
}

#[test]
fn an_sql_function_returns_a_string_a_value_or_an_error() {
    let hooks = [Arc::new(guest(settings())) as Arc<dyn Hook>];
    let environment = Environment {
        hooks: &hooks,
        ..Environment::default()
    };
    let event = Event::Simulated {
        kind: EventKind::Publish,
        columns: b"{}",
    };
    for (arguments, expected) in [
        ("'echo', 'x', 'text'", r#"{"v":"text"}"#),
        ("'echo', 'x', [1, 2]", r#"{"v":"[1,2]"}"#),
        ("'echo', 'Y', [1, 2]", r#"{"v":[1,2]}"#),
        ("'echo', 'N', 'too short'", "plugin_call: echo: too short"),
        (
            "'echo', 'Y', '{'",
            "plugin_call: echo: sql_echo: its result: ",
        ),
        ("'echo', 'Loop', ''", "ran out of fuel"),
        ("'echo', 1, 2, 3, 4, 5, 6, 7, 8, 9", "more than 8 arguments"),
        ("'other'", "no running plugin has the function `other`"),
    ] {
        let sql = format!("SELECT plugin_call({arguments}) AS v FROM \"t\"");
        let (rule, mut scratch) = (Rule::compile("r", &sql).unwrap(), Scratch::new([1; 32]));
        let found = match scratch.begin(&event, &environment).run(&rule) {
            Ok(mut outputs) => {
                String::from_utf8_lossy(outputs.next().unwrap().to_json().unwrap()).into_owned()
            }
            Err(error) => error.to_string(),
        };
        assert!(found.contains(expected), "{arguments}: {found}");
    }
}

#[test]
fn a_module_that_does_not_fit_is_refused_with_the_reason() {
    let memory = r#"(memory (export "memory") 1)"#;
    let hook = r#"(func (export "on_authenticate") (result i32) i32.const 0)"#;
    for (body, reason) in [
        (
            format!(r#"(import "wasi" "fd_write" (func)) {memory} {hook}"#),
            "imports `wasi.fd_write`",
        ),
        (
            format!(r#"(import "skein" "read" (func)) {memory} {hook}"#),
            "does not start",
        ),
        (memory.to_owned(), "does not export `on_authenticate`"),
        (hook.to_owned(), "does not export `memory`"),
        (
            format!(r#"{memory} (func (export "on_authenticate"))"#),
            "must take nothing and return an i32",
        ),
        (
            format!(r#"(memory (export "memory") 100) {hook}"#),
            "does not start",
        ),
        (
            format!("{memory} {hook} (table 1000000 funcref)"),
            "does not start",
        ),
        (
            format!("{memory} {hook} (func $s (loop br 0)) (start $s)"),
            "ran out of fuel",
        ),
        (
            format!(r#"{memory} {hook} (func (export "on_start") (result i32) i32.const 7)"#),
            "has returned 7",
        ),
        (
            format!("{memory} {hook} (func i32.add)"),
            "the module is invalid",
        ),
    ] {
        let settings = PluginSettings {
            interest: HookInterest::default(),
            functions: Vec::new(),
            fuel: 1000,
            ..settings()
        };
        let error = load(&format!("(module {body})"), settings).unwrap_err();
        assert!(error.to_string().contains(reason), "{body}: {error}");
    }
}
