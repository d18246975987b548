//! Version 1 of the ABI, and the macro that exports hooks.
#![expect(unsafe_code, reason = "imports of the host")]

use crate::{Output, Publish};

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

/// The host checks every range. Only `read` and `setting` write to memory.
#[allow(
    unknown_lints,
    invalid_runtime_symbol_definitions,
    suspicious_runtime_symbol_definitions,
    reason = "`read` and `write` come from the module `skein`, not from the C library"
)]
pub(crate) mod host {
    #[link(wasm_import_module = "skein")]
    unsafe extern "C" {
        pub(super) fn read(field: u32, at: *mut u8, capacity: usize) -> i32;
        pub(super) fn setting(name: *const u8, length: usize, at: *mut u8, capacity: usize) -> i32;
        pub(super) safe fn write(field: u32, at: *const u8, length: usize);
        pub(super) safe fn fail(at: *const u8, length: usize);
        pub(crate) safe fn log(level: u32, at: *const u8, length: usize);
        pub(crate) safe fn count(name: *const u8, length: usize, amount: u32);
        pub(crate) safe fn publish(
            topic: *const u8,
            topic_length: usize,
            payload: *const u8,
            payload_length: usize,
            qos: u32,
            retain: u32,
        ) -> i32;
    }
}

/// Asks `copy` for the length of a value, and then for the value.
fn pull(copy: impl Fn(&mut [u8]) -> i32) -> Option<Vec<u8>> {
    let mut value = vec![0; usize::try_from(copy(&mut [])).ok()?];
    copy(&mut value);
    Some(value)
}

pub(crate) fn read(field: u32) -> Option<Vec<u8>> {
    // SAFETY: the host writes at most `buffer.len()` bytes, at the start of `buffer`.
    pull(|buffer| unsafe { host::read(field, buffer.as_mut_ptr(), buffer.len()) })
}

pub(crate) fn setting(name: &str) -> Option<Vec<u8>> {
    let (name, length) = (name.as_ptr(), name.len());
    // SAFETY: as above.
    pull(|buffer| unsafe { host::setting(name, length, buffer.as_mut_ptr(), buffer.len()) })
}

fn write(field: u32, value: &[u8]) {
    host::write(field, value.as_ptr(), value.len());
}

/// Installs a panic hook that reports the panic message to the host as the error of the call.
pub fn report_panics() {
    std::panic::set_hook(Box::new(|panic| fail(&panic.to_string())));
}

fn fail(why: &str) {
    host::fail(why.as_ptr(), why.len());
}

/// The result of `on_start`.
#[must_use]
pub fn started(result: Result<(), String>) -> i32 {
    i32::from(result.inspect_err(|why| fail(why)).is_err())
}

/// The result of `on_publish`.
#[must_use]
pub fn published(verdict: Publish) -> i32 {
    match verdict {
        Publish::Pass => {}
        Publish::Drop => return 2,
        Publish::Payload(payload) => write(PAYLOAD, &payload),
        Publish::Topic(topic) => write(TOPIC, topic.as_bytes()),
        Publish::Replace {
            topic,
            payload,
            retain,
        } => {
            write(TOPIC, topic.as_bytes());
            write(PAYLOAD, &payload);
            write(RETAIN, &[retain.into()]);
        }
    }
    0
}

/// The result of an SQL function.
#[must_use]
pub fn returned(result: Result<Output, String>) -> i32 {
    let (code, data) = match result {
        Ok(Output::Bytes(bytes)) => (0, bytes),
        Ok(Output::Json(json)) => (1, json.into_bytes()),
        Err(why) => (2, why.into_bytes()),
    };
    write(DATA, &data);
    code
}

/// Exports a plugin's functions. Use it once, with `start` if you need it and with what `plugin.json` declares:
///
/// | Key | Function |
/// | --- | --- |
/// | `start` | `fn() -> Result<(), String>` |
/// | `authenticate` | `fn(&Login) -> Access` |
/// | `authorize`, `subscribe` | `fn(&Request) -> Access` |
/// | `publish` | `fn(&Message) -> Publish` |
/// | `event` | `fn(&Event)` |
/// | `function`, any number of times | `fn(&Arguments) -> Result<Output, String>`, called by its name in SQL |
#[macro_export]
macro_rules! hooks {
    ($($key:ident: $function:ident),* $(,)?) => {
        $crate::hooks!(@export "on_start", {
            $crate::abi::report_panics();
            0 $(+ $crate::hooks!(@start $key $function))*
        });
        $($crate::hooks!(@hook $key $function);)*
    };
    (@start start $f:ident) => { $crate::abi::started($f()) };
    (@start $other:ident $f:ident) => { 0 };
    (@hook start $f:ident) => {};
    (@hook authenticate $f:ident) => {
        $crate::hooks!(@export "on_authenticate", $f(&$crate::Login) as i32);
    };
    (@hook authorize $f:ident) => {
        $crate::hooks!(@export "on_authorize", $f(&$crate::Request) as i32);
    };
    (@hook publish $f:ident) => {
        $crate::hooks!(@export "on_publish", $crate::abi::published($f(&$crate::Message)));
    };
    (@hook subscribe $f:ident) => {
        $crate::hooks!(@export "on_subscribe", $f(&$crate::Request) as i32);
    };
    (@hook event $f:ident) => {
        $crate::hooks!(@export "on_event", { $f(&$crate::Event); 0 });
    };
    (@hook function $f:ident) => {
        $crate::hooks!(@export concat!("sql_", stringify!($f)), $crate::abi::returned($f(&$crate::Arguments)));
    };
    (@export $name:expr, $body:expr) => {
        const _: () = {
            #[allow(unsafe_code, reason = "an export of the module")]
            #[unsafe(export_name = $name)]
            extern "C" fn exported() -> i32 {
                $body
            }
        };
    };
}
