//! The limits of statements and JSON, and the budget of a run.

use shard_rules::limits::{
    FIELDS_MAX, JSON_BYTES_MAX, JSON_DEPTH_MAX, NESTING_MAX, PATH_STEPS_MAX, PATTERNS_MAX,
    SOURCE_BYTES_MAX, VALUE_DEPTH_MAX, WARNINGS_MAX,
};
use shard_rules::{Budget, Environment, EvalError, JsonError, Rule, Template};

use crate::fixture::{message, on_payload, publish, rule, scratch};

fn select(fields: &str) -> String {
    format!("SELECT {fields} FROM '#'")
}

/// Checks that the fields that `fields` makes of `limit` work, and that one more is refused.
fn check_limit(limit: usize, cause: &str, fields: impl Fn(usize) -> String) {
    on_payload(&select(&fields(limit)), "{}").unwrap();
    let error = Rule::compile("r1", &select(&fields(limit + 1))).unwrap_err();
    assert!(error.message.contains(cause), "{error}");
}

#[test]
fn every_kind_of_nesting_is_limited() {
    let kinds = [
        ("(", ")"),
        ("[", "]"),
        ("abs(", ")"),
        ("- ", ""),
        ("NOT ", ""),
        ("1 IN (", ")"),
        ("CASE WHEN true THEN ", " END"),
        ("false OR true AND 1 = 1 + 1 * int(", ")"),
    ];
    for (open, close) in kinds {
        let nested = |depth| format!("{}1{}", open.repeat(depth), close.repeat(depth));
        check_limit(NESTING_MAX, "nested more than 32 levels", nested);
    }
}

#[test]
fn a_long_chain_of_operators_is_not_nesting() {
    let source = format!(
        "SELECT 0{} AS n FROM '#' WHERE {}true",
        "+1".repeat(9000),
        "a OR ".repeat(9000)
    );
    assert_eq!(on_payload(&source, "").unwrap(), r#"{"n":9000}"#);
    assert_eq!(rule(&source).warnings().len(), WARNINGS_MAX);
}

#[test]
fn the_sizes_of_a_statement_are_limited() {
    let padding = SOURCE_BYTES_MAX - select("1").len();
    check_limit(padding, "longer than 65536 bytes", |n| {
        format!("1{}", " ".repeat(n))
    });
    check_limit(PATH_STEPS_MAX, "more than 32 steps", |n| {
        format!("payload{}", ".a".repeat(n))
    });
    check_limit(FIELDS_MAX, "more than 4096 fields", |n| {
        vec!["qos"; n].join(",")
    });
    let patterns = |n| vec!["regex_match('', 'a')"; n].join(",");
    check_limit(PATTERNS_MAX, "more than 64 regular expressions", patterns);
}

#[test]
fn the_sizes_of_a_template_are_limited() {
    let path = |steps| Template::compile(&format!("${{{}}}", ".a".repeat(steps)));
    assert!(path(PATH_STEPS_MAX).is_ok() && path(PATH_STEPS_MAX + 1).is_err());
    let text = |bytes| Template::compile(&"a".repeat(bytes));
    assert!(text(SOURCE_BYTES_MAX).is_ok() && text(SOURCE_BYTES_MAX + 1).is_err());
}

#[test]
fn json_that_is_too_deep_or_too_large_fails_only_rules_that_read_it() {
    let deep = |depth| format!("{}{}", "[".repeat(depth), "]".repeat(depth));
    let large = |bytes| format!("[{}]", " ".repeat(bytes - 2));
    let reading = select("payload[1] AS a");
    assert!(on_payload(&reading, deep(JSON_DEPTH_MAX)).is_ok());
    assert!(on_payload(&reading, large(JSON_BYTES_MAX)).is_ok());
    let beyond = [
        (deep(JSON_DEPTH_MAX + 1), JsonError::TooDeep),
        (deep(100_000), JsonError::TooDeep),
        (large(JSON_BYTES_MAX + 1), JsonError::TooLarge),
    ];
    for (payload, error) in beyond {
        assert_eq!(on_payload(&reading, &payload), Err(error.into()));
        assert!(on_payload(&select("payload"), &payload).is_ok());
    }
}

#[test]
fn a_value_that_grows_too_deep_fails() {
    let wrapped = |depth| format!("1 AS a{}", ", [a] AS a".repeat(depth));
    assert!(on_payload(&select(&wrapped(VALUE_DEPTH_MAX - 1)), "").is_ok());
    for ending in ["", ", a = a AS a"] {
        let source = select(&(wrapped(3000) + ending));
        assert_eq!(on_payload(&source, ""), Err(EvalError::Depth));
    }
}

#[test]
fn runaway_rules_end_at_the_default_budget() {
    let doubled = |step: &str| format!("'x' AS a{}", format!(", {step} AS a").repeat(60));
    let runaways = [
        (select("[1..9223372036854775807]"), EvalError::Memory),
        (select(&doubled("a + a")), EvalError::Memory),
        (select(&doubled("[a, a]")), EvalError::Steps),
        (
            select(&(doubled("[a, a]") + ", a = a AS a")),
            EvalError::Steps,
        ),
        (
            select("pad('', 99999999999999, 'both', '')"),
            EvalError::Steps,
        ),
        (
            select("replace(pad('', 9000), ' ', pad('', 9000))"),
            EvalError::Memory,
        ),
        (
            select("regex_replace(pad('', 50000), ' ', '')"),
            EvalError::Steps,
        ),
        (
            "FOREACH [1..9000] AS all, all INCASE contains(0, all) FROM t".to_owned(),
            EvalError::Steps,
        ),
    ];
    for (source, error) in runaways {
        assert_eq!(on_payload(&source, ""), Err(error), "{source}");
    }
}

#[test]
fn a_small_payload_that_inflates_beyond_the_budget_fails() {
    use std::io::Write;
    let mut encoder = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::default());
    encoder.write_all(&vec![0; 1 << 20]).unwrap();
    let member = encoder.finish().unwrap();
    let source = select("bytesize(gunzip(payload)) AS n");
    assert_eq!(on_payload(&source, &member).unwrap(), r#"{"n":1048576}"#);
    assert_eq!(
        on_payload(&source, member.repeat(100)),
        Err(EvalError::Steps)
    );
}

#[test]
fn each_run_has_its_own_budget_which_includes_rendering() {
    let payload = [b'x'; 1600];
    let (message, environment, mut scratch) =
        (message(&payload), Environment::default(), scratch());
    let event = publish(&message);
    scratch.set_budget(Budget {
        steps: 250,
        bytes: 10_000,
    });
    let (greedy, modest) = (rule(&select("[1..1000]")), rule(&select("payload")));
    let template = Template::compile("${payload}").unwrap();
    let mut evaluation = scratch.begin(&event, &environment);
    for _ in 0..2 {
        assert_eq!(evaluation.run(&greedy).unwrap_err(), EvalError::Memory);
        let output = evaluation.run(&modest).unwrap().next().unwrap();
        let rendered = [(); 3].map(|()| template.render(&output).map(<[u8]>::len));
        assert_eq!(rendered, [Ok(1600), Ok(1600), Err(EvalError::Steps)]);
    }
}
