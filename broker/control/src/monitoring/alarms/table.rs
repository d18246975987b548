//! The table of active and cleared alarms.

use core::time::Duration;
use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};
use store_model::UnixMillis;

use super::conditions::{Condition, State};
use super::severity::Severity;

/// Maximum number of cleared alarms kept. Full: the oldest is dropped.
const PAST_MAX: usize = 1000;

/// How long a condition must stay good before its alarm is cleared.
const CLEAR_DELAY: Duration = Duration::from_secs(30);

/// An active or cleared alarm.
#[derive(Clone, Debug, Deserialize, PartialEq, Eq, Serialize)]
pub struct Alarm {
    /// The name, such as `high_cpu_usage`. If there can be several of a kind, a slash and the subject follow.
    pub name: Box<str>,
    /// The latest description.
    pub message: String,
    /// The measured values.
    pub details: BTreeMap<Box<str>, u64>,
    /// When it was activated, in Unix milliseconds.
    pub since: u64,
    /// When it was cleared; `None` while it is active.
    pub until: Option<u64>,
}

impl Alarm {
    /// Its severity, which follows from its kind: the name without the subject.
    #[must_use]
    pub fn severity(&self) -> Severity {
        Severity::of(self.name.split(['/', ':']).next().unwrap_or_default())
    }
}

/// All alarms.
#[derive(Debug, Default, Deserialize, Serialize)]
pub(super) struct AlarmTable {
    active: BTreeMap<Box<str>, Alarm>,
    /// Cleared alarms, oldest first.
    past: VecDeque<Alarm>,
    /// When each bad condition turned bad.
    #[serde(skip)]
    bad: BTreeMap<Box<str>, Duration>,
    /// When the condition of each still active alarm turned good.
    #[serde(skip)]
    good: BTreeMap<Box<str>, Duration>,
}

impl AlarmTable {
    /// Applies `conditions` at wall time `now` and monotonic time `at`. Returns the alarms that were activated or cleared.
    pub(super) fn evaluate(
        &mut self,
        conditions: Vec<Condition>,
        UnixMillis(now): UnixMillis,
        at: Duration,
    ) -> Vec<Alarm> {
        let mut changed = Vec::new();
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
                    } else if at.saturating_sub(since) >= condition.delay {
                        let alarm = Alarm {
                            name: condition.name,
                            message: condition.message,
                            details: condition.details,
                            since: now,
                            until: None,
                        };
                        self.active.insert(alarm.name.clone(), alarm.clone());
                        changed.push(alarm);
                    }
                }
                State::Neutral => {
                    self.good.remove(name);
                    self.bad.remove(name);
                    ended.retain(|other| other != name);
                }
                State::Good => drop(self.bad.remove(name)),
            }
        }
        for name in ended {
            let since = *self.good.entry(name.clone()).or_insert(at);
            if at.saturating_sub(since) >= CLEAR_DELAY
                && let Some(mut alarm) = self.active.remove(&name)
            {
                self.good.remove(&name);
                alarm.until = Some(now);
                self.past.push_back(alarm.clone());
                changed.push(alarm);
            }
        }
        while self.past.len() > PAST_MAX {
            self.past.pop_front();
        }
        changed
    }

    /// The active alarms, sorted by name.
    pub(super) fn active(&self) -> Vec<Alarm> {
        self.active.values().cloned().collect()
    }

    /// The cleared alarms, newest first.
    pub(super) fn past(&self) -> Vec<Alarm> {
        self.past.iter().rev().cloned().collect()
    }

    /// Deletes the cleared alarms.
    pub(super) fn clear_history(&mut self) {
        self.past.clear();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn condition(name: &str, state: State, delay_s: u64) -> Condition {
        Condition {
            name: name.into(),
            state,
            delay: Duration::from_secs(delay_s),
            message: format!("{state:?}"),
            details: BTreeMap::new(),
        }
    }

    /// Applies one state every ten seconds, and marks where the alarm is activated (`+`) and cleared (`-`).
    fn transitions(delay_s: u64, states: &[State]) -> String {
        let mut table = AlarmTable::default();
        let step = |(number, state): (u64, &State)| {
            let condition = condition("a", *state, delay_s);
            let at = Duration::from_secs(number * 10);
            let changed = table.evaluate(vec![condition], UnixMillis(number), at);
            match &*changed {
                [] => '.',
                [alarm] if alarm.until.is_none() => '+',
                [_, ..] => '-',
            }
        };
        (0..).zip(states).map(step).collect()
    }

    #[test]
    fn alarms_activate_and_clear_after_their_delays() {
        use State::{Bad, Good, Neutral};
        let calm = [Good; 4];
        assert_eq!(
            transitions(0, &[&[Good, Bad, Bad], &calm[..]].concat()),
            ".+....-"
        );
        assert_eq!(
            transitions(30, &[&[Bad; 5], &calm[..]].concat()),
            "...+....-"
        );
        // A flapping condition neither activates nor clears an alarm.
        assert_eq!(
            transitions(30, &[Bad, Good, Bad, Bad, Neutral, Bad, Bad, Bad]),
            "........"
        );
        let flapping = [Bad, Good, Good, Good, Neutral, Good, Good, Good, Good];
        assert_eq!(transitions(0, &flapping), "+.......-");
        assert_eq!(
            transitions(0, &[Bad, Good, Good, Good, Bad, Good, Good, Good, Good]),
            "+.......-"
        );
    }

    #[test]
    fn an_alarm_clears_when_its_condition_disappears() {
        let mut table = AlarmTable::default();
        let observation = |table: &mut AlarmTable, all: Vec<Condition>, s: u64| {
            table
                .evaluate(all, UnixMillis(s * 1000), Duration::from_secs(s))
                .len()
        };
        let gone = || vec![condition("node_down/b", State::Bad, 0)];
        assert_eq!(observation(&mut table, gone(), 0), 1);
        assert_eq!(observation(&mut table, Vec::new(), 10), 0);
        assert_eq!(observation(&mut table, Vec::new(), 40), 1);
        assert!(table.active().is_empty());
        let past = table.past();
        assert_eq!((past[0].since, past[0].until), (0, Some(40_000)));
        table.clear_history();
        assert!(table.past().is_empty());
    }

    #[test]
    fn the_alarm_history_is_bounded() {
        let mut table = AlarmTable::default();
        for number in 0..=PAST_MAX as u64 {
            let at = Duration::from_hours(number);
            let bad = vec![condition("a", State::Bad, 0)];
            table.evaluate(bad, UnixMillis(number), at);
            table.evaluate(Vec::new(), UnixMillis(number), at + CLEAR_DELAY / 2);
            table.evaluate(Vec::new(), UnixMillis(number), at + CLEAR_DELAY * 2);
        }
        let past = table.past();
        assert_eq!((past.len(), past[0].since), (PAST_MAX, PAST_MAX as u64));
    }
}
