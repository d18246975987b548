//! The public page: every event with its code, and what to do about it.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use super::Advice;
use super::call::{Event, Level};

const INTRODUCTION: &str = "\
# Events of the log

Each record of the broker's [log](operating.md#logging) has a `code`, which stays when its words change: scripts and alerts can go by
it. Libraries that the broker is made of may log warnings without one.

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
            Level::Error => ("Errors: something is broken", "what to do"),
            Level::Warn => ("Warnings: somebody should look this week", "what to do"),
            Level::Info => ("Information", "good to know"),
            Level::Debug => ("With `skein log debug`", "good to know"),
            Level::Trace => ("With `skein log trace`", "good to know"),
        };
        // A string takes everything.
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
    fn events_stand_once_by_level_and_code() {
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
