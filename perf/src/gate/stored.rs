//! System calls and log bytes per durable message.
//!
//! Messages go to an offline session one at a time, so each has its own commit group and sync on
//! any disk.

use std::path::Path;

use anyhow::{Result, ensure};
use loadgen_report::units::float;
use wire_message::Qos;

use super::server::{self, Placement};
use super::system_calls;
use crate::client::{Client, PUBACK, publish};
use crate::interrupt::Interrupt;
use crate::replication::written::WAL_BYTES;

const TOPIC: &str = "stored/0000";
const PAYLOAD_BYTES: u16 = 256;
const PAYLOAD: [u8; PAYLOAD_BYTES as usize] = [b'x'; PAYLOAD_BYTES as usize];

const ROUNDS_FEW: u32 = 20;
/// The calls of startup and shutdown vary by about 100 between runs, which must be well within the tolerance.
const ROUNDS_MANY: u32 = 2_020;

const SESSIONS_FEW: u32 = 1_000;
const SESSIONS_MANY: u32 = 10_000;

/// System calls and log bytes per message.
pub(crate) fn measure(program: &Path, interrupt: &Interrupt) -> Result<[f64; 2]> {
    let packet = publish(TOPIC, &PAYLOAD, Qos::AtLeastOnce)?;
    let totals = |messages: u32| -> Result<[f64; 2]> {
        let broker = server::start_traced(program, Placement::Explicit, interrupt)?;
        Client::create_offline_session(broker.address, "away", TOPIC)?;
        let mut publisher = Client::connect(broker.address, "publisher")?;
        for _ in 0..messages {
            interrupt.check()?;
            publisher.request(&packet, &PUBACK)?;
        }
        let bytes = broker.metric(WAL_BYTES)?;
        drop(publisher);
        Ok([float(system_calls::total_of(broker, interrupt)?), bytes])
    };
    let (few, many) = (totals(ROUNDS_FEW)?, totals(ROUNDS_MANY)?);
    let [calls, bytes] =
        [0, 1].map(|at| (many[at] - few[at]) / f64::from(ROUNDS_MANY - ROUNDS_FEW));
    ensure!(bytes > f64::from(PAYLOAD_BYTES), "messages were not stored");
    Ok([calls, bytes])
}

/// Log bytes per offline session when all receive the same message.
pub(crate) fn measure_for_many(program: &Path, interrupt: &Interrupt) -> Result<f64> {
    let broker = server::start(program, interrupt)?;
    let mut publisher = Client::connect(broker.address, "publisher")?;
    let mut bytes = Vec::new();
    for new_sessions in [0..SESSIONS_FEW, SESSIONS_FEW..SESSIONS_MANY] {
        for number in new_sessions {
            interrupt.check()?;
            Client::create_offline_session(broker.address, &format!("away-{number}"), TOPIC)?;
        }
        let before = broker.metric(WAL_BYTES)?;
        publisher.request(&publish(TOPIC, &PAYLOAD, Qos::AtLeastOnce)?, &PUBACK)?;
        bytes.push(broker.metric(WAL_BYTES)? - before);
    }
    Ok((bytes[1] - bytes[0]) / f64::from(SESSIONS_MANY - SESSIONS_FEW))
}
