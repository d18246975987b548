//! Placeholders for values that are known only at startup.

use std::fmt::Display;
use std::process::Command;
use std::sync::LazyLock;

use anyhow::{Context, Result, bail};
use regex::{Captures, Regex};

/// Names of all placeholders.
const NAMES: [&str; 9] = [
    "brokers", "data", "port", "port2", "port3", "port4", "port5", "program", "release",
];

/// A lower-case word in braces.
static PATTERN: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = Regex::new(r"\{([a-z][a-z0-9_]*)\}");
    pattern.expect("the pattern is a constant that the tests compile")
});

/// Placeholder values.
#[derive(Clone, Debug, Default)]
pub(crate) struct Values(Vec<(&'static str, String)>);

impl Values {
    /// Sets the value of a placeholder.
    pub(crate) fn with(mut self, name: &'static str, value: impl Display) -> Self {
        self.0.push((name, value.to_string()));
        self
    }

    /// Builds a command from words with placeholders.
    pub(crate) fn command(&self, words: &[String]) -> Result<Command> {
        let (program, arguments) = words.split_first().context("the command is empty")?;
        let mut command = Command::new(self.fill(program));
        command.args(arguments.iter().map(|word| self.fill(word)));
        Ok(command)
    }

    /// Replaces the placeholders in `text`. Other words in braces are left alone.
    pub(crate) fn fill(&self, text: &str) -> String {
        let filled = PATTERN.replace_all(text, |captures: &Captures<'_>| {
            let value = self.0.iter().find(|(name, _)| *name == &captures[1]);
            value.map_or_else(|| captures[0].to_owned(), |(_, value)| value.clone())
        });
        filled.into_owned()
    }
}

/// Rejects unknown placeholders.
pub(super) fn check(text: &str) -> Result<()> {
    for captures in PATTERN.captures_iter(text) {
        if !NAMES.contains(&&captures[1]) {
            let known = NAMES.map(|name| format!("{{{name}}}")).join(", ");
            bail!("{} is not a placeholder; choose from {known}", &captures[0]);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_known_words_in_braces_are_replaced() {
        let values = Values::default().with("port", "1884").with("data", "/d");
        let text = "bind = {port}, dir = \"{data}/{program}\" { port } ${port}";
        let filled = "bind = 1884, dir = \"/d/{program}\" { port } $1884";
        assert_eq!(values.fill(text), filled);
    }

    #[test]
    fn an_unknown_placeholder_lists_the_valid_ones() {
        let error = check("listen {prot}")
            .expect_err("it is misspelt")
            .to_string();
        assert!(error.starts_with("{prot} is not a placeholder"), "{error}");
        assert!(error.contains("{port2}"), "{error}");
        assert!(check("mqtt { listen = {port} }").is_ok());
    }
}
