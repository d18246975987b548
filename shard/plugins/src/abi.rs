//! Version 1 of the ABI: the fields of a call, and the functions that a module may import from `skein`.
//!
//! A module pulls what it needs into buffers of its own, so the host never calls its allocator.

use core::net::IpAddr;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;

use shard_rules::{Client, HookMessage};
use wasmi::{Caller, Engine, Error, Extern, Linker, Memory, StoreLimits, TrapCode};
use wire_message::{Qos, TopicRef};

use crate::PluginSettings;
use crate::counts::Counters;
use crate::limits::{LOG_BYTES_MAX, OUTPUT_BYTES_MAX, PUBLICATIONS_MAX};

/// The version of the ABI that this host implements.
pub const ABI_VERSION: u32 = 1;

/// The functions of the module `skein`.
pub(crate) const IMPORTS: [&str; 7] = [
    "read", "write", "setting", "log", "count", "publish", "fail",
];

/// The fuel of a call to the host, and the bytes that it copies for one more unit.
const CALL_FUEL: u64 = 50;
const BYTES_PER_FUEL: u64 = 8;

/// The numbers for `read` and `write`.
pub(crate) mod field {
    pub(crate) const CLIENT_ID: u32 = 0;
    pub(crate) const USERNAME: u32 = 1;
    pub(crate) const PASSWORD: u32 = 2;
    pub(crate) const PEER_HOST: u32 = 3;
    pub(crate) const TOPIC: u32 = 4;
    pub(crate) const PAYLOAD: u32 = 5;
    pub(crate) const QOS: u32 = 6;
    pub(crate) const RETAIN: u32 = 7;
    pub(crate) const KIND: u32 = 8;
    pub(crate) const DATA: u32 = 9;
    pub(crate) const LISTENER: u32 = 10;
    pub(crate) const COMMON_NAME: u32 = 11;
    pub(crate) const FIRST_ARGUMENT: u32 = 16;
}

/// The severity of a [`LogLine`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogLevel {
    /// 0
    Debug,
    /// 1
    Info,
    /// 2 and above
    Warning,
}

/// A line that a plugin has logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogLine {
    /// Its severity.
    pub level: LogLevel,
    /// Its text, which may contain control characters.
    pub text: String,
}

/// The fields of one call.
#[derive(Debug, Default)]
pub(crate) struct Input {
    bytes: Vec<u8>,
    /// Each field with its start and end in `bytes`.
    fields: Vec<(u32, usize, usize)>,
    /// Formatted only if it is read.
    pub(crate) peer: Option<IpAddr>,
}

impl Input {
    pub(crate) fn clear(&mut self) {
        self.bytes.clear();
        self.fields.clear();
        self.peer = None;
    }

    pub(crate) fn set(&mut self, field: u32, value: &[u8]) {
        let start = self.bytes.len();
        self.bytes.extend_from_slice(value);
        self.fields.push((field, start, self.bytes.len()));
    }

    pub(crate) fn set_client(&mut self, client: &Client<'_>) {
        self.set(field::CLIENT_ID, client.id.as_bytes());
        if let Some(username) = client.username {
            self.set(field::USERNAME, username.as_bytes());
        }
        self.peer = client.peer.map(|peer| peer.ip());
    }

    pub(crate) fn set_topic(&mut self, topic: &str, qos: Qos, retain: bool) {
        self.set(field::TOPIC, topic.as_bytes());
        self.set(field::QOS, &[qos.bits()]);
        self.set(field::RETAIN, &[retain.into()]);
    }

    fn find(&self, wanted: u32) -> Option<&[u8]> {
        let (_, start, end) = self.fields.iter().find(|(field, ..)| *field == wanted)?;
        Some(&self.bytes[*start..*end])
    }
}

