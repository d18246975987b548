//! The translated settings, with notes and errors, until Skein's own loader has accepted them.

use core::fmt;
use std::collections::BTreeMap;

use broker_config::{Change, Changes, Config, Finding, KEYS_MAX, Origin, Scope};
use serde_json::{Value, json};

use crate::limits::OUTPUT_BYTES_MAX;
use crate::print::{count_keys, print};
use crate::section::{Fields, Section};

/// A configuration of Skein that was translated from another broker's.
#[derive(Debug)]
pub struct Migration {
    /// The text of the configuration file.
    pub text: String,
    /// What Skein reads from that text. The files that it names have not been checked.
    pub config: Config,
    /// Every setting that was dropped or means something else.
    pub notes: Vec<Note>,
}

/// One line about a setting or a file of the other broker.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Note {
    /// `dropped`, `differs`, `note`, `warning` or `error`.
    pub kind: &'static str,
    /// The setting or the file.
    pub subject: String,
    /// What became of it, and why.
    pub message: String,
    impact: Impact,
}

/// How much a note matters, in the order of the summary.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Impact {
    /// Clients or the receivers of data will notice it.
    Behaviour,
    /// The operator must do or verify something.
    Task,
    Minor,
}

impl Migration {
    /// The notes under headings, beginning with what will behave differently.
    #[must_use]
    pub fn summary(&self) -> String {
        let mut summary = String::new();
        for (impact, heading) in [
            (Impact::Behaviour, "What will behave differently:\n"),
            (Impact::Task, "\nWhat to check before clients connect:\n"),
            (
                Impact::Minor,
                "\nOther settings that were dropped or changed:\n",
            ),
        ] {
            let mut notes: Vec<_> = self.notes.iter().filter(|it| it.impact == impact).collect();
            notes.sort_by_key(|it| it.kind != "warning");
            if !notes.is_empty() {
                summary.push_str(heading);
            }
            summary.extend(notes.iter().map(|note| format!("{note}\n")));
        }
        summary
    }
}

impl Note {
    /// Whether neither clients nor the operator will notice it.
    pub(crate) fn is_minor(&self) -> bool {
        self.impact == Impact::Minor
    }
}

impl fmt::Display for Note {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let line = format!("{}: {}: {}", self.kind, self.subject, self.message);
        f.write_str(&line.replace('\n', " "))
    }
}

/// Why there is no translation.
#[derive(Debug, thiserror::Error)]
#[error("{}", .errors.iter().map(ToString::to_string).collect::<Vec<_>>().join("\n"))]
pub struct MigrationError {
    /// Every file that can't be read and every setting that can't be translated; never empty.
    pub errors: Vec<Note>,
}

impl MigrationError {
    pub(crate) fn new(subject: impl fmt::Display, message: impl fmt::Display) -> Self {
        let errors = vec![note("error", &subject.to_string(), &message.to_string())];
        Self { errors }
    }
}

struct Setting {
    value: Value,
    /// The other broker's name for it.
    from: String,
    /// Whether it is dropped if Skein refuses it.
    is_optional: bool,
}

/// A translation in progress.
#[derive(Default)]
pub(crate) struct Draft {
    settings: BTreeMap<Vec<String>, Setting>,
    /// Settings that are written as a comment.
    pub(crate) suggested: Fields,
    pub(crate) notes: Vec<Note>,
    pub(crate) errors: Vec<Note>,
}

fn note(kind: &'static str, subject: &str, message: &str) -> Note {
    let is_about_logs = subject.split(['.', '_']).next() == Some("log");
    let impact = match kind {
        "note" => Impact::Task,
        "differs" | "warning" if !is_about_logs => Impact::Behaviour,
        _ => Impact::Minor,
    };
    Note {
        impact,
        kind,
        subject: subject.to_owned(),
        message: message.to_owned(),
    }
}

impl Draft {
    pub(crate) fn put(&mut self, path: Vec<String>, value: Value, from: &str, is_optional: bool) {
        let setting = Setting {
            value,
            from: from.to_owned(),
            is_optional,
        };
        self.settings.insert(path, setting);
    }

    /// Sets a dotted key. A value that Skein refuses is an error about `from`.
    pub(crate) fn set(&mut self, key: &str, value: impl Into<Value>, from: &str) {
        let path = key.split('.').map(str::to_owned).collect();
        self.put(path, value.into(), from, false);
    }

    pub(crate) fn has(&self, key: &str) -> bool {
        let path: Vec<_> = key.split('.').map(str::to_owned).collect();
        self.settings.contains_key(&path)
    }

    pub(crate) fn dropped(&mut self, subject: &str, why: &str) {
        self.notes.push(note("dropped", subject, why));
    }

