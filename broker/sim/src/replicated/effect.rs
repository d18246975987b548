//! What log entries do to the records, as a model for the net effect that a replica applies.

use std::collections::BTreeMap;

use store_model::{Family, Number, Operation, Refcount, Sink, WallClock, Writer};

/// The result of each record that is written.
#[derive(Default)]
pub(super) struct Effect(BTreeMap<(Family, Vec<u8>), Outcome>);

#[derive(PartialEq, Eq)]
enum Outcome {
    Added(i64),
    Deleted,
    Put(Vec<u8>),
}

impl Effect {
    pub(super) fn of<'a>(entries: impl IntoIterator<Item = &'a [u8]>) -> Self {
        let mut effect = Self::default();
        entries.into_iter().for_each(|data| effect.push(data));
        effect
    }

    pub(super) fn push(&mut self, data: &[u8]) {
        let (partition, index, data) = (0, 0, data.to_vec().into());
        let mut writer = Writer::new(WallClock::default(), Number(0), 0);
        writer.apply(
            &Operation::ApplyLog {
                partition,
                index,
                data,
            },
            self,
        );
    }

    /// Whether this is `all`, except for deleted queue entries and unreferenced bodies that no `earlier` entry has written.
    pub(super) fn is_net_of(&self, all: &Self, earlier: &Self) -> bool {
        let may_be_left_out = |record: &(Family, Vec<u8>), outcome: &Outcome| {
            let (family, key) = record;
            let body = [Family::Bodies, Family::Holders];
            let is_gone = *family == Family::Queue && *outcome == Outcome::Deleted
                || body.contains(family)
                    && all.count(key).is_some_and(|count| count <= 0)
                    && body
                        .iter()
                        .all(|it| !self.0.contains_key(&(*it, key.clone())));
            is_gone && !earlier.0.contains_key(record)
        };
        self.0.keys().all(|key| all.0.contains_key(key))
            && all.0.iter().all(|(key, outcome)| {
                let own = self.0.get(key);
                own.map_or_else(|| may_be_left_out(key, outcome), |own| own == outcome)
            })
    }

    fn count(&self, key: &[u8]) -> Option<i64> {
        match self.0.get(&(Family::Holders, key.to_vec()))? {
            Outcome::Added(count) => Some(*count),
            Outcome::Deleted => None,
            Outcome::Put(value) => Some(Refcount::decode(value).ok()?.0),
        }
    }
}

impl Sink for Effect {
    fn add(&mut self, family: Family, key: &[u8], refcount: Refcount) {
        let count = self.count(key).unwrap_or(0) + refcount.0;
        let outcome = self
            .0
            .entry((family, key.to_vec()))
            .or_insert(Outcome::Added(0));
        *outcome = match outcome {
            Outcome::Added(_) => Outcome::Added(count),
            Outcome::Deleted | Outcome::Put(_) => Outcome::Put(Refcount(count).to_bytes().into()),
        };
    }

    fn delete(&mut self, family: Family, key: &[u8]) {
        self.0.insert((family, key.to_vec()), Outcome::Deleted);
    }

    fn delete_range(&mut self, _: Family, _: &[u8], _: &[u8]) {
        unreachable!("log entries delete no ranges");
    }

    fn put(&mut self, family: Family, key: &[u8], value: &[u8]) {
        self.0
            .insert((family, key.to_vec()), Outcome::Put(value.into()));
    }
}
