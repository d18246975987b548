//! Laws over generated statements, documents and arguments.

use proptest::collection::{btree_map, vec};
use proptest::prelude::*;
use proptest::sample::{Index, select};
use serde_json::Value;
use shard_rules::limits::JSON_DEPTH_MAX;
use shard_rules::{Budget, Environment, EvalError, JsonError, Rule, Statement, function_names};

use crate::corpus::{evaluate, parse};
use crate::fixture::{message, on_payload, outputs, publish, scratch};

const OPERATORS: &[&str] = &[
    "+", "-", "*", "/", "div", "mod", "=", "!=", "<>", "<", "<=", ">", ">=", "=~", "AND", "OR",
];

/// Values at the edges of what functions take.
const EDGES: &[&str] = &[
    "a",
    "json_decode('null')",
    "true",
    "0",
    "1",
    "-1",
    "9",
    "127",
    "128",
    "253402300800",
    "170141183460469231731687303715884105727",
    "(-170141183460469231731687303715884105727 - 1)",
    "0.5",
    "-1e308",
    "5e-324",
    "''",
    "'é'",
    "'1'",
    "'a.b'",
    "'\\x'",
    "'~'",
    "'%Y%m%d%z'",
    "'99991231-25'",
    "'second'",
    "'trailing'",
    "'float'",
    "'+25:59'",
    "hexstr2bin('ff00')",
    "payload",
    "[]",
    "[[1], 'a', a]",
    "flags",
];

fn name() -> impl Strategy<Value = String> {
    prop_oneof![
        select(
            &[
                "a", "item", "payload", "qos", "div", "é", "\"end\"", "\"1\""
            ][..]
        )
        .prop_map(String::from),
        "[a\"' .-]{0,4}".prop_map(|text| format!("\"{}\"", text.replace('"', "\"\""))),
    ]
}

fn path() -> impl Strategy<Value = String> {
    let steps = [
        ".a", ".7", ".1e3", ".from", ".'a''b'", ".\"\"", "[1]", "[-0]", "[-2]", "[a.b]",
    ];
    (name(), vec(select(steps.to_vec()), 0..3)).prop_map(|(root, steps)| root + &steps.concat())
}

/// Every compound is in parentheses, so that all shapes of trees occur.
fn expression() -> BoxedStrategy<String> {
    let leaf = prop_oneof![
        path(),
        path().prop_map(|path| path + "[-2..3]"),
        select(EDGES).prop_map(String::from),
        any::<u64>().prop_map(|number| number.to_string()),
        prop::num::f64::NORMAL.prop_map(|number| format!("{number:e}")),
        "[a'\"\n\\\\-]{0,4}".prop_map(|text| format!("'{}'", text.replace('\'', "''"))),
        Just("[-1..2]".to_owned()),
    ];
    let tree = leaf.prop_recursive(4, 16, 3, |inner| {
        let forms = [
            "(- {0})",
            "(+{0})",
            "(NOT {0})",
            "[{0}, {1}]",
            "coalesce({0}, {1})",
            "a[{0}]",
            "({0} IN ({1}, {2}))",
            "({0} NOT IN ({1}))",
            "({0} - {1} * {2} + 1)",
            "({0} OR {1} AND {2} OR a)",
            "CASE {0} WHEN {1} THEN {2} END",
            "CASE WHEN {0} THEN {1} WHEN a THEN 1 ELSE {2} END",
        ];
        let binary = select(OPERATORS).prop_map(|sign| format!("({{0}} {sign} {{1}})"));
        let form = prop_oneof![binary, select(forms.to_vec()).prop_map(String::from)];
        (form, inner.clone(), inner.clone(), inner).prop_map(|(form, x, y, z)| {
            form.replace("{0}", &x)
                .replace("{1}", &y)
                .replace("{2}", &z)
        })
    });
    tree.boxed()
}

fn statement() -> impl Strategy<Value = String> {
    let forms = [
        "SELECT {f}, * FROM {n}",
        "SELECT {f} FROM 't', {n} WHERE {e}",
        "FOREACH {f} FROM 't'",
        "FOREACH {f}, [1, 2] DO *, {f} INCASE {e} FROM 't' WHERE true",
        "FOREACH *, {f} INCASE {e} FROM 't'",
    ];
    let alias = prop_oneof![
        Just(String::new()),
        path().prop_map(|path| format!(" AS {path}"))
    ];
    let fields = vec(
        (expression(), alias).prop_map(|(value, alias)| value + &alias),
        1..3,
    );
    (select(forms.to_vec()), fields, expression(), name()).prop_map(|(form, fields, test, name)| {
        let form = form.replace("{f}", &fields.join(", "));
        form.replace("{e}", &test).replace("{n}", &name)
    })
}

