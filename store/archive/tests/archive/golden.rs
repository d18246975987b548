//! An archive of each version, which every later program must read.

use std::convert::Infallible;

use store_archive::{Attachment, Item, export_with};
use store_memory::Image;
use store_model::{BufferEntry, BufferKey, Family, Number, Sink, Stored, StreamItem, UnixMillis};

use crate::record::{archive, read, store};

/// Each frame in hexadecimal, header first.
const VERSION_1: &str = include_str!("version_1.txt");

const VERSION_2: &str = include_str!("version_2.txt");

const VERSION_3: &str = include_str!("version_3.txt");

/// Written by a broker with two messages in a stream that has a reader, in a last-value stream and in a queue.
const VERSION_4: &str = include_str!("version_4.txt");

fn unhex(line: &str) -> Vec<u8> {
    let digits: Vec<_> = line.chars().map(|digit| digit.to_digit(16)).collect();
    let byte = |pair: &[Option<u32>]| {
        let value = pair
            .iter()
            .fold(0, |value, digit| 16 * value + digit.expect("a digit"));
        u8::try_from(value).expect("two digits")
    };
    digits.chunks(2).map(byte).collect()
}

#[test]
fn an_archive_of_version_1_is_read() {
    let bytes: Vec<u8> = VERSION_1.lines().flat_map(unhex).collect();
    let mut records = Image::default();
    let (header, count) = read(&bytes, &mut |item| {
        if let Item::Record {
            family, key, value, ..
        } = item
        {
            records.put(family, key, value);
        }
    })
    .expect("the data is intact");
    assert_eq!((header.next.0, header.seed.0), (15, 5));
    let store = store();
    for family in Family::ALL {
        if store_archive::FAMILIES.contains(&family) {
            let (found, wanted) = (records.prefixed(family, &[]), store.prefixed(family, &[]));
            assert!(found.eq(wanted), "{family:?}");
        }
    }
    assert_eq!(count, VERSION_1.lines().count() - 2);
    // The encoder still produces the same bytes.
    assert_eq!(archive(&store), bytes);
}

#[test]
fn an_archive_of_version_2_is_read_with_its_attachments() {
    let attachments = [
        Attachment::File {
            path: "changes.json",
            chunk: b"{}",
        },
        Attachment::Entry {
            path: "users",
            key: b"alice",
            value: b":$plain$x",
        },
    ];
    let bytes: Vec<u8> = VERSION_2.lines().flat_map(unhex).collect();
    let mut expected = attachments.iter();
    let (_, count) = read(&bytes, &mut |item| {
        if let Item::Attachment(found) = item {
            assert_eq!(Some(&found), expected.next());
        }
    })
    .expect("the data is intact");
    assert_eq!(expected.next(), None);
    assert_eq!(count, VERSION_1.lines().count() - 2 + attachments.len());
    let mut written = Vec::new();
    let exported = export_with(
        &store(),
        |attach| attachments.into_iter().try_for_each(attach),
        &mut |more| {
            written.extend_from_slice(more);
            Ok::<(), Infallible>(())
        },
    );
    assert_eq!(
        exported.expect("an image can be read").bytes,
        bytes.len() as u64
    );
    assert_eq!(written, bytes);
    for at in 0..bytes.len() {
        let mut changed = bytes.clone();
        changed[at] ^= 1;
        assert!(read(&changed, &mut |_| {}).is_err(), "byte {at}");
    }
}

#[test]
fn an_archive_of_version_3_has_the_action_buffers() {
    let (mut store, mut key, mut value) = (store(), Vec::new(), Vec::new());
    let (action, position) = ("http:a", Number(14));
    BufferKey { action, position }.write_to(&mut key);
    let entry = BufferEntry {
        order_key: 7,
        created: UnixMillis(1_000),
        rule: "hot",
        output: b"\0out",
    };
    entry.write(&key, &mut value);
    store.put(Family::Buffers, &key, &value);
    let bytes: Vec<u8> = VERSION_3.lines().flat_map(unhex).collect();
    assert_eq!(archive(&store), bytes);
    let mut found = Vec::new();
    read(&bytes, &mut |item| {
        if let Item::Record {
            family: Family::Buffers,
            key,
            value,
            ..
        } = item
        {
            found.push((key.to_vec(), value.to_vec()));
        }
    })
    .expect("the data is intact");
    assert_eq!(found, [(key, value)]);
}

#[test]
fn an_archive_of_version_4_has_the_streams_and_their_readers() {
    let bytes: Vec<u8> = VERSION_4.lines().flat_map(unhex).collect();
    let (mut messages, mut heads, mut latest, mut readers) = (0, 0, Vec::new(), Vec::new());
    read(&bytes, &mut |item| {
        let Item::Record { stored, .. } = item else {
            return;
        };
        messages += u32::from(matches!(stored, Stored::Stream(_, StreamItem::Entry(_))));
        heads += u32::from(matches!(stored, Stored::Stream(_, StreamItem::Head(_))));
        if let Stored::Stream(_, StreamItem::Latest(summary)) = stored {
            latest.push(summary.offset);
        } else if let Stored::Subscription(_, _, subscription) = stored {
            readers.extend(subscription.position);
        }
    })
    .expect("the data is intact");
    assert_eq!((messages, heads, latest, readers.len()), (5, 3, vec![1], 1));
}
