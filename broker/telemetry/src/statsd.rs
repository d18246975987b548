//! Exports metrics to `StatsD` over UDP.

mod lines;

use core::time::Duration;
use std::io;
use std::net::SocketAddr;

use broker_control::BrokerHandle;
use tokio::net::{UdpSocket, lookup_host};
use tokio::task::AbortHandle;
use tokio::time::{MissedTickBehavior, interval, sleep};

use self::lines::Encoder;
pub use self::lines::StatsdFormat;
use crate::health::Health;

/// Time for an ICMP "port unreachable" to arrive, if there is another address to try.
const REFUSAL_WAIT: Duration = Duration::from_millis(200);

/// Settings of the `StatsD` exporter.
#[derive(Clone, Debug)]
pub struct Statsd {
    /// A name or an address, and a port.
    pub server: String,
    /// The export interval.
    pub interval: Duration,
    /// The line format.
    pub form: StatsdFormat,
}

impl Statsd {
    /// Sends all metrics from now on, on the current tokio runtime, until the task is aborted.
    ///
    /// With `skips_past`, counters start from their current values, which an earlier task may have
    /// sent.
    #[must_use]
    pub fn start(self, broker: BrokerHandle, skips_past: bool) -> AbortHandle {
        tokio::spawn(self.run(broker, skips_past)).abort_handle()
    }

    async fn run(self, broker: BrokerHandle, skips_past: bool) {
        let mut encoder = Encoder::new(self.form);
        if skips_past {
            let (_, totals) = encoder.encode(&broker.metrics().await);
            encoder.commit(totals);
        }
        let mut health = Health::new(self.server.clone());
        let mut ticker = interval(self.interval);
        ticker.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            ticker.tick().await;
            let (datagrams, totals) = encoder.encode(&broker.metrics().await);
            let sent = send(&self.server, &datagrams).await;
            health.record(&sent);
            // After a failure, the next export includes these increments.
            if sent.is_ok() {
                encoder.commit(totals);
            }
        }
    }
}

/// Resolves `server` and sends the datagrams.
async fn send(server: &str, datagrams: &[String]) -> io::Result<()> {
    let addresses: Vec<_> = lookup_host(server).await?.collect();
    send_to_any(&addresses, datagrams).await
}

/// Sends datagrams to the first address that does not refuse them.
async fn send_to_any(addresses: &[SocketAddr], datagrams: &[String]) -> io::Result<()> {
    let Some((last, others)) = addresses.split_last() else {
        return Err(io::Error::other("the name resolves to no address"));
    };
    for address in others {
        if let Ok(socket) = send_to(*address, datagrams).await {
            sleep(REFUSAL_WAIT).await;
            if socket.take_error()?.is_none() {
                return Ok(());
            }
        }
    }
    send_to(*last, datagrams).await.map(drop)
}

async fn send_to(address: SocketAddr, datagrams: &[String]) -> io::Result<UdpSocket> {
    let own: SocketAddr = match address {
        SocketAddr::V4(_) => ([0; 4], 0).into(),
        SocketAddr::V6(_) => ([0; 16], 0).into(),
    };
    let socket = UdpSocket::bind(own).await?;
    // Only a connected socket reports ICMP errors.
    socket.connect(address).await?;
    for datagram in datagrams {
        socket.send(datagram.as_bytes()).await?;
    }
    Ok(socket)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn an_address_that_refuses_is_skipped() {
        let bind = || UdpSocket::bind("127.0.0.1:0");
        let (refusing, server) = (bind().await.unwrap(), bind().await.unwrap());
        let addresses = [&refusing, &server].map(|socket| socket.local_addr().unwrap());
        // A connected socket refuses datagrams of other senders, and keeps its port.
        refusing.connect(addresses[1]).await.unwrap();
        let datagrams = ["a:1|c".to_owned()];
        send_to_any(&addresses, &datagrams).await.unwrap();
        let mut received = [0; 16];
        let size = server.recv(&mut received).await.unwrap();
        assert_eq!(&received[..size], b"a:1|c");
    }
}
