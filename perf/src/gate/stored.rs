//! System calls and log bytes per durable message.
//!
//! Messages go to an offline session one at a time, so each has its own commit group and sync on
//! any disk.

use std::path::Path;

use anyhow::{Context, Result, ensure};
use wire_message::{Qos, TopicRef};
use wire_mqtt::{Packet, PacketId, Publish};

use super::server::Server;
use super::system_calls;
use crate::client::{Client, encoded};
use crate::interrupt::Interrupt;
use crate::written::WriteStats;

const TOPIC: &str = "stored/0000";
const PAYLOAD_BYTES: u16 = 256;
const PAYLOAD: [u8; PAYLOAD_BYTES as usize] = [b'x'; PAYLOAD_BYTES as usize];

const ROUNDS_FEW: u32 = 20;
const ROUNDS_MANY: u32 = 520;

const SESSIONS_FEW: u32 = 1_000;
const SESSIONS_MANY: u32 = 10_000;

/// The cost per message.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Costs {
    pub(crate) system_calls: f64,
    pub(crate) log_bytes: f64,
}

/// Measures both.
///
/// # Errors
///
/// If there is no strace, or the broker does not start or store.
pub(crate) fn measure(program: &Path, interrupt: &Interrupt) -> Result<Costs> {
    let (few, few_bytes) = run(program, ROUNDS_FEW, interrupt)?;
    let (many, many_bytes) = run(program, ROUNDS_MANY, interrupt)?;
    let messages = f64::from(ROUNDS_MANY - ROUNDS_FEW);
    let costs = Costs {
        system_calls: (many - few) / messages,
        log_bytes: (many_bytes - few_bytes) / messages,
    };
    let Costs { log_bytes, .. } = costs;
    ensure!(
        log_bytes > f64::from(PAYLOAD_BYTES),
        "{log_bytes} bytes of log for each message: it is not stored"
    );
    Ok(costs)
}

/// Log bytes per offline session when all receive the same message.
///
/// # Errors
///
/// If the broker does not start or store.
pub(crate) fn measure_for_many(program: &Path, interrupt: &Interrupt) -> Result<f64> {
    let server = Server::start(program, interrupt)?;
    let address = server.address();
    let mut publisher = Client::connect(address, "publisher")?;
    let mut left = 0;
    let mut bytes_with = |sessions: u32| {
        for number in left..sessions {
            interrupt.check()?;
            Client::create_offline_session(
                address,
                &format!("away-{number}"),
                TOPIC,
                Qos::AtLeastOnce,
            )?;
        }
        left = sessions;
        let before = WriteStats::ask(server.metrics())?;
        let puback = publisher.ask(&publish()?, &[0x40, 2, 0, 1]);
        puback.context("wait for a PUBACK")?;
        anyhow::Ok(WriteStats::ask(server.metrics())?.bytes - before.bytes)
    };
    let (few, many) = (bytes_with(SESSIONS_FEW)?, bytes_with(SESSIONS_MANY)?);
    Ok((many - few) / f64::from(SESSIONS_MANY - SESSIONS_FEW))
}

/// An encoded QoS 1 PUBLISH for the offline sessions.
fn publish() -> Result<Vec<u8>> {
    let mut publish = Publish::new(TopicRef::new(TOPIC)?, &PAYLOAD);
    publish.qos = Qos::AtLeastOnce;
    publish.packet_id = PacketId::new(1);
    encoded(&Packet::Publish(publish))
}

/// Total system calls and log bytes of a broker that receives `messages` messages.
fn run(program: &Path, messages: u32, interrupt: &Interrupt) -> Result<(f64, f64)> {
    let server = Server::start_traced(program, interrupt)?;
    let address = server.address();
    Client::create_offline_session(address, "away", TOPIC, Qos::AtLeastOnce)?;
    let mut publisher = Client::connect(address, "publisher")?;
    let publish = publish()?;
    for _ in 0..messages {
        interrupt.check()?;
        let puback = publisher.ask(&publish, &[0x40, 2, 0, 1]);
        puback.context("wait for a PUBACK")?;
    }
    let written = WriteStats::ask(server.metrics())?;
    drop(publisher);
    let calls = system_calls::total_of(server, interrupt)?;
    #[expect(clippy::cast_precision_loss, reason = "far below 2^52")]
    let calls = calls as f64;
    Ok((calls, written.bytes))
}