fn document() -> impl Strategy<Value = Value> {
    let leaf = prop_oneof![
        Just(Value::Null),
        any::<bool>().prop_map(Value::from),
        any::<i64>().prop_map(Value::from),
        any::<u64>().prop_map(Value::from),
        (prop::num::f64::NORMAL | prop::num::f64::ZERO).prop_map(Value::from),
        // The first letter keeps a string from being JSON, which a path would enter.
        vec(any::<char>(), 0..6)
            .prop_map(|text| Value::from(format!("s{}", String::from_iter(text)))),
    ];
    leaf.prop_recursive(4, 32, 4, |inner| {
        let members = btree_map("[ab\"\né]{0,2}", inner.clone(), 0..5);
        prop_oneof![
            vec(inner, 0..5).prop_map(Value::from),
            members.prop_map(Value::from_iter)
        ]
    })
}

/// A path into `document` as `choices` pick it, and what is there. Some steps miss.
fn descend<'a>(document: &'a Value, choices: &[Index]) -> (String, Option<&'a Value>) {
    let (mut path, mut found) = (String::new(), Some(document));
    for choice in choices {
        let step;
        (step, found) = match found {
            Some(Value::Array(items)) => {
                let at = choice.index(items.len() + 1);
                (format!("[{}]", at + 1), items.get(at))
            }
            Some(Value::Object(members)) => {
                let key = members.keys().nth(choice.index(members.len() + 1));
                let key = key.map_or("missing", String::as_str);
                (format!(".'{key}'"), members.get(key))
            }
            _ => (".a".to_owned(), None),
        };
        path += &step;
    }
    (path, found)
}

fn select_json(expression: &str, payload: &[u8]) -> Result<Option<Value>, EvalError> {
    let json = on_payload(&format!("SELECT {expression} AS v FROM '#'"), payload)?;
    Ok(serde_json::from_str::<Value>(&json)
        .unwrap()
        .get("v")
        .cloned())
}

/// Equality, but for integers beyond 64 bits and `-0`, which are floats only to `serde_json`.
fn agree(ours: &Value, theirs: &Value) -> bool {
    match (ours, theirs) {
        (Value::Number(x), Value::Number(y)) => x == y || y.is_f64() && x.as_f64() == y.as_f64(),
        (Value::Array(xs), Value::Array(ys)) => {
            xs.len() == ys.len() && xs.iter().zip(ys).all(|(x, y)| agree(x, y))
        }
        (Value::Object(xs), Value::Object(ys)) => {
            xs.len() == ys.len()
                && xs
                    .iter()
                    .all(|(key, x)| ys.get(key).is_some_and(|y| agree(x, y)))
        }
        _ => ours == theirs,
    }
}

fn check_against_serde(text: &[u8]) {
    match (
        select_json("json_decode(payload)", text),
        serde_json::from_slice::<Value>(text),
    ) {
        (Ok(Some(ours)), Ok(theirs)) => assert!(agree(&ours, &theirs), "{ours} {theirs}"),
        (Err(EvalError::Json(JsonError::Syntax { .. } | JsonError::Range)), Err(_)) => {}
        (ours, theirs) => panic!("{}: {ours:?} {theirs:?}", text.escape_ascii()),
    }
}

