//! The `skein` command line, and the implementation of every command except `run`.
//!
//! [`Cli`] is the grammar, and `broker/server` dispatches on [`Command`]. Each command writes to
//! the streams that it is given and returns an [`Outcome`]. Its `environment` argument holds the
//! variables that override the configuration. The API client is in `broker.rs`.

mod bans;
mod bridges;
mod broker;
mod cli;
mod clients;
mod cluster;
mod config;
mod config_apply;
mod config_check;
mod config_diff;
mod config_export;
mod config_history;
mod config_migrate;
mod config_reset;
mod config_show;
mod cutover;
mod data;
mod dead_letters;
mod delayed;
mod demo;
mod describe;
mod devices;
mod emqx;
mod escape;
mod gateways;
mod import_file;
mod keys;
mod listeners;
mod operate;
mod outcome;
mod payload;
mod plugins;
mod private;
mod publish;
mod request;
mod retained;
mod rule_engine;
mod rules;
mod schemas;
mod streams;
mod subscribe;
mod tenants;
mod users;
mod watch;

pub use bans::bans;
pub use bridges::bridges;
pub use cli::ApiArguments;
pub use cli::TenantsCommand;
pub use cli::{ActionsCommand, DeadLetterOwner, DeadLettersCommand};
pub use cli::{AlarmsCommand, WebhookCommand};
pub use cli::{AuditArguments, ConfigExportArguments, RequestArguments, SubscribeArguments};
pub use cli::{
    BackupCommand, BanKind, BansCommand, BrokerArguments, Cli, ClientState, ClientsCommand,
    ClusterCommand, Command, ConfigCommand, DataCommand, DataFolder, DescribeCommand,
    EvacuationArguments, GatewayCommand, GatewaysArguments, KeyRole, KeysCommand, ListenerChange,
    ListenersArguments, OneGateway, OperateCommand, PasswordHash, PublishArguments,
    RetainedCommand, RulesCommand, RulesOf, RulesOrigin, RunArguments, SubscriptionsCommand,
    TopArguments, TopicsArguments, TopicsCommand, TraceArguments, TraceCommand, TracePayload,
    UsersCommand, WatchArguments,
};
pub use cli::{BridgeCommand, BridgeFile, BridgeId, BridgesCommand};
pub use cli::{CutoverArguments, CutoverCommand};
pub use cli::{DashboardCommand, DemoArguments};
pub use cli::{DelayedCommand, SchemasCommand};
pub use cli::{DevicesCommand, EnrolArguments, RemoveArguments};
pub use cli::{ImportArguments, MigrateArguments, OtherBroker, Reason, RestoreArguments};
pub use cli::{NewRule, RuleEngineCommand, RuleSample};
pub use cli::{OnePlugin, PluginsCommand};
pub use cli::{
    QueueDeadLettersCommand, QueueSettings, QueuesCommand, StreamCommand, StreamName, StreamRange,
    StreamSettings, StreamsCommand,
};
pub use clients::{clients, subscriptions};
pub use cluster::cluster;
pub use config::config;
pub use config_check::{StartCheck, StartProblems, config_check};
pub use config_show::config_show;
pub use cutover::cutover;
pub use data::data;
pub use delayed::delayed;
pub use demo::demo;
pub use describe::describe;
pub use devices::devices;
pub use escape::Escaped;
pub use gateways::gateways;
pub use keys::keys;
pub use listeners::listeners;
pub use operate::operate;
pub use outcome::Outcome;
pub use plugins::plugins;
pub use publish::publish;
pub use request::request;
pub use retained::retained;
pub use rule_engine::rule_engine;
pub use rules::rules;
pub use schemas::schemas;
pub use streams::{queues, streams};
pub use subscribe::subscribe;
pub use tenants::tenants;
pub use users::users;
pub use watch::watch;
