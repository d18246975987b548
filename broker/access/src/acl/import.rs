//! Translates the ACL files of other brokers.

mod differences;
mod emqx;
mod term;

use super::syntax::{RuleError, parse_rules};
use differences::{ALLOW_BY_NAME, Origin, UNAUTHENTICATED_NAMES, WIDE_SUBSCRIPTIONS};

pub use emqx::rules_of_emqx;

/// The ACL file of another broker in Skein's syntax.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Translation {
    /// The rules, one per line.
    pub rules: String,
    /// Where they behave differently than the original, by the original's lines.
    pub warnings: Vec<RuleError>,
}

impl Translation {
    /// Removes the warnings that wide subscriptions are refused, and returns whether there were any.
    pub fn assume_filtering(&mut self) -> bool {
        let before = self.warnings.len();
        self.warnings
            .retain(|it| !WIDE_SUBSCRIPTIONS.contains(&it.message.as_str()));
        self.warnings.len() < before
    }

    /// Removes the warnings about user names that are not authenticated.
    pub fn assume_authenticated_names(&mut self) {
        self.warnings
            .retain(|it| !UNAUTHENTICATED_NAMES.contains(&it.message.as_str()));
    }

    /// The lines in which EMQX 4's `%c` or `%u` was taken for a placeholder.
    pub fn old_placeholder_lines(&self) -> impl Iterator<Item = usize> {
        let warnings = self.warnings.iter();
        let warnings = warnings.filter(|it| it.message == emqx::OLD_PLACEHOLDER);
        warnings.map(|it| it.line)
    }

    /// Checks the translation of one line, and warns of differences in meaning.
    fn check(&mut self, line: usize, rules: &str, origin: Origin) -> Result<(), String> {
        let rules = parse_rules(rules).map_err(|errors| {
            let reasons = errors.iter().map(|error| error.message.as_str());
            let reasons = reasons.collect::<Vec<_>>().join("; ");
            format!("cannot be translated: {reasons}")
        })?;
        for warning in rules
            .iter()
            .flat_map(|rule| differences::warnings(rule, origin))
        {
            self.warn(line, warning);
        }
        Ok(())
    }

    fn warn(&mut self, line: usize, message: &str) {
        let is_per_file = message == ALLOW_BY_NAME;
        let earlier = self.warnings.iter().rev();
        let mut earlier = earlier.take_while(|it| is_per_file || it.line == line);
        if !earlier.any(|it| it.message == message) {
            let message = message.to_owned();
            self.warnings.push(RuleError { line, message });
        }
    }
}

/// Translates an ACL file of Mosquitto (`acl_file`).
///
/// Mosquitto evaluates a user's rules before patterns, in both groups `deny` before the rest whatever the order
/// of the lines, and denies what no rule allows. So does the result, with `authorization.no_match = deny`.
///
/// # Errors
///
/// Every line that is not understood.
pub fn rules_of_mosquitto(text: &str) -> Result<Translation, Vec<RuleError>> {
    // Output order: user deny, user allow, pattern deny, pattern allow.
    let mut rules = [const { String::new() }; 4];
    let (mut translation, mut errors) = (Translation::default(), Vec::new());
    // Lines before the first user are for clients without a user name.
    let mut clients = "anonymous".to_owned();
    for (line, text) in wire_text::lines(text) {
        let (word, rest) = split(text);
        let rule = match word {
            "user" if rest.is_empty() => Err("has no user name"),
            "user" => {
                clients = format!("user {}", quote(rest));
                continue;
            }
            "topic" | "pattern" if rest.contains("${") => {
                Err("contains `${`, which is text in Mosquitto but a placeholder in Skein")
            }
            "topic" => translate(&clients, rest),
            "pattern" => {
                let filled = rest.replace("%c", "${clientid}");
                translate("all", &filled.replace("%u", "${username}"))
            }
            _ => Err("is neither `user`, `topic` nor `pattern`"),
        };
        let rule = rule.map_err(ToOwned::to_owned).and_then(|rule| {
            translation.check(line, &rule, Origin::Mosquitto)?;
            Ok(rule)
        });
        match rule {
            Ok(rule) => {
                let allows = usize::from(rule.starts_with("allow"));
                rules[usize::from(word == "pattern") * 2 + allows].push_str(&rule);
            }
            Err(problem) => errors.push(RuleError {
                line,
                message: format!("`{text}` {problem}"),
            }),
        }
    }
    translation.rules = rules.concat();
    if errors.is_empty() {
        Ok(translation)
    } else {
        Err(errors)
    }
}

