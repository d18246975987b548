//! The recent errors of SQL rules that one client has caused.

use core::cmp::Reverse;
use std::io::{self, Write};

use jiff::Timestamp;
use serde_json::{Value, json};

use crate::broker::{Broker, CliError, encoded};
use crate::escape::one_line;
use crate::operate::to_second;

/// Rules that are examined, each with a request. More: a note says so.
const RULES_MAX: usize = 100;

/// The errors that a rule keeps. Full: those of the client may have been displaced, which a note says.
const ERRORS_KEPT: usize = 10;

/// What the rules know about a client.
#[derive(Default)]
pub(super) struct RuleErrors {
    /// The API's errors, each with its `rule` and `topic`, the newest first.
    pub(super) errors: Vec<Value>,
    /// Why `errors` may be incomplete.
    pub(super) notes: Vec<String>,
}

impl RuleErrors {
    /// Collects the errors. A failure becomes a note, because the key may lack the scope for rules.
    pub(super) fn read(broker: &Broker, client: &str, topic: Option<&str>) -> Self {
        let mut found = Self::default();
        if let Err(error) = found.collect(broker, client) {
            let why = error.into_reason();
            found
                .notes
                .push(format!("The errors of rules can't be read: {why}"));
        }
        // A topic in a rule includes the listener's mount point.
        let concerns = |own: &str| topic.is_none_or(|topic| own.ends_with(topic));
        found
            .errors
            .retain(|it| it["topic"].as_str().is_none_or(concerns));
        found.errors.sort_by_key(|it| Reverse(it["at"].as_i64()));
        found
    }

    /// Prints the newest error of each rule, and the notes.
    pub(super) fn write(&self, out: &mut dyn Write) -> io::Result<()> {
        let mut shown = Vec::new();
        for error in &self.errors {
            let text = |name: &str| one_line(error[name].as_str().unwrap_or_default());
            let rule = text("rule");
            if shown.contains(&rule) {
                continue;
            }
            let at = Timestamp::from_millisecond(error["at"].as_i64().unwrap_or_default());
            let at = to_second(&at.unwrap_or_default().to_string());
            writeln!(
                out,
                "\nThe rule {rule} failed for this client, last at {at} UTC"
            )?;
            if error["topic"].is_string() {
                writeln!(out, "  Topic:  {}", text("topic"))?;
            }
            writeln!(out, "  Cause:  {}", text("error"))?;
            writeln!(out, "  Input:  see `skein rule-engine show {rule}`")?;
            shown.push(rule);
        }
        self.notes
            .iter()
            .try_for_each(|note| writeln!(out, "\n{note}"))
    }

    fn collect(&mut self, broker: &Broker, client: &str) -> Result<(), CliError> {
        let rules = broker.read(&format!("/api/v5/rules?limit={}", RULES_MAX + 1))?;
        let rules = rules["data"].as_array().map_or(&[][..], Vec::as_slice);
        if rules.len() > RULES_MAX {
            self.notes
                .push(format!("Only the first {RULES_MAX} rules are examined."));
        }
        for id in rules
            .iter()
            .take(RULES_MAX)
            .filter_map(|it| it["id"].as_str())
        {
            let errors = broker.read(&format!("/api/v5/rules/{}/errors", encoded(id)))?;
            let errors = errors.as_array().map_or(&[][..], Vec::as_slice);
            let own = errors.iter().filter_map(|error| {
                let input = error["input"].as_str().filter(|it| is_from(client, it))?;
                let topic = serde_json::from_str::<Value>(input).ok().and_then(|it| it.get("topic").cloned());
                Some(json!({"rule": id, "at": error["at"], "error": error["error"], "topic": topic, "input": input}))
            });
            let known = self.errors.len();
            self.errors.extend(own);
            if self.errors.len() == known && errors.len() >= ERRORS_KEPT {
                self.notes.push(format!(
                    "The rule {id} keeps only its last {ERRORS_KEPT} errors, which are those of other clients: see `skein rule-engine show {id}`."
                ));
            }
        }
        Ok(())
    }
}

/// Whether a rule's input has this client ID. A long input is cut off and can't be parsed, but its `clientid` precedes
/// the payload and the properties.
fn is_from(client: &str, input: &str) -> bool {
    input.split_once("\"clientid\":").is_some_and(|(_, rest)| {
        let first = serde_json::Deserializer::from_str(rest)
            .into_iter::<String>()
            .next();
        first.and_then(Result::ok).as_deref() == Some(client)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_first_client_id_of_an_input_counts() {
        let input = r#"{"id":"1","clientid":"a\"b","pub_props":{"clientid":"c"},"payload":"cut of"#;
        assert!(is_from("a\"b", input));
        assert!(!is_from("a", input) && !is_from("c", input));
        assert!(!is_from("a", r#"{"clientid":"a"#));
    }
}
