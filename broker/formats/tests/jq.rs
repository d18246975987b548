//! The limits of jq programs.

use broker_formats::run_jq_worker;
use shard_rules::Rule;

use crate::fixture::{Shard, registry};

fn shard() -> Shard {
    Shard::new(registry(&[]).unwrap())
}

/// The pools of all tests start this one as their process.
#[test]
fn a_constant_program_is_checked_with_its_rule() {
    if std::env::args().any(|argument| argument == "jq-worker") {
        return run_jq_worker().unwrap();
    }
    let registry = shard().registry;
    let check = |source| Rule::compile("r", source).unwrap().check_jq(&registry);
    assert_eq!(check("SELECT jq('.a', 1), jq(topic, 1) FROM '#'"), Ok(()));
    let error = check("SELECT jq('.', 1),\n jq('$x', 1) FROM '#'").unwrap_err();
    let expected = "line 2, column 2: jq: undefined variable `$x`";
    assert_eq!(error.to_string(), expected);
}

#[test]
fn a_program_that_exceeds_a_limit_fails_alone() {
    let ended = "the process ended: the program recursed too deeply or needed more than 256 MiB";
    let late = "the program exceeded its time limit of 50 ms";
    let large = "the results are larger than 1048576 bytes";
    let deep = "the results are nested more than 64 levels deep";
    let mut shard = shard();
    for (call, problem) in [
        ("jq('last(repeat(1))', 1, 50)", late),
        ("jq('def f: 1 + f; f', 1)", ended),
        (r#"jq('"x" * 400000000 | length', 1)"#, ended),
        (r#"jq('repeat("x" * 10000)', 1)"#, large),
        ("jq('reduce range(64) as $n (.; [.])', 1)", deep),
    ] {
        assert_eq!(shard.value(call, ""), format!("error: jq: {problem}"));
        assert_eq!(shard.value("jq('. + 1', payload)", "1"), "[2]");
    }
    let deepest = "jq('reduce range(63) as $n (.; [.])', 1)";
    assert!(shard.value(deepest, "").starts_with("[[["));
    let result = shard.value("jq('.', payload)", " ".repeat(2 << 20));
    assert_eq!(
        result,
        "error: jq: an argument is larger than 1048576 bytes"
    );
}
