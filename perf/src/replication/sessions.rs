//! Many sessions with one subscription each: their memory, and the time to resume them after a kill.

use std::collections::BTreeMap;
use std::iter::repeat_with;
use std::net::SocketAddr;
use std::ops::Range;
use std::sync::atomic::{AtomicU32, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Result, anyhow, ensure};
use loadgen_report::units::{Unit, float};
use wire_message::Qos;

use crate::client::{self, Client, PUBACK};
use crate::interrupt::Interrupt;
use crate::memory::resident_bytes;
use crate::process::Running;

/// Clients that connect to Skein at the same time.
pub(super) const CONCURRENCY: usize = 256;

/// Sessions that are resumed after the kill.
const SAMPLE: u32 = 64;

/// The numbers of connected clients between which the slope is taken.
pub(crate) const CONNECTED: Range<u32> = 2_000..18_000;

/// Time for the nodes to return freed memory. That of a cluster never stops changing.
const SETTLE_TIME: Duration = Duration::from_secs(5);

/// How long a client retries, and its pause between attempts.
const RETRY_TIME: Duration = Duration::from_mins(10);
const RETRY_PAUSE: Duration = Duration::from_millis(100);

const PAYLOAD: &[u8] = b"queued";

/// The memory of all nodes per client with a wildcard subscription, for clients that `connect` creates.
pub(crate) fn connected(
    nodes: &[Running],
    connect: fn(SocketAddr, &str) -> Result<Client>,
    interrupt: &Interrupt,
) -> Result<f64> {
    let hold = |numbers| {
        for_each(nodes, numbers, CONCURRENCY, interrupt, |address, name| {
            let mut client = connect(address, name)?;
            client.subscribe(&format!("{}/#", topic(name)), Qos::AtLeastOnce)?;
            Ok(client)
        })
    };
    let _few = hold(0..CONNECTED.start)?;
    let before = memory(nodes);
    let _many = hold(CONNECTED)?;
    Ok((memory(nodes) - before) / f64::from(CONNECTED.end - CONNECTED.start))
}

/// Creates offline sessions. Returns the memory of all nodes, and the part that was added.
pub(super) fn store(
    nodes: &[Running],
    count: u32,
    concurrency: usize,
    interrupt: &Interrupt,
) -> Result<(f64, f64)> {
    let (before, began) = (memory(nodes), Instant::now());
    create(nodes, count, &[], concurrency, interrupt)?;
    let (time, after) = (began.elapsed(), memory(nodes));
    let [from, to] = [before, after].map(|bytes| Unit::Bytes.format(bytes));
    eprintln!("{count} sessions in {time:.0?}; memory grew from {from} to {to}");
    Ok((after, after - before))
}

/// Creates `count` offline sessions, and the `others` evenly among them. Each of those subscribes to its client ID.
pub(super) fn create(
    nodes: &[Running],
    count: u32,
    others: &[String],
    concurrency: usize,
    interrupt: &Interrupt,
) -> Result<()> {
    let mut followers = BTreeMap::<_, Vec<_>>::new();
    for (index, other) in (0..).zip(others) {
        let number = u32::try_from(index * u64::from(count) / others.len() as u64)?;
        followers.entry(client_id(number)).or_default().push(other);
    }
    for_each(nodes, 0..count, concurrency, interrupt, |address, name| {
        Client::create_offline_session(address, name, &topic(name))?;
        let mut others = followers.get(name).into_iter().flatten();
        others.try_for_each(|it| Client::create_offline_session(address, it, it))
    })?;
    Ok(())
}

/// Queues `messages` for the `count` offline sessions, in turn.
pub(super) fn queue(
    nodes: &[Running],
    count: u32,
    messages: u32,
    payload: &[u8],
    interrupt: &Interrupt,
) -> Result<()> {
    let (next, publishers) = (AtomicU32::new(0), 0..u32::try_from(CONCURRENCY)?);
    for_each(
        nodes,
        publishers,
        CONCURRENCY,
        interrupt,
        |address, name| {
            let mut client = Client::connect(address, &format!("to-{name}"))?;
            let numbers = repeat_with(|| next.fetch_add(1, Ordering::Relaxed));
            for number in numbers.take_while(|it| *it < messages) {
                interrupt.check()?;
                let topic = topic(&client_id(number % count));
                client.request(
                    &client::publish(&topic, payload, Qos::AtLeastOnce)?,
                    &PUBACK,
                )?;
            }
            Ok(())
        },
    )?;
    Ok(())
}

/// Kills the first node, which founded the cluster. Returns the seconds until each of a sample of
/// the `count` sessions has its CONNACK and a message that was queued before.
pub(super) fn fail_over(
    nodes: &mut Vec<Running>,
    count: u32,
    interrupt: &Interrupt,
) -> Result<f64> {
    let sample = 0..count.min(SAMPLE);
    for_each(nodes, sample.clone(), 1, interrupt, |address, name| {
        Client::connect(address, &format!("to-{name}"))?.request(&publish(name)?, &PUBACK)
    })?;
    let killed = nodes.remove(0).kill();
    for_each(nodes, sample, CONCURRENCY, interrupt, |address, name| {
        let packet = Client::resume(address, name)?.receive(publish(name)?.len())?;
        ensure!(packet.ends_with(PAYLOAD), "{name} gets {packet:02x?}");
        Ok(())
    })?;
    let seconds = killed.elapsed().as_secs_f64();
    eprintln!("sessions resumed {seconds:.1} s after the kill");
    Ok(seconds)
}

/// Calls `attempt` with a node and a client ID for each number, and retries as a device does.
fn for_each<T: Send>(
    nodes: &[Running],
    numbers: Range<u32>,
    threads: usize,
    interrupt: &Interrupt,
    attempt: impl Fn(SocketAddr, &str) -> Result<T> + Sync,
) -> Result<Vec<T>> {
    let retry = |number: u32| -> Result<T> {
        let address = nodes[usize::try_from(number)? % nodes.len()].address;
        let (name, deadline) = (client_id(number), Instant::now() + RETRY_TIME);
        loop {
            interrupt.check()?;
            match attempt(address, &name) {
                Err(_) if Instant::now() < deadline => thread::sleep(RETRY_PAUSE),
                result => return result,
            }
        }
    };
    thread::scope(|scope| {
        let spawn = |first| {
            let share = numbers.clone().skip(first).step_by(threads).map(&retry);
            scope.spawn(move || share.collect::<Result<Vec<T>>>())
        };
        let workers: Vec<_> = (0..threads).map(spawn).collect();
        let mut results = Vec::new();
        for worker in workers {
            results.extend(
                worker
                    .join()
                    .map_err(|_| anyhow!("a client has panicked"))??,
            );
        }
        Ok(results)
    })
}

fn client_id(number: u32) -> String {
    format!("device-{number:07}")
}

fn topic(name: &str) -> String {
    format!("fleet/{name}/commands")
}

fn publish(name: &str) -> Result<Vec<u8>> {
    client::publish(&topic(name), PAYLOAD, Qos::AtLeastOnce)
}

/// The resident bytes of the nodes, once they have returned freed memory.
pub(crate) fn memory(nodes: &[Running]) -> f64 {
    thread::sleep(SETTLE_TIME);
    float(resident_bytes(nodes))
}
