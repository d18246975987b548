//! Options and commands for link emulation.

use std::net::{Ipv4Addr, SocketAddr};
use std::time::Duration;

use clap::Args;
use loadgen_engine::LinkSettings;
use loadgen_plan::parse_duration;

/// Link impairment options.
#[derive(Debug, Args)]
#[command(next_help_heading = "Link impairments")]
pub(crate) struct LinkOptions {
    /// Packet loss in percent, in each direction
    #[arg(long = "link-loss", value_name = "PERCENT", default_value_t = 0.0, value_parser = percent)]
    pub(crate) loss: f64,
    /// Delay in each direction
    #[arg(long = "link-delay", value_name = "TIME", default_value = "0", value_parser = parse_duration)]
    pub(crate) delay: Duration,
    /// Maximum additional random delay, which reorders packets
    #[arg(long = "link-jitter", value_name = "TIME", default_value = "0", value_parser = parse_duration)]
    pub(crate) jitter: Duration,
}

/// Arguments of `relay`.
#[derive(Debug, Args)]
pub(crate) struct RelayArguments {
    /// Address of the broker
    #[arg(long, value_name = "ADDRESS")]
    pub(crate) to: SocketAddr,
    /// Listen address for clients; port 0 picks a free port
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:0")]
    pub(crate) listen: SocketAddr,
    /// Random seed, for repeatable runs
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    pub(crate) seed: u64,
    #[command(flatten)]
    pub(crate) link: LinkOptions,
}

/// Arguments of `link`.
#[derive(Debug, Args)]
pub(crate) struct LinkArguments {
    /// Name of the network device
    #[arg(long, value_name = "NAME", default_value = "badlink")]
    pub(crate) device: String,
    /// This machine's address on the device
    #[arg(long, value_name = "ADDRESS", default_value = "10.77.0.1")]
    pub(crate) near: Ipv4Addr,
    /// The address at which this machine is reached through the link
    #[arg(long, value_name = "ADDRESS", default_value = "10.77.0.2")]
    pub(crate) far: Ipv4Addr,
    /// Random seed, for repeatable runs
    #[arg(long, value_name = "NUMBER", default_value_t = 1)]
    pub(crate) seed: u64,
    #[command(flatten)]
    pub(crate) link: LinkOptions,
}

impl LinkOptions {
    /// The link settings; `None` if no impairment is configured.
    pub(crate) fn settings(&self, seed: u64) -> Option<LinkSettings> {
        let settings = LinkSettings {
            loss: self.loss / 100.0,
            delay: self.delay,
            jitter: self.jitter,
            seed,
        };
        let nothing = LinkSettings {
            seed,
            ..LinkSettings::default()
        };
        (settings != nothing).then_some(settings)
    }
}

fn percent(text: &str) -> Result<f64, String> {
    let number = text.trim_end_matches('%').parse::<f64>().ok();
    let number = number.filter(|number| (0.0..=100.0).contains(number));
    number.ok_or_else(|| "a percentage must be from 0 to 100".to_owned())
}
