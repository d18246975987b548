//! JSON payloads, which carry the stamp in hexadecimal as their first member.
//!
//! ```text
//! {"loadgen":"<run 8><stream 8><intended 16><sent 16><sequence 8><check 8>",<the template's members>}
//! ```
//!
//! The check is the CRC-32C of all other bytes. Receivers try the binary form first. The fields that
//! rarely change lead, so that each message is not a new chance to pass for that form.

use core::fmt::{self, Write};
use core::ops::Range;

use loadgen_plan::{Group, PayloadTemplate, Plan, RunId, TemplateContext};
use wire_message::Instant;

use super::Stamp;

const OPENING: &[u8] = b"{\"loadgen\":\"";
const CLOSING: &[u8] = b"\",";

/// The position of the check's digits.
const CHECK: Range<usize> = OPENING.len() + 56..OPENING.len() + 64;

/// Writes the payloads of one group.
#[derive(Debug)]
pub(crate) struct JsonPayloads {
    template: PayloadTemplate,
    first_stream: u32,
    first_client: u32,
    seed: u64,
}

/// Counts the bytes of a text.
struct Length(usize);

/// Appends text to bytes.
struct Appender<'a>(&'a mut Vec<u8>);

impl JsonPayloads {
    /// The payloads of `group`, which has the index `at`; `None` if they are not JSON.
    pub(crate) fn new(plan: &Plan, at: u16, group: &Group) -> Option<Self> {
        Some(Self {
            template: group.publish.as_ref()?.payload.clone()?,
            first_stream: plan.first_stream(at),
            first_client: group.first,
            seed: plan.seed,
        })
    }

    /// The size of the payload that [`Self::append`] writes for this message.
    pub(crate) fn bytes(&self, stream: u32, sequence: u32) -> u32 {
        let mut length = Length(CHECK.end + CLOSING.len());
        // All run IDs have the same length.
        self.write_members(stream, sequence, 0, &mut length);
        u32::try_from(length.0).expect("templates are limited")
    }

    /// Appends the payload of a message.
    pub(crate) fn append(&self, stamp: &Stamp, out: &mut Vec<u8>) {
        let start = out.len();
        out.extend_from_slice(OPENING);
        out.extend(hexadecimal::<8>(stamp.run.into()));
        out.extend(hexadecimal::<8>(stamp.stream.into()));
        for time in [stamp.intended, stamp.sent.unwrap_or(stamp.intended)] {
            out.extend(hexadecimal::<16>(time.as_nanos()));
        }
        out.extend(hexadecimal::<8>(stamp.sequence.into()));
        out.resize(start + CHECK.end, 0);
        out.extend_from_slice(CLOSING);
        self.write_members(stamp.stream, stamp.sequence, stamp.run, &mut Appender(out));
        let payload = &mut out[start..];
        let check = check(payload);
        payload[CHECK].copy_from_slice(&check);
    }

    fn write_members(&self, stream: u32, sequence: u32, run: u32, out: &mut impl Write) {
        let index = stream - self.first_stream;
        let variables = TemplateContext {
            index,
            number: self.first_client + index,
            run: RunId(run),
            seed: self.seed,
            sequence,
        };
        let written = self.template.write_members(&variables, out);
        written.expect("writing to memory cannot fail");
    }
}

/// The stamp of an intact JSON payload.
pub(super) fn read(payload: &[u8]) -> Option<Stamp> {
    let digits = payload.strip_prefix(OPENING)?;
    if payload.get(CHECK)? != check(payload) {
        return None;
    }
    let digits = str::from_utf8(&digits[..CHECK.start - OPENING.len()]).ok()?;
    let number = |at: usize| u32::from_str_radix(digits.get(at..at + 8)?, 16).ok();
    let time = |at: usize| u64::from_str_radix(digits.get(at..at + 16)?, 16).ok();
    Some(Stamp {
        run: number(0)?,
        stream: number(8)?,
        intended: Instant::from_nanos(time(16)?),
        sent: Some(Instant::from_nanos(time(32)?)),
        sequence: number(48)?,
    })
}

/// The digits of the check of a payload that is long enough to hold them.
fn check(payload: &[u8]) -> [u8; 8] {
    let before = crc32c::crc32c(&payload[..CHECK.start]);
    hexadecimal(crc32c::crc32c_append(before, &payload[CHECK.end..]).into())
}

fn hexadecimal<const DIGITS: usize>(number: u64) -> [u8; DIGITS] {
    core::array::from_fn(|at| {
        b"0123456789abcdef"[(number >> (4 * (DIGITS - 1 - at)) & 0xf) as usize]
    })
}

impl Write for Length {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0 += text.len();
        Ok(())
    }
}

impl Write for Appender<'_> {
    fn write_str(&mut self, text: &str) -> fmt::Result {
        self.0.extend_from_slice(text.as_bytes());
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use loadgen_plan::{Options, STAMP_MEMBER, scenario};

    use super::*;
    use crate::stamp::Filler;

    const STAMP: Stamp = Stamp {
        stream: 2,
        sequence: 1234,
        run: 0xfeed_beef,
        intended: Instant::from_nanos(0x0123_4567_89ab_cdef),
        sent: Some(Instant::from_nanos(u64::MAX)),
    };

    fn payload() -> Vec<u8> {
        let options = Options {
            payload: r#"{"id": "é${r}-${i}-${n}", "s": ${s}}"#.parse().ok(),
            ..Options::default()
        };
        let plan = scenario::p2p(&options, 3).unwrap();
        let payloads = JsonPayloads::new(&plan, 1, &plan.groups[1]).unwrap();
        let mut out = vec![0xff];
        payloads.append(&STAMP, &mut out);
        assert_eq!(out.len() - 1, payloads.bytes(2, 1234) as usize);
        out.split_off(1)
    }

    #[test]
    fn a_payload_is_json_with_the_stamp_and_the_members_of_the_template() {
        let json = serde_json::from_slice::<serde_json::Value>(&payload()).unwrap();
        assert_eq!(json["id"], "éfeedbeef-2-5");
        assert_eq!(json["s"], 1234);
        assert!(json[STAMP_MEMBER].is_string());
        assert_eq!(Filler::new(1, 0).read(&payload(), STAMP.run), Some(STAMP));
    }

    #[test]
    fn every_flipped_bit_and_every_truncation_is_detected() {
        let (filler, payload) = (Filler::new(1, 256), payload());
        for bit in 0..payload.len() * 8 {
            let mut changed = payload.clone();
            changed[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(filler.read(&changed, STAMP.run), None, "bit {bit}");
            assert_eq!(filler.read(&payload[..bit / 8], STAMP.run), None);
        }
    }
}
