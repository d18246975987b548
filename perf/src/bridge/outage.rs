//! An outage of the target: the action's port refuses connections, and later forwards them.

use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::time::Instant;
use std::{io, thread};

use anyhow::{Context, Result};
use loadgen_report::units::{float, nanoseconds};
use scripts_testkit::Port;
use shard_uring::run_when_idle;

use super::target::Target;
use super::{BridgeOptions, publish};
use crate::bench::{Bench, concurrently, skein};
use crate::beside::TRAFFIC;
use crate::load::Load;

/// Measures on a fresh broker, and describes the result.
pub(super) fn measure(
    bench: &Bench,
    server: SocketAddr,
    options: &BridgeOptions,
) -> Result<String> {
    let proxy = Port::reserve().keep();
    let (target, seconds) = (Target::PostgreSql(server), options.outage_seconds);
    target.clear()?;
    let mut brokers = [bench.start(&skein(&Target::PostgreSql(proxy).config())?)?];
    let (address, pace) = (
        brokers[0].address,
        format!("rate = {}", options.outage_rate),
    );
    let mut other_clients = |seconds: u32| -> Result<_> {
        let load = Load::new(&format!("{TRAFFIC} --warm-up 0s -d {seconds}s"), seconds);
        let stage = load.measure(bench, &mut brokers)?;
        let latency = stage.latency.intended.context("nothing was delivered")?;
        Ok((latency.p99_ns, stage.broker.context("no broker usage")?))
    };
    let (quiet_p99, before) = other_clients(options.seconds)?;
    let backlog = || {
        // Preempting the generator that measures would look like broker latency.
        run_when_idle().context("lower the priority")?;
        publish(bench, address, seconds, &pace)
    };
    let (count, (outage_p99, during)) = concurrently(backlog, || other_clients(seconds))?;

    forward(proxy, server)?;
    let started = Instant::now();
    target.await_confirmation(&brokers[0], count, &bench.interrupt)?;
    let (drain_s, peak) = (started.elapsed().as_secs_f64(), during.resident_bytes_max);
    Ok(format!(
        "Outage of {seconds} s: {count} messages acknowledged, {} lost, all confirmed \
         {drain_s:.1} s after its end\nResident memory grew by at most {} MiB\n\
         p99 of other clients: {} before, {} during the outage ({:.2}x)",
        target.lost(count)?,
        peak.saturating_sub(before.resident_bytes_end) >> 20,
        nanoseconds(quiet_p99),
        nanoseconds(outage_p99),
        float(outage_p99) / float(quiet_p99)
    ))
}

/// Forwards each connection to `proxy` to `server`, until the program ends.
fn forward(proxy: SocketAddr, server: SocketAddr) -> Result<()> {
    let listener = TcpListener::bind(proxy).context("open the port of the action")?;
    let copy = |mut from: TcpStream, mut to: TcpStream| {
        thread::spawn(move || {
            _ = to
                .set_nodelay(true)
                .and_then(|()| io::copy(&mut from, &mut to));
            _ = to.shutdown(Shutdown::Both);
        });
    };
    thread::spawn(move || -> io::Result<()> {
        loop {
            let (client, upstream) = (listener.accept()?.0, TcpStream::connect(server)?);
            copy(client.try_clone()?, upstream.try_clone()?);
            copy(upstream, client);
        }
    });
    Ok(())
}