/// The host state that the imported functions of an instance use.
#[derive(Debug)]
pub(crate) struct Host {
    pub(crate) limits: StoreLimits,
    pub(crate) memory: Option<Memory>,
    pub(crate) settings: Arc<PluginSettings>,
    pub(crate) counters: Arc<Counters>,
    pub(crate) log: SyncSender<LogLine>,
    pub(crate) input: Input,
    /// The last value of each field that the call has written.
    pub(crate) written: Vec<(u32, Box<[u8]>)>,
    pub(crate) publications: Vec<HookMessage>,
    pub(crate) may_publish: bool,
    /// The fuel that remained after the last call of an SQL function.
    pub(crate) fuel_left: u64,
}

impl Host {
    pub(crate) fn take_written(&mut self, wanted: u32) -> Option<Box<[u8]>> {
        let index = self.written.iter().position(|(id, _)| *id == wanted)?;
        Some(self.written.swap_remove(index).1)
    }
}

/// The imports of all modules.
pub(crate) fn linker(engine: &Engine) -> Result<Linker<Host>, Error> {
    let mut linker = Linker::new(engine);
    linker
        .func_wrap("skein", "read", read)?
        .func_wrap("skein", "write", write)?
        .func_wrap("skein", "setting", setting)?
        .func_wrap("skein", "log", log)?
        .func_wrap("skein", "count", count)?
        .func_wrap("skein", "publish", publish)?
        .func_wrap("skein", "fail", fail)?;
    Ok(linker)
}

/// A topic that a plugin may send messages to.
pub(crate) fn checked_topic(bytes: &[u8]) -> Result<TopicRef<'_>, String> {
    let topic = TopicRef::from_bytes(bytes).map_err(|error| format!("invalid topic: {error}"))?;
    if topic.is_dollar() {
        return Err("invalid topic: it begins with `$`".to_owned());
    }
    Ok(topic)
}

/// Converts log or error text from a plugin to a string, truncated to [`LOG_BYTES_MAX`] input bytes.
pub(crate) fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(&bytes[..bytes.len().min(LOG_BYTES_MAX)]).into_owned()
}

fn charge(caller: &mut Caller<'_, Host>, bytes: usize) -> Result<(), Error> {
    let cost = CALL_FUEL + bytes as u64 / BYTES_PER_FUEL;
    let left = caller.get_fuel()?.checked_sub(cost);
    caller.set_fuel(left.ok_or(TrapCode::OutOfFuel)?)
}

fn memory_and_host<'a>(
    caller: &'a mut Caller<'_, Host>,
) -> Result<(&'a mut [u8], &'a mut Host), Error> {
    // A start function runs before the instance is known.
    let exported = || caller.get_export("memory").and_then(Extern::into_memory);
    let memory = caller.data().memory.or_else(exported);
    let memory = memory.ok_or_else(|| Error::new("the module exports no `memory`"))?;
    Ok(memory.data_and_store_mut(caller))
}

fn range(memory: &[u8], at: u32, length: usize) -> Result<core::ops::Range<usize>, Error> {
    let end = (at as usize).checked_add(length);
    let end = end.filter(|end| *end <= memory.len());
    Ok(at as usize..end.ok_or(TrapCode::MemoryOutOfBounds)?)
}

fn slice(memory: &[u8], at: u32, length: u32) -> Result<&[u8], Error> {
    Ok(&memory[range(memory, at, length as usize)?])
}

/// Copies as much of `value` as fits. Returns its whole length or -1, and the bytes copied.
fn copy_out(
    memory: &mut [u8],
    (at, capacity): (u32, u32),
    value: Option<&[u8]>,
) -> Result<(i32, usize), Error> {
    let Some(value) = value else {
        return Ok((-1, 0));
    };
    let count = value.len().min(capacity as usize);
    let range = range(memory, at, count)?;
    memory[range].copy_from_slice(&value[..count]);
    Ok((i32::try_from(value.len()).unwrap_or(i32::MAX), count))
}

/// Copies a value out of the module's memory. Fails above [`OUTPUT_BYTES_MAX`].
fn output(memory: &[u8], at: u32, length: u32) -> Result<Box<[u8]>, Error> {
    if length as usize > OUTPUT_BYTES_MAX {
        let why = format!("it has written more than {OUTPUT_BYTES_MAX} bytes");
        return Err(Error::new(why));
    }
    Ok(slice(memory, at, length)?.into())
}

