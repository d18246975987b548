//! A standalone `skein` process on reserved ports.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use crate::{Port, Process};

/// Allows for log replay on a loaded machine.
const START_TIMEOUT: Duration = Duration::from_secs(40);

/// A running broker, killed on drop.
#[derive(Debug)]
pub struct Broker {
    /// Its process.
    pub process: Process,
    mqtt: Port,
    api: Port,
    has_api: bool,
}

impl Broker {
    /// Runs `command`, which names the program, with the data directory `data`, and does not wait.
    ///
    /// The files `skein.conf` and `log` are in `folder`. There is one shard unless `settings` says otherwise.
    pub fn spawn(
        mut command: Command,
        folder: &Path,
        data: &Path,
        settings: &str,
    ) -> Result<Self, String> {
        let (mqtt, api, config) = (Port::reserve(), Port::reserve(), folder.join("skein.conf"));
        let text = format!(
            "listeners.tcp.default.bind = \"{}\"\napi.bind = \"{}\"\n\
             node.data_dir = \"{}\"\nnode.shards = 1\n{settings}\n",
            mqtt.address(),
            api.address(),
            data.display()
        );
        fs::write(&config, text).map_err(|error| format!("configure the broker: {error}"))?;
        command.args(["run", "--config"]).arg(config);
        Ok(Self {
            process: Process::spawn(&mut command, &folder.join("log"))?,
            mqtt,
            api,
            has_api: !settings.contains("api.enable = false"),
        })
    }

    /// Waits until it listens and, unless the API is disabled, reports that it is ready.
    pub fn ready(mut self) -> Result<Self, String> {
        self.process.wait_until(START_TIMEOUT, || {
            TcpStream::connect(self.mqtt.address())?;
            if self.has_api {
                return check_status(self.api.address());
            }
            Ok(())
        })?;
        Ok(self)
    }

    /// The address of its TCP listener.
    #[must_use]
    pub fn address(&self) -> SocketAddr {
        self.mqtt.address()
    }
}

fn check_status(api: SocketAddr) -> Result<(), ureq::Error> {
    let request = ureq::get(format!("http://{api}/status")).config();
    let request = request.proxy(None).timeout_global(Some(START_TIMEOUT));
    request.build().call().map(drop)
}
