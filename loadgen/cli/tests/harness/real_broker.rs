//! Runs the `skein` binary with a temporary directory and free ports.

use std::fs;
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::Command;

use scripts_testkit::Broker;

use super::{Identity, free_address, scratch};

/// A running broker; killed when this is dropped.
pub struct RealBroker {
    broker: Broker,
    /// The QUIC listener, if that is under test.
    quic: Option<SocketAddr>,
    folder: PathBuf,
}

impl RealBroker {
    /// Starts one for TCP, or with a certificate for QUIC.
    pub(super) fn start(identity: Option<&Identity>) -> Self {
        let binary = std::env::var("SKEIN_BIN").expect("SKEIN_BIN names the binary `skein`");
        let folder = scratch("broker");
        let (mut quic, mut more) = (None, String::new());
        if let Some(identity) = identity {
            let address = quic.insert(free_address());
            more = format!(
                "listeners.quic.default {{ bind = \"{address}\", ssl_options {{ certfile = \"{}\", \
                 keyfile = \"{}\" }} }}\n",
                identity.certificate.display(),
                identity.key.display()
            );
        }
        let spawned = Broker::spawn(Command::new(binary), &folder, &folder.join("data"), &more);
        Self {
            broker: spawned.and_then(Broker::ready).unwrap(),
            quic,
            folder,
        }
    }

    pub(super) fn address(&self) -> SocketAddr {
        self.quic.unwrap_or(self.broker.address())
    }

    pub(super) fn pid(&self) -> u32 {
        self.broker.process.id()
    }
}

impl Drop for RealBroker {
    fn drop(&mut self) {
        // The process may have exited already.
        _ = self.broker.process.kill();
        _ = fs::remove_dir_all(&self.folder);
    }
}
