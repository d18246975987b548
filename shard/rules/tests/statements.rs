//! Runs the cases of `statements.txt`, whose head describes the format.

use shard_rules::{
    Environment, Event, EventKind, Rule, Statement, Variables, format_function_names,
    function_names,
};

use crate::fixture::{message, outputs, publish, scratch};

struct Case {
    line: usize,
    /// `payload`, or the name of an event.
    given: &'static str,
    input: &'static str,
    source: &'static str,
    expected: &'static str,
}

fn cases() -> Vec<Case> {
    let mut cases = Vec::new();
    let (mut given, mut input) = ("payload", "{}");
    for (at, text) in include_str!("statements.txt").lines().enumerate() {
        if text.is_empty() {
            (given, input) = ("payload", "{}");
        } else if let Some(rest) = text.strip_prefix("given ") {
            (given, input) = rest.split_once(": ").unwrap();
        } else if !text.starts_with('#') {
            let (source, expected) = text.split_once(" ==> ").expect(text);
            cases.push(Case {
                line: at + 1,
                given,
                input,
                source,
                expected,
            });
        }
    }
    cases
}

impl Case {
    fn is_expression(&self) -> bool {
        let lower = self.source.to_lowercase();
        !lower.starts_with("sel") && !lower.starts_with("foreach")
    }

    fn statement(&self) -> String {
        if self.is_expression() {
            format!("SELECT\n{}\nAS v FROM '#'", self.source)
        } else {
            self.source.to_owned()
        }
    }

    fn result(&self, statement: &str) -> String {
        let rule = match Rule::compile("r1", statement) {
            Ok(rule) => rule,
            Err(error) => return format!("refused at {}: {}", error.column, error.message),
        };
        let message = message(self.input.as_bytes());
        let event = match EventKind::ALL.iter().find(|kind| kind.name() == self.given) {
            Some(&kind) => Event::Simulated {
                kind,
                columns: self.input.as_bytes(),
            },
            None => publish(&message),
        };
        let variables = [
            ("SKEINVAR_SITE", "north"),
            ("EMQXVAR_SITE", "south"),
            ("EMQXVAR_LINE", "4"),
            ("HOME", "/home"),
        ];
        let environment = Environment {
            node: "n1",
            now_ns: 1_708_933_353_472_123_456,
            utc_offset_s: 8 * 3600,
            variables: &Variables::new(variables.map(|(name, value)| (name.into(), value.into()))),
            ..Environment::default()
        };
        match outputs(&mut scratch(), &rule, &event, &environment) {
            Err(error) => format!("error: {error}"),
            Ok(json) if json.is_empty() => "nothing".to_owned(),
            Ok(json) if !self.is_expression() => json,
            Ok(json) if json == "{}" => "undefined".to_owned(),
            Ok(json) => json[r#"{"v":"#.len()..json.len() - 1].to_owned(),
        }
    }

    fn holds(&self, result: &str) -> bool {
        match (self.expected.strip_prefix("about "), result.parse::<f64>()) {
            (Some(near), Ok(number)) => (near.parse::<f64>().unwrap() - number).abs() < 1e-12,
            _ => result == self.expected,
        }
    }
}

#[test]
fn each_statement_gives_its_result() {
    let cases = cases();
    assert!(cases.len() >= 300, "{}", cases.len());
    let mut failures = Vec::new();
    for case in cases {
        let result = case.result(&case.statement());
        if !case.holds(&result) {
            failures.push(format!("line {}: {} ==> {result}", case.line, case.source));
        }
    }
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn each_statement_gives_the_same_result_after_printing() {
    for case in cases()
        .iter()
        .filter(|case| !case.expected.starts_with("refused"))
    {
        let printed = Statement::parse(&case.statement()).unwrap().to_string();
        assert!(case.holds(&case.result(&printed)), "{printed}");
    }
}

#[test]
fn each_function_has_a_case_that_succeeds() {
    let cases = cases();
    let fails = |case: &&Case| {
        ["error", "refused"]
            .iter()
            .any(|word| case.expected.starts_with(word))
    };
    let is_separator = |c: char| !c.is_alphanumeric() && c != '_';
    let words = cases.iter().filter(|case| !fails(case));
    let words = words.flat_map(|case| case.source.split_inclusive(is_separator));
    let called: Vec<_> = words.filter_map(|word| word.strip_suffix('(')).collect();
    // The tests of `broker/formats` have the cases of its functions.
    let missing: Vec<_> = function_names()
        .filter(|name| format_function_names().all(|other| other != *name))
        .filter(|name| !called.contains(name))
        .collect();
    assert!(missing.is_empty(), "{missing:?}");
}

#[test]
fn an_error_gives_the_line_and_the_column_in_characters() {
    let source = "SELECT a, -- the first\n  'é' AS b c\nFROM \"t\"";
    let error = Rule::compile("r1", source).unwrap_err().to_string();
    assert_eq!(
        error,
        "line 2, column 12: expected `,` or `FROM`, found `c`"
    );
}

#[test]
fn a_name_that_means_nothing_gets_a_warning_with_the_nearest_name() {
    let source = "SELECT clientId, payload.t AS temp, reason FROM 't' WHERE tmep > 1 AND temp < 9";
    let rule = Rule::compile("r1", source).unwrap();
    let warnings: Vec<_> = rule.warnings().iter().map(ToString::to_string).collect();
    let expected = [
        "line 1, column 8: `clientId` is not a column or an alias; did you mean `clientid`?",
        "line 1, column 37: `reason` is not a column or an alias",
        "line 1, column 59: `tmep` is not a column or an alias; did you mean `temp`?",
    ];
    assert_eq!(warnings, expected);
}

#[test]
fn a_string_in_double_quotes_gets_a_warning() {
    let source = r#"SELECT * FROM "t" WHERE "topic" = 't' AND payload.state IN ("on")"#;
    let rule = Rule::compile("r1", source).unwrap();
    let [warning] = rule.warnings() else {
        panic!("{:?}", rule.warnings());
    };
    assert!(warning.message.starts_with("`on` is not a column"));
    assert!(warning.message.contains("a string needs single quotes"));
}

#[test]
fn the_printed_form_is_canonical() {
    let source = "foreach payload.\"a b\"[ 1..-1 ] e do ((1+2))*(3*4)-(-(-x)) \"end\" \
                  incase not(a<>b) from 't/#', u where (a or b) and (c not in (1.50, 'it''s'))";
    let printed = "FOREACH payload.'a b'[1..-1] AS e DO (1 + 2) * (3 * 4) - - -x AS \"end\" \
                   INCASE NOT a != b FROM \"t/#\", \"u\" \
                   WHERE (a OR b) AND c NOT IN (1.5, 'it''s')";
    assert_eq!(Statement::parse(source).unwrap().to_string(), printed);
}
