//! What rules share: a compiled rule among threads, and scratch state among rules and messages.

use allocation_counter::measure;
use shard_rules::limits::RETAINED_BYTES_MAX;
use shard_rules::{Budget, Environment, Republish, RepublishSettings, Rule, Template};

use crate::fixture::{message, outputs, publish, rule, scratch};

const HOT: &str = r#"SELECT payload.temp AS t, clientid FROM "s/+" WHERE payload.temp > 40"#;

#[test]
fn compiled_rules_and_actions_can_be_shared_among_threads() {
    fn share<T: Send + Sync + 'static>(value: T) -> T {
        std::thread::scope(|scope| scope.spawn(|| value).join().unwrap())
    }
    let (rule, _, _): (Rule, Option<Template>, Option<Republish>) = share((rule(HOT), None, None));
    assert_eq!(rule.id(), "r1");
}

/// The allocations of a warm shard for a message with `payload`, and how many outputs there were.
fn allocations(payload: &[u8]) -> (u64, usize) {
    let settings = RepublishSettings {
        topic: "hot/${clientid}",
        payload: "",
        ..RepublishSettings::default()
    };
    let (rule, action) = (rule(HOT), Republish::compile(&settings).unwrap());
    let (message, environment, mut scratch) = (message(payload), Environment::default(), scratch());
    let mut passed = 0;
    let mut run = || {
        let event = publish(&message);
        let mut evaluation = scratch.begin(&event, &environment);
        let outputs = evaluation.run(&rule).into_iter().flatten();
        passed = outputs
            .filter(|output| action.render(output).is_ok())
            .count();
    };
    (0..3).for_each(|_| run());
    let count = measure(|| (0..100).for_each(|_| run())).count_total;
    (count, passed)
}

#[test]
fn a_rule_that_does_not_pass_allocates_nothing() {
    let payload = br#"{"id":"a\n","tags":[1,{"x":2}],"temp":21.5}"#;
    assert_eq!(allocations(payload), (0, 0));
}

#[test]
fn a_rule_that_fails_allocates_nothing() {
    assert_eq!(allocations(b"not JSON"), (0, 0));
}

#[test]
fn a_rule_that_passes_and_republishes_allocates_nothing() {
    assert_eq!(allocations(br#"{"temp":41}"#), (0, 1));
}

/// The index of this payload is too large to be retained, so each scan shows as allocations.
fn large_payload() -> String {
    format!(r#"{{"samples":[{}0],"temp":41}}"#, "0,".repeat(100_000))
}

#[test]
fn the_payload_is_scanned_once_for_all_rules_and_not_without_a_path() {
    let payload = large_payload();
    let (message, environment) = (message(payload.as_bytes()), Environment::default());
    let (event, mut scratch) = (publish(&message), scratch());
    let (plain, hot) = (rule("SELECT payload FROM 's/+'"), rule(HOT));
    let mut evaluation = scratch.begin(&event, &environment);
    let mut bytes =
        |rule| measure(|| assert_eq!(evaluation.run(rule).unwrap().len(), 1)).bytes_total;
    assert!(bytes(&plain) < 10_000);
    assert!(bytes(&hot) > 1_000_000);
    assert_eq!(bytes(&hot), 0);
}

#[test]
fn only_the_value_at_the_end_of_a_path_is_decoded() {
    let (payload, mut scratch) = (large_payload(), scratch());
    scratch.set_budget(Budget {
        steps: 50,
        bytes: 1000,
    });
    let message = message(payload.as_bytes());
    let found = outputs(
        &mut scratch,
        &rule(HOT),
        &publish(&message),
        &Environment::default(),
    );
    assert_eq!(found.unwrap(), r#"{"clientid":"c1","t":41}"#);
}

#[test]
fn a_repeated_path_is_charged_like_distinct_ones() {
    let (message, environment) = (
        message(br#"{"a":[1,2,3],"b":[1,2,3]}"#),
        Environment::default(),
    );
    let (event, mut scratch) = (publish(&message), scratch());
    let rules =
        ["a", "b"].map(|key| rule(&format!("SELECT payload.a = payload.{key} AS v FROM '#'")));
    let mut passed = 0;
    for steps in 0..30 {
        for bytes in (0..600).step_by(20) {
            scratch.set_budget(Budget { steps, bytes });
            let mut run = |rule| outputs(&mut scratch, rule, &event, &environment);
            let result = run(&rules[0]);
            assert_eq!(result, run(&rules[1]));
            passed += usize::from(result.is_ok());
        }
    }
    assert!((1..900).contains(&passed));
}

#[test]
fn a_reused_buffer_is_not_mistaken_for_the_previous_payload() {
    let (rule, environment, mut scratch) = (rule(HOT), Environment::default(), scratch());
    let mut buffer = [0; 17];
    let mut run = |payload: &[u8; 17]| {
        buffer = *payload;
        outputs(
            &mut scratch,
            &rule,
            &publish(&message(&buffer)),
            &environment,
        )
    };
    assert_eq!(
        run(br#"{"temp":41,"a":1}"#).unwrap(),
        r#"{"clientid":"c1","t":41}"#
    );
    assert!(run(br#"{"temp":41,"a":1 "#).is_err());
    assert_eq!(
        run(br#"{"a":1,"temp":42}"#).unwrap(),
        r#"{"clientid":"c1","t":42}"#
    );
}

#[test]
fn the_memory_for_a_large_message_is_given_back() {
    let (payload, environment, mut scratch) = (large_payload(), Environment::default(), scratch());
    let rule = rule("SELECT length(payload.samples) AS n FROM '#'");
    let held = measure(|| {
        for payload in [payload.as_bytes(), br#"{"samples":[]}"#] {
            outputs(
                &mut scratch,
                &rule,
                &publish(&message(payload)),
                &environment,
            )
            .unwrap();
        }
    });
    assert!(held.bytes_max > 4 * RETAINED_BYTES_MAX as u64);
    assert!(held.bytes_current < 10_000, "{held:?}");
}
