//! Metadata that migrates with a session's records. Its keys are those of no record, so earlier versions skip it.

use store_model::{Record, Stays, UnixMillis};

/// Stays for which messages may be passed on, if they are not whole, and the one that ends now last; with the first piece of its rest.
const OWED: &[u8] = b"owed";

/// Where the session has been; with its receipts.
const STAYS: &[u8] = b"stays";

/// Hashes of messages that the session has got, and that an older one may bring again; with the last piece of its rest.
const TWINS: &[u8] = b"twins";

/// All that came before this time is in its rest; with the first piece of that.
const UNTIL: &[u8] = b"until";

/// One item of metadata about a migrating session.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum MigrationMetadata {
    Owed(Stays),
    Stays(Stays),
    Dedup(Vec<u64>),
    Until(UnixMillis),
}

impl MigrationMetadata {
    pub(crate) fn to_record(&self) -> Record {
        let (key, value) = match self {
            Self::Owed(stays) => (OWED, stays.to_bytes()),
            Self::Stays(stays) => (STAYS, stays.to_bytes()),
            Self::Dedup(all) => (TWINS, all.iter().flat_map(|it| it.to_le_bytes()).collect()),
            Self::Until(until) => (UNTIL, until.0.to_le_bytes().to_vec()),
        };
        (key.to_vec(), value)
    }

    /// `None` if the record is none, or damaged.
    pub(crate) fn from_record((key, value): &Record) -> Option<Self> {
        let (words, _) = value.as_chunks();
        let mut words = words.iter().map(|word| u64::from_le_bytes(*word));
        match &key[..] {
            OWED => Stays::from_bytes(value).ok().map(Self::Owed),
            STAYS => Stays::from_bytes(value).ok().map(Self::Stays),
            TWINS => Some(Self::Dedup(words.collect())),
            UNTIL => words.next().map(UnixMillis).map(Self::Until),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use store_model::{Family, Stored};

    use super::*;

    #[test]
    fn notes_come_back_and_are_no_records() {
        let notes = [
            MigrationMetadata::Owed(Stays::default()),
            MigrationMetadata::Stays(Stays::default()),
            MigrationMetadata::Dedup(Vec::new()),
            MigrationMetadata::Dedup(vec![1, u64::MAX]),
            MigrationMetadata::Until(UnixMillis(7)),
        ];
        for note in notes {
            let record = note.to_record();
            for family in [Family::Queue, Family::Receipts] {
                assert!(Stored::decode(family, &record.0, &record.1).is_err());
            }
            assert_eq!(MigrationMetadata::from_record(&record), Some(note));
        }
    }
}
