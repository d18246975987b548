//! A lower bound on a broker's cost: the same bytes between the same sockets, without MQTT.

mod channels;
mod event_loop;
mod forward;
mod frames;
mod header;
mod limits;
mod peers;

use std::net::SocketAddr;

use anyhow::{Context, Result};
use clap::Args;
use shard_uring::{probe, raise_open_files};

use event_loop::EventLoop;

/// Forwards bytes between sockets without MQTT, as a lower bound on a broker's cost
///
/// Prints its address and serves until it is killed. One thread: its figures are CPU time per message,
/// which more threads would only make worse.
#[derive(Clone, Copy, Debug, Args)]
pub(crate) struct RelayOptions {
    /// Address to listen on; port 0 takes a free one
    #[arg(long, default_value = "127.0.0.1:0")]
    address: SocketAddr,
    /// Send the frames of each read to one sink of their channel in turn, like a shared subscription
    #[arg(long)]
    shared: bool,
}

/// Serves until the process is killed.
pub(crate) fn run(options: &RelayOptions) -> Result<()> {
    probe().context("look for io_uring")?;
    raise_open_files().context("raise the limit of open files")?;
    let (mut event_loop, address) = EventLoop::listen(options.address, options.shared)?;
    println!("{address}");
    loop {
        event_loop.poll()?;
    }
}
