//! Compares the cost of a UDP echo through the driver with that of plain system calls.
//!
//! One thread echoes, while another sends a round of requests and waits for all replies. CPU time
//! and system calls, counted at their call sites, are those of the echo thread.
//!
//! `cargo bench -p shard-uring --bench datagrams`
#![allow(
    clippy::disallowed_methods,
    clippy::print_stdout,
    reason = "a measurement"
)]

use std::error::Error;
use std::net::{SocketAddr, UdpSocket};
use std::sync::mpsc;
use std::time::Duration;

use nix::time::{ClockId, clock_gettime};
use shard_uring::{DatagramHeader, DatagramKey, DatagramSettings, Driver, DriverSettings};

type Failure = Box<dyn Error + Send + Sync>;

const LOOPBACK: SocketAddr =
    SocketAddr::new(std::net::IpAddr::V4(std::net::Ipv4Addr::LOCALHOST), 0);
const DATAGRAMS: u32 = 200_000;
/// Datagrams in flight per round.
const ROUND: u32 = 50;

/// The client workload.
#[derive(Clone, Copy, Debug)]
enum Peers {
    /// Fifty clients with 200 bytes each.
    Many,
    /// One client that sends fifty 1,200-byte segments with GSO.
    One,
}

/// Resource usage of the echo thread.
struct Cost {
    cpu: Duration,
    calls: u32,
}

/// Reports its address, then echoes [`DATAGRAMS`] datagrams.
type Echo = fn(&mpsc::Sender<SocketAddr>) -> Result<Cost, Failure>;

fn main() -> Result<(), Failure> {
    let servers: [(&str, Echo); 2] = [("driver", driver), ("plain", plain)];
    for _ in 0..3 {
        for peers in [Peers::Many, Peers::One] {
            for (name, echo) in servers {
                let (address, addressed) = mpsc::channel();
                let server = std::thread::spawn(move || echo(&address));
                run_clients(addressed.recv()?, peers)?;
                let cost = server.join().map_err(|_| "the echoing thread panicked")??;
                println!(
                    "{peers:?} {name}: {:.2} us CPU and {:.2} system calls per datagram",
                    cost.cpu.as_secs_f64() * 1e6 / f64::from(DATAGRAMS),
                    f64::from(cost.calls) / f64::from(DATAGRAMS),
                );
            }
        }
    }
    Ok(())
}

fn run_clients(server: SocketAddr, peers: Peers) -> Result<(), Failure> {
    let mut buffer = [0; 2000];
    match peers {
        Peers::Many => {
            let sockets = (0..ROUND).map(|_| UdpSocket::bind(LOOPBACK));
            let sockets = sockets.collect::<Result<Vec<_>, _>>()?;
            for _ in 0..DATAGRAMS / ROUND {
                for socket in &sockets {
                    socket.send_to(&[7; 200], server)?;
                }
                for socket in &sockets {
                    socket.recv(&mut buffer)?;
                }
            }
        }
        Peers::One => {
            let mut driver = Driver::new(DriverSettings::default())?;
            let socket = driver.attach_datagrams(DatagramSettings::new(LOOPBACK).open()?.0)?;
            let header = DatagramHeader {
                peer: server,
                local: None,
                ecn: 0,
                segment_bytes: Some(1200),
            };
            for _ in 0..DATAGRAMS / ROUND {
                driver.send_datagrams(socket, |_, buffer| {
                    buffer.resize(1200 * ROUND as usize, 7);
                    Some(header)
                });
                turn_until(&mut driver, socket, ROUND, |_, _| {})?;
            }
        }
    }
    Ok(())
}

/// Takes `count` datagrams; returns the number of system calls.
fn turn_until(
    driver: &mut Driver,
    socket: DatagramKey,
    count: u32,
    mut take: impl FnMut(DatagramHeader, &[u8]),
) -> Result<u32, Failure> {
    let (mut events, mut taken, mut calls) = (Vec::new(), 0, 0);
    while taken < count {
        driver.submit_and_wait(None)?;
        calls += 1;
        driver.reap(&mut events);
        driver.take_datagrams(socket, usize::MAX, |datagrams| {
            taken += u32::try_from(datagrams.iter().count()).unwrap_or(0);
            take(datagrams.header, datagrams.bytes);
        });
    }
    Ok(calls)
}

fn cpu() -> nix::Result<Duration> {
    clock_gettime(ClockId::CLOCK_THREAD_CPUTIME_ID).map(Duration::from)
}

fn driver(address: &mpsc::Sender<SocketAddr>) -> Result<Cost, Failure> {
    let mut driver = Driver::new(DriverSettings::default())?;
    let (socket, bound) = DatagramSettings::new(LOOPBACK).open()?;
    let socket = driver.attach_datagrams(socket)?;
    address.send(bound)?;
    let before = cpu()?;
    let (mut taken, mut calls) = (0, 0);
    let mut answers = Vec::new();
    while taken < DATAGRAMS {
        calls += turn_until(&mut driver, socket, 1, |header, bytes| {
            let segment = header.segment_bytes.map_or(bytes.len(), usize::from).max(1);
            taken += u32::try_from(bytes.len().div_ceil(segment)).unwrap_or(0);
            answers.push((header, bytes.to_vec()));
        })?;
        for (header, bytes) in answers.drain(..) {
            driver.send_datagrams(socket, |_, buffer| {
                buffer.extend_from_slice(&bytes);
                Some(header)
            });
        }
    }
    driver.submit()?;
    Ok(Cost {
        cpu: cpu()?.saturating_sub(before),
        calls: calls + 1,
    })
}

fn plain(address: &mpsc::Sender<SocketAddr>) -> Result<Cost, Failure> {
    let socket = UdpSocket::bind(LOOPBACK)?;
    address.send(socket.local_addr()?)?;
    let before = cpu()?;
    let mut buffer = [0; 2000];
    for _ in 0..DATAGRAMS {
        let (bytes, peer) = socket.recv_from(&mut buffer)?;
        socket.send_to(&buffer[..bytes], peer)?;
    }
    Ok(Cost {
        cpu: cpu()?.saturating_sub(before),
        calls: 2 * DATAGRAMS,
    })
}
