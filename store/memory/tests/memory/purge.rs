//! Purging of ended sessions.

use std::cell::RefCell;
use std::convert::Infallible;
use std::ops::Bound;

use store_memory::Image;
use store_model::limits::SWEEP_CHUNK;
use store_model::{EntryKey, Family, Gc, Number, Operation, Source, Visit, WallClock, Writer};

use crate::operations::enqueue;

/// An image that records where each scan of a family starts.
struct Watched {
    image: Image,
    family: Family,
    searches: RefCell<Vec<Option<Vec<u8>>>>,
}

impl Source for Watched {
    type Error = Infallible;

    fn last_key(&self, family: Family, prefix: &[u8]) -> Result<Option<Vec<u8>>, Infallible> {
        self.image.last_key(family, prefix)
    }

    fn value(&self, family: Family, key: &[u8]) -> Result<Option<Vec<u8>>, Infallible> {
        Source::value(&self.image, family, key)
    }

    fn walk(
        &self,
        family: Family,
        prefix: &[u8],
        from: Bound<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), Infallible> {
        if family == self.family {
            let from = match from {
                Bound::Unbounded => None,
                Bound::Included(key) | Bound::Excluded(key) => Some(key.to_vec()),
            };
            self.searches.borrow_mut().push(from);
        }
        self.image.walk(family, prefix, from, visit)
    }
}

#[test]
fn the_tombstone_scan_resumes_and_wraps_around() {
    let mut writer = Writer::new(WallClock::default(), Number(100), 8);
    let (mut gc, mut image) = (Gc::new(), Image::default());
    let end = |session: u64, gc: &mut Gc, writer: &mut Writer, image: &mut Image| {
        let session = Number(session);
        let ended = Operation::DropSession { session };
        gc.note(&ended);
        writer.apply(&ended, image);
    };
    for session in [5, 6, 7] {
        end(session, &mut gc, &mut writer, &mut image);
    }
    let mut searches = Vec::new();
    for piece in 0..7 {
        if piece == 3 {
            end(1, &mut gc, &mut writer, &mut image);
        }
        let watched = Watched {
            image: image.clone(),
            family: Family::Dropped,
            searches: RefCell::default(),
        };
        let Ok(()) = gc.write(&watched, &mut writer, &mut image);
        searches.push(watched.searches.into_inner());
    }
    let key = |session: u64| Some(session.to_be_bytes().to_vec());
    let expected = [
        // The first step is the startup sweep.
        Vec::new(),
        vec![None],
        vec![key(5)],
        vec![key(6)],
        vec![key(7), None],
        vec![key(1), None],
        Vec::new(),
    ];
    assert_eq!(searches, expected);
    assert_eq!(image.prefixed(Family::Dropped, &[]).count(), 0);
}

#[test]
fn a_purge_resumes_at_its_cursor() {
    const ENTRIES: u64 = 2_500;
    let mut writer = Writer::new(WallClock::default(), Number(9_000), 8);
    let (mut gc, mut image) = (Gc::new(), Image::default());
    for number in 1_000..1_000 + ENTRIES {
        writer.apply(&enqueue(number, &[7], 0), &mut image);
    }
    let session = Number(7);
    writer.apply(&Operation::DropSession { session }, &mut image);
    let mut searches = Vec::new();
    for _ in 0..5 {
        let watched = Watched {
            image: image.clone(),
            family: Family::Queue,
            searches: RefCell::default(),
        };
        let Ok(()) = gc.write(&watched, &mut writer, &mut image);
        searches.extend(watched.searches.into_inner());
    }
    let key = |number: u64| {
        let (priority, number) = (0, Number(number));
        let mut bytes = Vec::new();
        let place = EntryKey {
            session,
            priority,
            number,
        };
        place.write_to(&mut bytes);
        Some(bytes)
    };
    let piece = SWEEP_CHUNK as u64;
    assert_eq!(searches, [None, key(999 + piece), key(999 + 2 * piece)]);
    assert_eq!(image.prefixed(Family::Queue, &[]).count(), 0);
    assert_eq!(image.prefixed(Family::Dropped, &[]).count(), 0);
}
