//! Runs the cases of `cases.txt`, whose head describes the format.

use shard_rules::format_function_names;

use crate::fixture::{Shard, examples};

fn cases() -> impl Iterator<Item = (&'static str, &'static str)> {
    let lines = include_str!("cases.txt").lines();
    let lines = lines.filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| line.split_once(" ==> ").expect(line))
}

#[test]
fn each_expression_gives_its_result() {
    let mut shard = Shard::new(examples());
    let mut failures = Vec::new();
    let mut check = |expression: &str, payload: &str, expected: &str| {
        let result = shard.value(expression, payload);
        if result != expected {
            failures.push(format!("{expression} on {payload}: {result}"));
        }
    };
    for (source, expected) in cases() {
        let Some((schema, hex)) = source.split_once(" <=> ") else {
            check(source, "{}", expected);
            continue;
        };
        let decode = schema.replace('$', "hexstr2bin(payload)");
        check(&format!("schema_decode({decode})"), hex, expected);
        let encode = schema.replace('$', "json_decode(payload)");
        let encode = format!("bin2hexstr(schema_encode({encode}))");
        check(&encode, expected, &format!("\"{hex}\""));
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn each_function_has_a_case_that_succeeds() {
    for name in format_function_names() {
        let call = format!("{name}(");
        let mut successes = cases().filter(|(_, result)| !result.starts_with("error"));
        assert!(
            successes.any(|(source, _)| source.contains(&call)),
            "{name}"
        );
    }
}