proptest! {
    #[test]
    fn a_printed_statement_parses_to_an_equal_one(source in statement()) {
        let statement = Statement::parse(&source).unwrap();
        prop_assert_eq!(Statement::parse(&statement.to_string()), Ok(statement));
    }

    #[test]
    fn the_laws_of_the_fuzz_targets_hold_for_damaged_statements(source in statement(), at: Index) {
        let parts = [&source, "${a.b[1]} ${.}", r#"{"a":[1,{"a":2}]}"#];
        let mut input = parts.join("\0").into_bytes();
        evaluate::evaluate(&input);
        input.truncate(source.len());
        input.remove(at.index(source.len()));
        parse::parse(&input);
    }

    #[test]
    fn a_lazy_path_finds_what_serde_json_finds(
        document in document(),
        choices in vec(any::<Index>(), 1..4),
        is_pretty: bool,
    ) {
        let text = if is_pretty { format!("{document:#}") } else { document.to_string() };
        let (path, expected) = descend(&document, &choices);
        let lazy = select_json(&format!("payload{path}"), text.as_bytes());
        prop_assert_eq!(&lazy, &Ok(expected.cloned()));
        let decoded = format!("json_decode(payload) AS d, d{path}");
        prop_assert_eq!(select_json(&decoded, text.as_bytes()), lazy);
    }

    #[test]
    fn long_strings_and_numbers_end_where_serde_json_ends_them(
        text in r#"\[("([ !#a\]]{0,40}(\\n|\\"|\\u00e9|é|\x7f|\x1f|\\)?){1,3}"|-?[0-9]{1,40}(\.[0-9]{0,40})?[/:]?) {0,20}\]"#,
    ) {
        check_against_serde(text.as_bytes());
    }

    #[test]
    fn the_last_duplicate_key_counts_as_in_serde_json(
        keys in vec(select(&["a", "\\u0061", "b", "ab", "a\\u0062", "aa", ""][..]), 0..8),
        space in "[ \t\r\n]{0,2}",
        depth in 0..JSON_DEPTH_MAX,
    ) {
        let (open, close) = ("[".repeat(depth), "]".repeat(depth));
        let member = |(at, key)| format!(r#" "{key}" : {open}{at}{close} "#).replace(' ', &space);
        let members: Vec<_> = keys.iter().enumerate().map(member).collect();
        let text = format!("{{{}}}", members.join(","));
        let theirs: Value = serde_json::from_str(&text).unwrap();
        for key in ["a", "ab", ""] {
            let ours = select_json(&format!("payload.a AS x, payload.'{key}'"), text.as_bytes());
            prop_assert_eq!(ours, Ok(theirs.get(key).cloned()));
        }
    }

    #[test]
    fn floats_are_read_and_written_as_the_standard_library_does(
        texts in vec(r"-?(0|[1-9][0-9]{0,16})\.(0{0,6}[0-9]{1,9}|0|25|125)", 32),
    ) {
        let floats: Vec<f64> = texts.iter().map(|text| text.parse().unwrap()).collect();
        let payload = format!("[{}]", texts.join(","));
        let ours = on_payload("SELECT json_decode(payload) AS v FROM '#'", payload);
        prop_assert_eq!(ours, Ok(format!(r#"{{"v":{floats:?}}}"#).replace(' ', "")));
    }

    #[test]
    fn damaged_json_is_accepted_exactly_if_serde_json_accepts_it(
        document in document(),
        edits in vec((any::<Index>(), select(&b"{}[]\",:\\ 0-.eEu\x01\xff"[..])), 8),
    ) {
        let text = document.to_string().into_bytes();
        for (at, byte) in edits {
            let (before, after) = text.split_at(at.index(text.len()));
            check_against_serde(before);
            check_against_serde(&[before, &after[1..]].concat());
            check_against_serde(&[before, &[byte], after].concat());
        }
    }
}

#[test]
fn escapes_and_numbers_are_read_as_serde_json_reads_them() {
    let texts = [
        r#""\ud83d\ude00""#,
        r#""\ud83d""#,
        r#""\ud83dx""#,
        r#""\ude00""#,
        r#""\ud83d\u0041""#,
        r#""\u00e9\u0041\/\b\f""#,
        r#""\u+041""#,
        r#""\x41""#,
        r#"{"a":1,"\u0061":2}"#,
        "01",
        "-",
        "1.",
        ".5",
        "+1",
        "1E+2",
        "-0",
        "[1,]",
        "{,}",
        "nul",
        "\u{feff}1",
        "",
    ];
    for text in texts {
        check_against_serde(text.as_bytes());
    }
}

/// Calls each function with all combinations of one or two edge values, and samples of more.
#[test]
fn no_arguments_make_a_function_panic() {
    let (environment, mut scratch) = (Environment::default(), scratch());
    scratch.set_budget(Budget {
        steps: 20_000,
        bytes: 100_000,
    });
    let mut successes = 0;
    for (name, count) in function_names().flat_map(|name| [1, 2, 3, 4].map(|count| (name, count))) {
        // The payload picks the arguments, so that one compiled rule serves all combinations.
        let arguments: Vec<_> = (1..=count).map(|at| format!("e[payload[{at}]]")).collect();
        let (edges, arguments) = (EDGES.join(","), arguments.join(","));
        let source = format!("FOREACH [[{edges}]] AS e DO {name}({arguments}) AS v FROM '#'");
        let Ok(rule) = Rule::compile("r1", &source) else {
            continue;
        };
        let all = EDGES.len().pow(count);
        for number in (0..all).step_by(((all - 1) / 1024) | 1) {
            let picks = [0, 1, 2, 3].map(|at| 1 + number / EDGES.len().pow(at) % EDGES.len());
            let payload = format!("{picks:?}");
            let message = message(payload.as_bytes());
            let result = outputs(&mut scratch, &rule, &publish(&message), &environment);
            successes += usize::from(result.is_ok());
        }
    }
    assert!(successes > 5000, "only {successes} calls succeeded");
}