fn read(mut caller: Caller<'_, Host>, field: u32, at: u32, capacity: u32) -> Result<i32, Error> {
    let (memory, host) = memory_and_host(&mut caller)?;
    if let Some(peer) = host.input.peer.take_if(|_| field == field::PEER_HOST) {
        let text = peer.to_canonical().to_string();
        host.input.set(field, text.as_bytes());
    }
    let (length, copied) = copy_out(memory, (at, capacity), host.input.find(field))?;
    charge(&mut caller, copied).map(|()| length)
}

fn write(mut caller: Caller<'_, Host>, field: u32, at: u32, length: u32) -> Result<(), Error> {
    use field::{DATA, PAYLOAD, RETAIN, TOPIC};
    charge(&mut caller, length as usize)?;
    if ![TOPIC, PAYLOAD, RETAIN, DATA].contains(&field) {
        return Err(Error::new(format!("field {field} can't be written")));
    }
    let (memory, host) = memory_and_host(&mut caller)?;
    let value = output(memory, at, length)?;
    host.take_written(field);
    host.written.push((field, value));
    Ok(())
}

fn setting(
    mut caller: Caller<'_, Host>,
    name: u32,
    name_length: u32,
    at: u32,
    capacity: u32,
) -> Result<i32, Error> {
    let (memory, host) = memory_and_host(&mut caller)?;
    let name = str::from_utf8(slice(memory, name, name_length)?).ok();
    let value = name.and_then(|name| host.settings.config.get(name));
    let (length, copied) = copy_out(memory, (at, capacity), value.map(String::as_bytes))?;
    charge(&mut caller, copied + name_length as usize).map(|()| length)
}

fn log(mut caller: Caller<'_, Host>, level: u32, at: u32, length: u32) -> Result<(), Error> {
    charge(&mut caller, LOG_BYTES_MAX)?;
    let (memory, host) = memory_and_host(&mut caller)?;
    let level = match level {
        0 => LogLevel::Debug,
        1 => LogLevel::Info,
        _ => LogLevel::Warning,
    };
    let text = text(slice(memory, at, length)?);
    // A full queue is the rate limit.
    _ = host.log.try_send(LogLine { level, text });
    Ok(())
}

/// Adds `amount` to one of the counters that the plugin's manifest declares.
fn count(mut caller: Caller<'_, Host>, name: u32, length: u32, amount: u32) -> Result<(), Error> {
    charge(&mut caller, length as usize)?;
    let (memory, host) = memory_and_host(&mut caller)?;
    let name = slice(memory, name, length)?;
    let mut declared = host.settings.counters.iter();
    let Some(index) = declared.position(|counter| counter.as_bytes() == name) else {
        let why = format!("the manifest declares no counter `{}`", text(name));
        return Err(Error::new(why));
    };
    host.counters.own[index].add(amount.into());
    Ok(())
}

fn publish(
    mut caller: Caller<'_, Host>,
    topic: u32,
    topic_length: u32,
    payload: u32,
    payload_length: u32,
    qos: u32,
    retain: u32,
) -> Result<i32, Error> {
    charge(&mut caller, topic_length as usize + payload_length as usize)?;
    let (memory, host) = memory_and_host(&mut caller)?;
    let topic = checked_topic(slice(memory, topic, topic_length)?);
    let qos = u8::try_from(qos).ok().and_then(Qos::from_bits);
    let has_room = host.may_publish && host.publications.len() < PUBLICATIONS_MAX;
    let (Ok(topic), Some(qos), true) = (topic, qos, has_room) else {
        return Ok(-1);
    };
    host.publications.push(HookMessage {
        topic: topic.to_owned(),
        payload: output(memory, payload, payload_length)?,
        qos,
        retain: retain != 0,
    });
    Ok(0)
}

fn fail(mut caller: Caller<'_, Host>, at: u32, length: u32) -> Result<(), Error> {
    let (memory, _) = memory_and_host(&mut caller)?;
    Err(Error::new(text(slice(memory, at, length)?)))
}
