//! Which alarms there are and were.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};
use store_model::UnixMillis;

use super::conditions::{Condition, State};

/// Alarms that are over and remembered. Full: the oldest is forgotten.
const PAST_MAX: usize = 1000;

/// For how long all has to be well before an alarm is over.
const QUIET: Duration = Duration::from_secs(30);

/// Something that is or was the matter.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct Alarm {
    /// What it is, such as `high_cpu_usage`; with what it is about behind a slash if there can be several.
    pub name: Box<str>,
    /// The same for people, as it was last.
    pub message: String,
    /// The figures behind that.
    pub details: BTreeMap<Box<str>, u64>,
    /// Since when, milliseconds since 1970.
    pub since: u64,
    /// Until when; `None`: it still is.
    pub until: Option<u64>,
}

/// All alarms.
#[derive(Debug, Default, Deserialize, Serialize)]
pub(super) struct AlarmTable {
    active: BTreeMap<Box<str>, Alarm>,
    /// The newest last.
    past: VecDeque<Alarm>,
    /// Since when something is bad that is no alarm yet.
    #[serde(skip)]
    bad: BTreeMap<Box<str>, Duration>,
    /// Since when something is well that is still an alarm.
    #[serde(skip)]
    good: BTreeMap<Box<str>, Duration>,
}

impl AlarmTable {
    /// Takes in how everything is at a time, by the clock and by one that is never set. Gives alarms that begin or end.
    pub(super) fn judge(
        &mut self,
        conditions: Vec<Condition>,
        UnixMillis(now): UnixMillis,
        at: Duration,
    ) -> Vec<Alarm> {
        let mut remote = Vec::new();
        let mut ended: Vec<Box<str>> = self.active.keys().cloned().collect();
        for condition in conditions {
            let name = &condition.name;
            match condition.state {
                State::Bad => {
                    self.good.remove(name);
                    let since = *self.bad.entry(name.clone()).or_insert(at);
                    ended.retain(|other| other != name);
                    if let Some(alarm) = self.active.get_mut(name) {
                        alarm.message = condition.message;
                        alarm.details = condition.details;
                    } else if at.saturating_sub(since) >= condition.patience {
                        let alarm = Alarm {
                            name: condition.name,
                            message: condition.message,
                            details: condition.details,
                            since: now,
                            until: None,
                        };
                        self.active.insert(alarm.name.clone(), alarm.clone());
                        remote.push(alarm);
                    }
                }
                State::Between => {
                    self.good.remove(name);
                    self.bad.remove(name);
                    ended.retain(|other| other != name);
                }
                State::Good => drop(self.bad.remove(name)),
            }
        }
        for name in ended {
            let since = *self.good.entry(name.clone()).or_insert(at);
            if at.saturating_sub(since) >= QUIET
                && let Some(mut alarm) = self.active.remove(&name)
            {
                self.good.remove(&name);
                alarm.until = Some(now);
                self.past.push_back(alarm.clone());
                remote.push(alarm);
            }
        }
        while self.past.len() > PAST_MAX {
            self.past.pop_front();
        }
        remote
    }

    /// Those that are there, by name.
    pub(super) fn active(&self) -> Vec<Alarm> {
        self.active.values().cloned().collect()
    }

    /// Those that are over, the newest first.
    pub(super) fn past(&self) -> Vec<Alarm> {
        self.past.iter().rev().cloned().collect()
    }

    /// Forgets those that are over.
    pub(super) fn forget(&mut self) {
        self.past.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn condition(name: &str, state: State, patience_s: u64) -> Condition {
        Condition {
            name: name.into(),
            state,
            patience: Duration::from_secs(patience_s),
            message: format!("{state:?}"),
            details: BTreeMap::new(),
        }
    }

    /// What begins (`+`) or ends (`-`) with each state, one every ten seconds.
    fn story(patience_s: u64, states: &[State]) -> String {
        let mut table = AlarmTable::default();
        let step = |(number, state): (u64, &State)| {
            let condition = condition("a", *state, patience_s);
            let at = Duration::from_secs(number * 10);
            let remote = table.judge(vec![condition], UnixMillis(number), at);
            match &*remote {
                [] => '.',
                [alarm] if alarm.until.is_none() => '+',
                [_, ..] => '-',
            }
        };
        (0..).zip(states).map(step).collect()
    }

    #[test]
    fn alarms_begin_and_end_with_patience() {
        use State::{Bad, Between, Good};
        let calm = [Good; 4];
        assert_eq!(
            story(0, &[&[Good, Bad, Bad], &calm[..]].concat()),
            ".+....-"
        );
        assert_eq!(story(30, &[&[Bad; 5], &calm[..]].concat()), "...+....-");
        // What comes and goes is none, and ends none.
        assert_eq!(
            story(30, &[Bad, Good, Bad, Bad, Between, Bad, Bad, Bad]),
            "........"
        );
        let wavering = [Bad, Good, Good, Good, Between, Good, Good, Good, Good];
        assert_eq!(story(0, &wavering), "+.......-");
        assert_eq!(
            story(0, &[Bad, Good, Good, Good, Bad, Good, Good, Good, Good]),
            "+.......-"
        );
    }

    #[test]
    fn what_is_not_looked_at_any_more_ends() {
        let mut table = AlarmTable::default();
        let observation = |table: &mut AlarmTable, all: Vec<Condition>, s: u64| {
            table
                .judge(all, UnixMillis(s * 1000), Duration::from_secs(s))
                .len()
        };
        let gone = || vec![condition("node_down/b", State::Bad, 0)];
        assert_eq!(observation(&mut table, gone(), 0), 1);
        assert_eq!(observation(&mut table, Vec::new(), 10), 0);
        assert_eq!(observation(&mut table, Vec::new(), 40), 1);
        assert!(table.active().is_empty());
        let past = table.past();
        assert_eq!((past[0].since, past[0].until), (0, Some(40_000)));
        table.forget();
        assert!(table.past().is_empty());
    }

    #[test]
    fn the_past_has_an_end() {
        let mut table = AlarmTable::default();
        for number in 0..=PAST_MAX as u64 {
            let at = Duration::from_hours(number);
            let bad = vec![condition("a", State::Bad, 0)];
            table.judge(bad, UnixMillis(number), at);
            table.judge(Vec::new(), UnixMillis(number), at + QUIET / 2);
            table.judge(Vec::new(), UnixMillis(number), at + QUIET * 2);
        }
        let past = table.past();
        assert_eq!((past.len(), past[0].since), (PAST_MAX, PAST_MAX as u64));
    }
}
