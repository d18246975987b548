//! Figures for a server that is told them by UDP.

mod lines;

use core::time::Duration;
use std::io;
use std::net::SocketAddr;

use broker_control::BrokerHandle;
use tokio::net::{UdpSocket, lookup_host};
use tokio::task::AbortHandle;
use tokio::time::{MissedTickBehavior, interval, sleep};

pub use self::lines::StatsdForm;
use self::lines::Teller;
use crate::reach::Reach;

/// Time for an ICMP "port unreachable" to arrive, if there is another address to try.
const REFUSAL_WAIT: Duration = Duration::from_millis(200);

/// Who is told, how, and how often.
#[derive(Clone, Debug)]
pub struct Statsd {
    /// A name or an address, and a port.
    pub server: String,
    /// Time from one sending to the next.
    pub interval: Duration,
    /// How figures are written.
    pub form: StatsdForm,
}

impl Statsd {
    /// Sends all metrics from now on, on the current tokio runtime, until the task is aborted.
    ///
    /// With `skips_past`, what was counted so far is left out: an earlier task may have sent it.
    #[must_use]
    pub fn start(self, broker: BrokerHandle, skips_past: bool) -> AbortHandle {
        tokio::spawn(self.run(broker, skips_past)).abort_handle()
    }

    async fn run(self, broker: BrokerHandle, skips_past: bool) {
        let mut teller = Teller::new(self.form);
        if skips_past {
            let (_, stand) = teller.tell(&broker.metrics().await);
            teller.told(stand);
        }
        let mut reach = Reach::new(self.server.clone());
        let mut beat = interval(self.interval);
        beat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            beat.tick().await;
            let (datagrams, stand) = teller.tell(&broker.metrics().await);
            let sent = send(&self.server, &datagrams).await;
            reach.note(&sent);
            // What nobody took is told the next time.
            if sent.is_ok() {
                teller.told(stand);
            }
        }
    }
}

/// Sends datagrams to where the name leads now.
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
    // So that the kernel tells if nobody is there.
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
