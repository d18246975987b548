//! Any text as a statement and as a template.

use shard_rules::limits::SOURCE_BYTES_MAX;
use shard_rules::{Diagnostic, Rule, Statement, Template};

/// Errors point into the text, and a printed statement parses to an equal one.
pub fn parse(bytes: &[u8]) {
    let source = String::from_utf8_lossy(bytes);
    let check = |diagnostic: &Diagnostic| {
        let line = source.split('\n').nth(diagnostic.line - 1);
        let line = line.expect("the line exists");
        assert!(
            diagnostic.column <= line.chars().count() + 1,
            "{diagnostic}"
        );
    };
    if let Err(error) = Template::compile(&source) {
        check(&error);
    }
    match Rule::compile("fuzz", &source) {
        Ok(rule) => rule.warnings().iter().for_each(check),
        Err(error) => check(&error),
    }
    if let Ok(statement) = Statement::parse(&source) {
        let printed = statement.to_string();
        if printed.len() <= SOURCE_BYTES_MAX {
            assert_eq!(Statement::parse(&printed), Ok(statement), "{printed}");
        }
    }
}