    /// Drops something that clients or the receivers of data will miss.
    pub(crate) fn lost(&mut self, subject: &str, why: &str) {
        self.notes.push(Note {
            impact: Impact::Behaviour,
            ..note("dropped", subject, why)
        });
    }

    /// Warns that the result starts, but discards data that the other broker forwards.
    pub(crate) fn incomplete(&mut self, subject: &str, why: &str) {
        self.notes.push(note("warning", subject, why));
    }

    /// Drops those of `names`, separated by spaces, that `section` has.
    pub(crate) fn drop_keys(&mut self, section: &mut Section, names: &str, why: &str) {
        for name in names.split_whitespace() {
            if section.take(name).is_some() {
                self.dropped(&section.key(name), why);
            }
        }
    }

    /// Drops all that is left of `section`.
    pub(crate) fn drop_rest(&mut self, section: &Section, why: &str) {
        for (path, _) in section.leaves() {
            self.dropped(&section.key(&path.join(".")), why);
        }
    }

    pub(crate) fn differs(&mut self, subject: &str, how: &str) {
        self.notes.push(note("differs", subject, how));
    }

    pub(crate) fn note(&mut self, subject: &str, message: &str) {
        self.notes.push(note("note", subject, message));
    }

    pub(crate) fn error(&mut self, subject: &str, why: &str) {
        self.errors.push(note("error", subject, why));
    }

    /// The settings as one object.
    pub(crate) fn tree(&self) -> Value {
        let mut tree = json!({});
        for (path, setting) in &self.settings {
            let place = path.iter().fold(&mut tree, |place, name| {
                if !place.is_object() {
                    *place = json!({});
                }
                &mut place[name]
            });
            *place = setting.value.clone();
        }
        tree
    }

    /// Validates the settings and renders the file, whose header names the source `broker`.
    pub(crate) fn finish(mut self, broker: &str) -> Result<Migration, MigrationError> {
        let config = self.errors.is_empty().then(|| self.validate()).flatten();
        let Some(config) = config else {
            let errors = self.errors;
            return Err(MigrationError { errors });
        };
        let tree = self.tree();
        let mut text = format!("# Translated from {broker} by `skein config migrate`.\n");
        text.push_str(&print(&tree));
        for line in print(&self.suggested.clone().into()).lines() {
            let comment = if line.is_empty() { "" } else { "# " };
            text.extend([comment, line, "\n"]);
        }
        if text.len() > OUTPUT_BYTES_MAX || count_keys(&tree) > KEYS_MAX {
            let why = format!("it has more than {OUTPUT_BYTES_MAX} bytes or {KEYS_MAX} keys");
            return Err(MigrationError::new("the translation", why));
        }
        self.differs(
            "sessions",
            "they are not in the configuration: a client whose session `skein cutover` does not copy must subscribe again",
        );
        let notes = self.notes;
        Ok(Migration {
            text,
            config,
            notes,
        })
    }

    /// Loads the settings, and drops the optional ones that Skein refuses.
    fn validate(&mut self) -> Option<Config> {
        loop {
            // Each setting is loaded as a change with its index in `by`, so that an error can be traced to it.
            let paths: Vec<_> = self.settings.keys().cloned().collect();
            let changes = self.settings.iter().enumerate();
            let changes = Changes(changes.map(|(at, it)| change(at, it)).collect());
            let findings = match broker_config::load_changed(None, &changes, []) {
                Ok(loaded) => return Some(loaded.config),
                Err(error) => error.findings,
            };
            let (mut errors, before) = (Vec::new(), self.settings.len());
            for Finding { origin, message } in &findings {
                let path = setting_index(origin).and_then(|at| paths.get(at));
                let setting = path.and_then(|path| self.settings.get(path));
                let from = setting.map_or("the translation", |it| &it.from).to_owned();
                match path.filter(|_| setting.is_some_and(|it| it.is_optional)) {
                    Some(path) => {
                        self.settings.remove(path);
                        self.lost(&from, &format!("in Skein, {message}"));
                    }
                    None => errors.push(note("error", &from, &format!("in Skein, {message}"))),
                }
            }
            if self.settings.len() == before {
                self.errors = errors;
                return None;
            }
        }
    }
}

fn change(position: usize, (path, setting): (&Vec<String>, &Setting)) -> (String, Change) {
    let quoted = path.iter().map(|name| json!(name).to_string());
    let change = Change {
        value: setting.value.to_string(),
        by: position.to_string(),
        at: String::new(),
        scope: Scope::default(),
    };
    (quoted.collect::<Vec<_>>().join("."), change)
}

fn setting_index(origin: &Origin) -> Option<usize> {
    match origin {
        Origin::Change { by, .. } => by.parse().ok(),
        Origin::Default | Origin::File { .. } | Origin::Variable { .. } => None,
    }
}
