//! The grammar of `skein cutover`.

use std::path::PathBuf;

use clap::{Args, Subcommand};

use super::{BrokerArguments, OtherBroker};

/// The steps of a cutover. Each can be interrupted and repeated.
#[derive(Clone, Debug, Subcommand)]
pub enum CutoverCommand {
    /// Bridge both brokers, and copy retained messages and sessions. Repeat it before each group of clients moves
    Start {
        /// Add a condition to EMQX's rules, so that they skip what Skein forwards
        #[arg(long)]
        update_rules: bool,
        /// The two brokers.
        #[command(flatten)]
        brokers: CutoverArguments,
    },
    /// Compare both brokers, and fail if something differs or would stay behind
    Verify(CutoverArguments),
    /// Copy what remains, including delayed messages, and remove the bridge
    Finish {
        /// Finish although the brokers differ or clients remain
        #[arg(long)]
        force: bool,
        /// The two brokers.
        #[command(flatten)]
        brokers: CutoverArguments,
    },
    /// Remove the bridge and its backlog, without contacting the old broker or copying anything
    Cancel(BrokerArguments),
}

/// The old broker and the new one.
#[derive(Args, Clone, Debug)]
#[command(mut_arg("api_cacert", |it| it.long("api-cacert").alias(None)))]
pub struct CutoverArguments {
    /// The kind of the old broker
    #[arg(long, value_name = "BROKER")]
    pub from: OtherBroker,
    /// The old broker's listener, with `mqtt://` or `mqtts://`. Every node of Skein must reach it
    #[arg(value_name = "URL")]
    pub server: String,
    /// File with `user:password` of an MQTT user that may publish and subscribe to `#` there
    #[arg(long, value_name = "FILE")]
    pub login: Option<PathBuf>,
    /// The address of EMQX's dashboard, with `http://` or `https://`
    #[arg(long, value_name = "URL", required_if_eq("from", "emqx"))]
    pub emqx_api: Option<String>,
    /// File with an API key of EMQX, `key:secret`
    #[arg(long, value_name = "FILE", requires = "emqx_api")]
    pub emqx_key: Option<PathBuf>,
    /// CA bundle (PEM) used to verify the old broker; without one, the system's CAs
    #[arg(long, value_name = "FILE")]
    pub cacert: Option<PathBuf>,
    /// The new broker.
    #[command(flatten)]
    pub broker: BrokerArguments,
}
