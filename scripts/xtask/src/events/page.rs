//! The public page: every event with its code, and what to do about it.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::Advice;
use super::call::{Event, Level};

const INTRODUCTION: &str = "\
# Log events

Each record of the broker's [log](operating.md#logging) has a stable `code`. Messages can change, so match on the code in
scripts and alerts. Third-party libraries may log warnings without a code.

```sh
journalctl -u skein -o cat | grep 'code=\"store_full\"'
```
";

/// The whole page.
pub(super) fn write(events: &[Event], advice: &Advice) -> String {
    let mut page = String::from(INTRODUCTION);
    for (level, _) in Level::ALL {
        let events = events.iter().filter(|event| event.level == level);
        let events = events.map(|event| (&event.code, &event.message));
        let events = events.collect::<BTreeMap<_, _>>();
        if events.is_empty() {
            continue;
        }
        let (title, more) = match level {
            Level::Error => ("Errors", "what to do"),
            Level::Warn => ("Warnings", "what to do"),
            Level::Info => ("Information", "notes"),
            Level::Debug => ("With `skein log debug`", "notes"),
            Level::Trace => ("With `skein log trace`", "notes"),
        };
        // Writing to a `String` cannot fail.
        _ = write!(
            page,
            "\n## {title}\n\n| code | message | {more} |\n| --- | --- | --- |\n"
        );
        for (code, message) in events {
            let advice = advice.get(code).map_or("", |text| text.as_str());
            _ = writeln!(page, "| `{code}` | {} | {advice} |", escape(message));
        }
    }
    page
}

fn escape(text: &str) -> String {
    text.replace('|', "\\|")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn events_are_deduplicated_and_sorted_by_level_and_code() {
        let event = |level, code: &str, message: &str| Event {
            level,
            code: code.to_owned(),
            message: message.to_owned(),
            path: String::new(),
            line: 1,
        };
        let events = [
            event(Level::Info, "b", "It is"),
            event(Level::Warn, "c", "x|y is full"),
            event(Level::Info, "a", "It was"),
            event(Level::Info, "b", "It is"),
        ];
        let advice = Advice::from([("c".to_owned(), "Wait.".to_owned())]);
        let page = write(&events, &advice);
        let rows = page.lines().filter(|line| line.starts_with("| `"));
        let expected = [
            "| `c` | x\\|y is full | Wait. |",
            "| `a` | It was |  |",
            "| `b` | It is |  |",
        ];
        assert!(rows.eq(expected), "{page}");
    }
}
