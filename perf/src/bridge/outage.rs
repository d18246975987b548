//! An outage of the target: the action's port refuses connections, and later forwards them.

use std::net::{Shutdown, SocketAddr, TcpListener, TcpStream};
use std::time::Instant;
use std::{io, thread};

use anyhow::{Context, Result, anyhow};
use loadgen_report::Stage;
use loadgen_report::units::{Unit, float};
use shard_uring::run_when_idle;

use super::target::Target;
use super::{Bench, BridgeOptions};
use crate::process::Running;

/// Measures on a fresh broker, and describes the result.
pub(super) fn measure(
    bench: &Bench,
    server: SocketAddr,
    options: &BridgeOptions,
) -> Result<String> {
    let proxy = TcpListener::bind("127.0.0.1:0").and_then(|it| it.local_addr());
    let proxy = proxy.context("find a free port")?;
    let (target, seconds) = (Target::PostgreSql(server), options.outage_seconds);
    target.clear()?;
    let mut broker = bench.start(&Target::PostgreSql(proxy).config())?;
    let quiet = pairs(bench, &mut broker, options.seconds)?;
    let pace = format!("rate = {}", options.outage_rate);
    let address = broker.address;
    let (count, down) = thread::scope(|scope| {
        let publishers = scope.spawn(|| {
            // Otherwise it delays the generator that measures, which would look like the broker's delay.
            run_when_idle().context("lower the priority")?;
            bench.publish(address, seconds, &pace)
        });
        let down = pairs(bench, &mut broker, seconds);
        (publishers.join(), down)
    });
    let (count, down) = (
        count.map_err(|_| anyhow!("the publishers panicked"))??,
        down?,
    );
    forward(proxy, server)?;
    let started = Instant::now();
    target.await_confirmation(&broker, count, &bench.interrupt)?;
    let drain_s = started.elapsed().as_secs_f64();
    let p99 = |stage: &Stage| {
        stage
            .primary_latency()
            .map(|it| float(it.p99_ns))
            .context("nothing was delivered")
    };
    let (before, during) = quiet
        .broker
        .as_ref()
        .zip(down.broker.as_ref())
        .context("the broker was not watched")?;
    let growth = during
        .resident_bytes_max
        .saturating_sub(before.resident_bytes_end);
    Ok(format!(
        "Outage of {seconds} s: {count} messages acknowledged, {} lost, all confirmed {drain_s:.1} s after its end\n\
         Resident memory grew by at most {} MiB\n\
         p99 of other clients: {} quiet, {} during the outage ({:.2}x)",
        target.lost(count)?,
        growth >> 20,
        Unit::Nanoseconds.format(p99(&quiet)?),
        Unit::Nanoseconds.format(p99(&down)?),
        p99(&down)? / p99(&quiet)?,
    ))
}

/// Other clients, as in `perf beside`.
fn pairs(bench: &Bench, broker: &mut Running, seconds: u32) -> Result<Stage> {
    let load = format!("p2p --pairs 20 -q 1 -s 256 -r 2000 -V 4 --warm-up 0s -d {seconds}s");
    let load: Vec<_> = load.split(' ').map(str::to_owned).collect();
    let address = broker.address;
    let report = bench.load(&load, core::slice::from_mut(broker), address, seconds)?;
    report
        .measured()
        .next()
        .cloned()
        .context("nothing was measured")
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
            let (near, far) = (listener.accept()?.0, TcpStream::connect(server)?);
            copy(near.try_clone()?, far.try_clone()?);
            copy(far, near);
        }
    });
    Ok(())
}
