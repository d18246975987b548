//! Which logs a database still needs, read from its manifest without opening it.

use std::fs;
use std::path::Path;

use super::records;

/// The lowest log number that recovery replays; `None` if there is no readable manifest.
pub(super) fn first_live_log(database: &Path) -> Option<u64> {
    let name = fs::read_to_string(database.join("CURRENT")).ok()?;
    let mut first = None;
    let read = records::read(&database.join(name.trim_end()), 0, &mut |edit| {
        first = first.max(Some(min_log_number(edit.bytes).unwrap_or(0)));
        Ok(())
    });
    read.ok().and(first)
}

/// The field `min_log_number_to_keep` of a version edit. Only the tags named here are written before it.
fn min_log_number(mut edit: &[u8]) -> Option<u64> {
    const COMPARATOR: u64 = 1;
    const LOG_NUMBER: u64 = 2;
    const NEXT_FILE_NUMBER: u64 = 3;
    const PREVIOUS_LOG_NUMBER: u64 = 9;
    const MIN_LOG_NUMBER: u64 = 10;
    const MAX_COLUMN_FAMILY: u64 = 203;
    const DATABASE_ID: u64 = (1 << 13) + 1;
    loop {
        let (tag, value) = (varint(&mut edit)?, varint(&mut edit)?);
        match tag {
            MIN_LOG_NUMBER => return Some(value),
            COMPARATOR | DATABASE_ID => edit = edit.get(usize::try_from(value).ok()?..)?,
            LOG_NUMBER | NEXT_FILE_NUMBER | PREVIOUS_LOG_NUMBER | MAX_COLUMN_FAMILY => {}
            _ => return None,
        }
    }
}

fn varint(bytes: &mut &[u8]) -> Option<u64> {
    let mut value = 0;
    for shift in (0..64).step_by(7) {
        let (byte, rest) = bytes.split_first()?;
        *bytes = rest;
        value |= u64::from(byte & 0x7f) << shift;
        if byte & 0x80 == 0 {
            return Some(value);
        }
    }
    None
}
