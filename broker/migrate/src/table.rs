//! Translates settings by the rows of a table.

use serde_json::Value;

use crate::draft::Draft;
use crate::section::{Section, text};

/// Converts a value to Skein's notation.
pub(crate) type Convert = fn(&Value) -> Value;

/// Names of settings, separated by spaces, and what becomes of them. A name also covers the keys below it, and `*` stands
/// for any one part. The first row that matches applies.
pub(crate) type Row = (&'static str, Action);

/// What becomes of a setting.
pub(crate) enum Action {
    /// Skein has the same key. A value that it refuses is an error.
    Keep,
    /// The same with a converted value.
    KeepAs(Convert),
    /// Skein has the same key, and it does not restrict access. A value that Skein refuses is dropped.
    Try,
    /// Like [`Self::KeepAs`], under another key.
    Move(&'static str, Convert),
    /// Like [`Self::Try`], under another key and converted.
    TryMove(&'static str, Convert),
    /// Another action, and how the meaning differs.
    Differs(&'static Action, &'static str),
    /// It does not restrict access, and is dropped for this reason.
    Drop(&'static str),
    /// Like [`Self::Drop`], for a setting that clients will miss.
    Lose(&'static str),
    /// It restricts access and can't be translated, so it must be off.
    Off(&'static str),
}

/// The reason for a setting that affects only performance. Never use it for keys that are not listed.
pub(crate) const ONLY_TUNING: &str = "tuning that Skein does not have";
/// The reason for a setting that changes behaviour, or might.
pub(crate) const NO_SETTING: &str = "Skein does not have this setting, and may behave differently";

pub(crate) const TUNING: Action = Action::Drop(ONLY_TUNING);
pub(crate) const MISSING: Action = Action::Drop(NO_SETTING);
pub(crate) const UNSUPPORTED: Action = Action::Lose("Skein does not have this feature");

const UNKNOWN: &str =
    "unknown setting or value, which might restrict access; if it does not, remove it";

/// Translates all that is left of `section` to the keys below `to`. A setting without a row is an error.
pub(crate) fn apply(rows: &[Row], section: &Section, to: &str, draft: &mut Draft) {
    for (path, value) in section.leaves() {
        let from = section.key(&path.join("."));
        let mut rows = rows.iter();
        let row = rows.find(|(names, _)| names.split_whitespace().any(|name| covers(name, &path)));
        match row {
            Some((_, action)) => perform(action, (&from, value), (to, &path), draft),
            None => draft.error(&from, UNKNOWN),
        }
    }
}

/// Reports all that is left of `section` as unknown.
pub(crate) fn refuse_rest(section: &Section, draft: &mut Draft) {
    apply(&[], section, "", draft);
}

fn covers(name: &str, path: &[String]) -> bool {
    let mut parts = name.split('.').enumerate();
    parts.all(|(at, part)| path.get(at).is_some_and(|own| part == "*" || part == own))
}

fn perform(
    action: &Action,
    (from, value): (&str, &Value),
    (to, path): (&str, &[String]),
    draft: &mut Draft,
) {
    let above = to.split_terminator('.').map(str::to_owned);
    let same = || above.clone().chain(path.iter().cloned()).collect();
    let other = |key: &str| -> Vec<String> {
        above
            .clone()
            .chain(key.split('.').map(str::to_owned))
            .collect()
    };
    match action {
        Action::Keep => draft.put(same(), value.clone(), from, false),
        Action::KeepAs(convert) => draft.put(same(), convert(value), from, false),
        Action::Try => draft.put(same(), value.clone(), from, true),
        Action::Move(key, convert) => draft.put(other(key), convert(value), from, false),
        Action::TryMove(key, convert) => {
            draft.put(other(key), convert(value), from, true);
        }
        Action::Differs(action, how) => {
            perform(action, (from, value), (to, path), draft);
            draft.differs(from, how);
        }
        Action::Drop(why) => draft.dropped(from, why),
        Action::Lose(why) => draft.lost(from, why),
        Action::Off(why) => {
            if !["", "[]", "disabled", "false"].contains(&text(value).as_str()) {
                draft.error(from, why);
            }
        }
    }
}

pub(crate) fn unchanged(value: &Value) -> Value {
    value.clone()
}

/// For limits where 0 or -1 means none.
pub(crate) fn unlimited(value: &Value) -> Value {
    match text(value).as_str() {
        "0" | "0s" | "-1" | "disabled" => "infinity".into(),
        _ => value.clone(),
    }
}

/// A packet size, up to the largest that MQTT can encode, which 0 also means.
pub(crate) fn packet_size(value: &Value) -> Value {
    match text(value).as_str() {
        "0" | "256MB" | "256mb" | "268435456" => "268435455B".into(),
        _ => value.clone(),
    }
}

/// For a number of seconds.
pub(crate) fn seconds(value: &Value) -> Value {
    match value.as_i64() {
        Some(0) => "infinity".into(),
        Some(seconds) => format!("{seconds}s").into(),
        None => value.clone(),
    }
}
