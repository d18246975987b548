//! The metric names that Sparkplug B birth certificates have given to aliases.

use std::collections::BTreeMap;

use crate::limits::ALIAS_BYTES_MAX;

/// What an entry is assumed to cost besides its text.
const TABLE_OVERHEAD: usize = 192;
const NAME_OVERHEAD: usize = 48;

/// One table of aliases per edge node and per device.
#[derive(Debug, Default)]
pub(crate) struct Aliases {
    tables: BTreeMap<Box<[u8]>, Table>,
    /// The keys of the tables, least recently used first.
    by_use: BTreeMap<u64, Box<[u8]>>,
    uses: u64,
    bytes: usize,
}

#[derive(Debug)]
struct Table {
    names: Names,
    last_use: u64,
    bytes: usize,
}

pub(crate) type Names = BTreeMap<u64, Box<[u8]>>;

impl Aliases {
    /// Replaces the table of `owner`, an edge node or a device, and evicts the least recently used
    /// ones to make room.
    pub(crate) fn replace(&mut self, owner: &[u8], names: Names) {
        self.remove(owner);
        let text: usize = names.values().map(|name| name.len() + NAME_OVERHEAD).sum();
        let bytes = text + 2 * owner.len() + TABLE_OVERHEAD;
        if names.is_empty() || bytes > ALIAS_BYTES_MAX {
            return;
        }
        while self.bytes + bytes > ALIAS_BYTES_MAX
            && let Some((_, oldest)) = self.by_use.pop_first()
        {
            self.remove(&oldest);
        }
        self.uses += 1;
        self.bytes += bytes;
        self.by_use.insert(self.uses, owner.into());
        let table = Table {
            names,
            last_use: self.uses,
            bytes,
        };
        self.tables.insert(owner.into(), table);
    }

    /// The table of `owner`, which becomes the most recently used.
    pub(crate) fn names(&mut self, owner: &[u8]) -> Option<&Names> {
        let table = self.tables.get_mut(owner)?;
        let key = self.by_use.remove(&table.last_use)?;
        self.uses += 1;
        table.last_use = self.uses;
        self.by_use.insert(self.uses, key);
        Some(&table.names)
    }

    fn remove(&mut self, owner: &[u8]) {
        if let Some(table) = self.tables.remove(owner) {
            self.by_use.remove(&table.last_use);
            self.bytes -= table.bytes;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_table_is_evicted_at_the_limit() {
        let names = |bytes| Names::from([(1, vec![b'x'; bytes].into())]);
        let mut aliases = Aliases::default();
        aliases.replace(b"a", names(ALIAS_BYTES_MAX / 3));
        aliases.replace(b"b", names(ALIAS_BYTES_MAX / 3));
        assert!(aliases.names(b"a").is_some());
        aliases.replace(b"c", names(ALIAS_BYTES_MAX / 3));
        aliases.replace(b"d", names(ALIAS_BYTES_MAX));
        let known = [b"a", b"b", b"c", b"d"].map(|owner| aliases.names(owner).is_some());
        assert_eq!(known, [true, false, true, false]);
        aliases.replace(b"a", Names::new());
        aliases.replace(b"c", Names::new());
        assert_eq!((aliases.bytes, aliases.by_use.len()), (0, 0));
    }
}
