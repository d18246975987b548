//! Writes and parses times by formats with `%` placeholders.

use jiff::Timestamp;
use jiff::civil::DateTime;
use jiff::tz::Offset;

use crate::buffer::Buffer;
use crate::error::Result;

#[derive(Clone, Copy)]
enum Item {
    Literal(u8),
    /// The year, month, day, hour, minute or second: its position in that order, and its digits.
    Number(usize, usize),
    /// The fraction of a second, with so many digits.
    Fraction(u32),
    /// The UTC offset, with so many colons.
    Offset(u8),
}

const PLACEHOLDERS: [(&[u8], Item); 12] = [
    (b"%Y", Item::Number(0, 4)),
    (b"%m", Item::Number(1, 2)),
    (b"%d", Item::Number(2, 2)),
    (b"%H", Item::Number(3, 2)),
    (b"%M", Item::Number(4, 2)),
    (b"%S", Item::Number(5, 2)),
    (b"%N", Item::Fraction(9)),
    (b"%6N", Item::Fraction(6)),
    (b"%3N", Item::Fraction(3)),
    (b"%z", Item::Offset(0)),
    (b"%:z", Item::Offset(1)),
    (b"%::z", Item::Offset(2)),
];

fn items(mut format: &[u8]) -> impl Iterator<Item = Item> {
    core::iter::from_fn(move || {
        let known = PLACEHOLDERS
            .iter()
            .find(|(text, _)| format.starts_with(text));
        let Some(&(text, item)) = known else {
            return format.split_off_first().copied().map(Item::Literal);
        };
        format = &format[text.len()..];
        Some(item)
    })
}

pub(super) fn write(
    out: &mut Buffer<'_, '_, u8>,
    format: &[u8],
    time: DateTime,
    offset_s: i32,
) -> Result<()> {
    let small = [
        time.month(),
        time.day(),
        time.hour(),
        time.minute(),
        time.second(),
    ];
    for item in items(format) {
        match item {
            Item::Literal(byte) => out.push(byte),
            Item::Number(0, width) => write!(out, "{:0width$}", time.year()),
            Item::Number(at, width) => write!(out, "{:0width$}", small[at - 1]),
            Item::Fraction(digits) => {
                let fraction = time.subsec_nanosecond() / 10_i32.pow(9 - digits);
                write!(out, "{fraction:0width$}", width = digits as usize)
            }
            Item::Offset(colons) => {
                let (sign, total) = (if offset_s < 0 { '-' } else { '+' }, offset_s.abs());
                let (hours, minutes, seconds) = (total / 3600, total / 60 % 60, total % 60);
                match colons {
                    0 => write!(out, "{sign}{hours:02}{minutes:02}"),
                    1 => write!(out, "{sign}{hours:02}:{minutes:02}"),
                    _ => write!(out, "{sign}{hours:02}:{minutes:02}:{seconds:02}"),
                }
            }
        }?;
    }
    Ok(())
}

/// The time in `text`, or what is wrong with it. `offset` applies unless the text has its own.
pub(super) fn parse(
    format: &[u8],
    mut text: &[u8],
    offset: Offset,
) -> Result<Timestamp, &'static str> {
    const MISMATCH: &str = "the string does not match the format";
    let mut numbers = [None; 6];
    let (mut nanosecond, mut offset_s) = (0, offset.seconds());
    for item in items(format) {
        match item {
            Item::Literal(_) => text = text.get(1..).unwrap_or_default(),
            Item::Number(at, width) => {
                numbers[at] = Some(digits(&mut text, width).ok_or(MISMATCH)?);
            }
            Item::Fraction(width) => {
                let fraction = digits(&mut text, width as usize).ok_or(MISMATCH)?;
                nanosecond = fraction * 10_i32.pow(9 - width);
            }
            Item::Offset(_) if text.is_empty() => {}
            Item::Offset(_) => offset_s = parse_offset(&mut text).ok_or(MISMATCH)?,
        }
    }
    if numbers[..3].contains(&None) {
        return Err("the format needs %Y, %m and %d");
    }
    let time = || {
        let year = i16::try_from(numbers[0]?).ok()?;
        let part = |at: usize| i8::try_from(numbers[at].unwrap_or(0)).ok();
        let time = DateTime::new(
            year,
            part(1)?,
            part(2)?,
            part(3)?,
            part(4)?,
            part(5)?,
            nanosecond,
        );
        Offset::from_seconds(offset_s)
            .ok()?
            .to_timestamp(time.ok()?)
            .ok()
    };
    time().ok_or("there is no such date or time")
}

/// Consumes `Z` or `±hh[[:]mm[[:]ss]]`, and returns it in seconds.
pub(super) fn parse_offset(text: &mut &[u8]) -> Option<i32> {
    let sign = match text.split_off_first()? {
        b'Z' | b'z' => return Some(0),
        b'+' => 1,
        b'-' => -1,
        _ => return None,
    };
    let mut seconds = 3600 * digits(text, 2)?;
    for unit in [60, 1] {
        let mut rest = text.strip_prefix(b":").unwrap_or(text);
        let Some(part) = digits(&mut rest, 2).filter(|&part| part < 60) else {
            break;
        };
        seconds += unit * part;
        *text = rest;
    }
    Some(sign * seconds)
}

/// Consumes exactly `width` decimal digits.
fn digits(text: &mut &[u8], width: usize) -> Option<i32> {
    let append = |sum, digit: &u8| {
        digit
            .is_ascii_digit()
            .then(|| 10 * sum + i32::from(digit - b'0'))
    };
    text.split_off(..width)?.iter().try_fold(0, append)
}