/// The first word and what follows it.
fn split(text: &str) -> (&str, &str) {
    let (word, rest) = text.split_once(char::is_whitespace).unwrap_or((text, ""));
    (word, rest.trim())
}

/// Translates the access type and topic of a Mosquitto line into a rule for `clients`.
fn translate(clients: &str, rest: &str) -> Result<String, &'static str> {
    let (first, after) = split(rest);
    let (effect, actions, topic) = match (first, after) {
        ("", _) => return Err("has no topic"),
        // The access type defaults to `readwrite`.
        (topic, "") | ("readwrite", topic) => ("allow", "publish,subscribe", topic),
        ("deny", topic) => ("deny", "publish,subscribe", topic),
        ("read", topic) => ("allow", "subscribe", topic),
        ("write", topic) => ("allow", "publish", topic),
        _ => return Err("has an access type other than read, write, readwrite or deny"),
    };
    Ok(format!("{effect} {clients} {actions} {}\n", quote(topic)))
}

/// Quotes `text` if the parser would not otherwise read it literally.
pub(crate) fn quote(text: &str) -> String {
    let is_special = |character: char| character.is_whitespace() || [',', '"'].contains(&character);
    let is_word = ["", "eq", "qos", "retain"].contains(&text);
    if !(is_word || text.starts_with('~') || text.contains(is_special)) {
        return text.to_owned();
    }
    format!("\"{}\"", text.replace('\\', "\\\\").replace('"', "\\\""))
}

/// Formats a regular expression in rule syntax.
pub(crate) fn quote_pattern(pattern: &str) -> String {
    let escaped = pattern.replace('\\', "\\\\").replace('"', "\\\"");
    format!("~\"{escaped}\"")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rules_follow_the_evaluation_order_of_mosquitto() {
        let text = "# ours\ntopic read news\nuser roger\ntopic foo/bar\ntopic read $SYS/#\n\
                    topic deny foo/secret\nuser a b\ntopic write x, y\n\
                    pattern write clients/%c/%u/state\npattern deny foo/#\ntopic qos";
        let rules = rules_of_mosquitto(text).expect("valid").rules;
        assert_eq!(
            rules,
            "deny user roger publish,subscribe foo/secret\n\
             allow anonymous subscribe news\n\
             allow user roger publish,subscribe foo/bar\n\
             allow user roger subscribe $SYS/#\n\
             allow user \"a b\" publish \"x, y\"\n\
             allow user \"a b\" publish,subscribe \"qos\"\n\
             deny all publish,subscribe foo/#\n\
             allow all publish clients/${clientid}/${username}/state\n"
        );
        assert_eq!(parse_rules(&rules).expect("valid rule syntax").len(), 8);
    }

    #[test]
    fn differences_in_meaning_are_reported_by_line() {
        let text = "pattern write a/%c\npattern read $SYS/#\nuser bob\ntopic read home/#\n\
                    topic write b\ntopic deny c";
        let warnings = rules_of_mosquitto(text).expect("valid").warnings;
        let expected = [
            "line 4: here and in all other rules, a user name counts only after",
            "line 4: a subscription wider than this topic",
            "line 6: this rule denies only authenticated users",
            "line 6: a wildcard subscription that overlaps",
        ];
        assert_eq!(warnings.len(), expected.len(), "{warnings:?}");
        for (warning, start) in warnings.iter().zip(expected) {
            assert!(warning.to_string().starts_with(start), "{warning}");
        }
        assert!(rules_of_mosquitto("topic read a/${clientid}").is_err());
    }

    #[test]
    fn untranslatable_rules_are_reported() {
        let errors =
            rules_of_mosquitto("user u\ntopic read\nwrite a\ntopic\ntopic a b\nuser\ntopic a#");
        let errors = errors.expect_err("invalid");
        let errors: Vec<_> = errors.iter().map(ToString::to_string).collect();
        assert_eq!(
            errors,
            [
                "line 3: `write a` is neither `user`, `topic` nor `pattern`",
                "line 4: `topic` has no topic",
                "line 5: `topic a b` has an access type other than read, write, readwrite or deny",
                "line 6: `user` has no user name",
                "line 7: `topic a#` cannot be translated: the topic `a#` has a wildcard that does not fill a whole level, or levels after #",
            ]
        );
    }
}
