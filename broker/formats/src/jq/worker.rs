//! The child's side: limits itself, and answers requests.

use std::collections::BTreeMap;
use std::io;
use std::os::unix::net::UnixStream;
use std::sync::mpsc::{Receiver, sync_channel};

use super::program::Program;
use super::{FAILURE, PROGRAM, SUCCESS, read_frame, write_frame};
use crate::binary::abridged;
use crate::child;
use crate::limits::{JQ_PROGRAMS_MAX, JQ_STACK_BYTES_MAX};

/// Serves a [`JqPool`](crate::JqPool) until the standard input closes, even while a program runs.
/// It changes the limits of this process, which must exit afterwards.
///
/// # Errors
///
/// The standard input is not a socket, or the limits cannot be set.
pub fn run_jq_worker() -> io::Result<()> {
    let mut socket = child::enter(c"skein-jq")?;
    let (sender, requests) = sync_channel(1);
    let replies = socket.try_clone()?;
    let thread = std::thread::Builder::new().stack_size(JQ_STACK_BYTES_MAX);
    thread.spawn(move || serve(&requests, replies))?;
    child::ready(&mut socket)?;
    while read_frame(&mut socket).is_ok_and(|request| sender.send(request).is_ok()) {}
    Ok(())
}

fn serve(requests: &Receiver<(u8, Vec<u8>)>, mut replies: UnixStream) -> io::Result<()> {
    let mut programs = BTreeMap::new();
    let mut selected = Vec::new();
    for (tag, bytes) in requests {
        let reply = if tag == PROGRAM {
            selected = bytes;
            compile(&mut programs, &selected).map(|()| Vec::new())
        } else {
            let program = programs.get(&selected).ok_or(io::ErrorKind::InvalidData)?;
            program.run(&bytes)
        };
        match reply {
            Ok(bytes) => write_frame(&mut replies, SUCCESS, &bytes),
            Err(message) => write_frame(&mut replies, FAILURE, abridged(message).as_bytes()),
        }?;
    }
    Ok(())
}

fn compile(programs: &mut BTreeMap<Vec<u8>, Program>, source: &[u8]) -> Result<(), String> {
    if !programs.contains_key(source) {
        if programs.len() == JQ_PROGRAMS_MAX {
            programs.clear();
        }
        let program = Program::compile(&String::from_utf8_lossy(source))?;
        programs.insert(source.to_vec(), program);
    }
    Ok(())
}
