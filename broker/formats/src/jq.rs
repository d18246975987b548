//! jq in child processes, which can be killed at a time limit and have their own memory limit.
//!
//! The standard input of a child is a socket that carries frames in both directions. A frame is a
//! tag, a length of four bytes, and that many bytes. Each request gets one reply.

mod matches;
mod pool;
mod program;
mod rewrite;
mod worker;

use std::io::{self, Read, Write};

pub use pool::JqPool;
use shard_rules::limits::JSON_BYTES_MAX;
pub use worker::run_jq_worker;

/// A request to compile a program, and to use it from now on.
const PROGRAM: u8 = b'p';
/// A request to run the program on JSON text.
const INPUT: u8 = b'i';
const SUCCESS: u8 = b's';
/// A reply with an error message.
const FAILURE: u8 = b'f';

fn write_frame(socket: &mut impl Write, tag: u8, bytes: &[u8]) -> io::Result<()> {
    let length = u32::try_from(bytes.len()).map_err(io::Error::other)?;
    socket.write_all(&[&[tag][..], &length.to_le_bytes(), bytes].concat())
}

fn read_frame(socket: &mut impl Read) -> io::Result<(u8, Vec<u8>)> {
    let mut header = [0; 5];
    socket.read_exact(&mut header)?;
    let [tag, length @ ..] = header;
    let length = u32::from_le_bytes(length) as usize;
    if length > JSON_BYTES_MAX {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut bytes = vec![0; length];
    socket.read_exact(&mut bytes)?;
    Ok((tag, bytes))
}
