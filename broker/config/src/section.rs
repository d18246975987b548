//! The sections of the configuration, one file each: every key, its default and its range.

mod alarms;
mod api;
mod authentication;
mod authorization;
mod auto_subscribe;
mod backend_requests;
mod broker;
mod cluster;
mod dashboard;
mod database;
mod delayed;
mod flapping;
mod gateway;
mod http;
mod integration;
mod ldap;
mod listener;
mod listeners;
mod log;
mod mqtt;
mod node;
mod opentelemetry;
mod overload;
mod plugins;
mod prometheus;
mod quic_options;
mod retainer;
mod rewrite;
mod shutdown;
mod slow_subs;
mod ssl_options;
mod statsd;
mod store;
mod streams;
mod sys_topics;
mod tcp_options;
mod tenants;
mod unix_options;
mod web_socket;
mod zones;

pub use alarms::{AlarmsConfig, WebhookConfig};
pub use api::{ApiConfig, ApiTlsConfig};
pub use authentication::{
    AuthenticationConfig, AuthenticationSettingsConfig, CheckConfig, WrongPasswordsConfig,
};
pub use authorization::{
    AuthorizationCacheConfig, AuthorizationConfig, AuthorizationSourceConfig, BannedConfig,
};
pub use auto_subscribe::{AutoSubscribeConfig, AutoSubscribeTopic};
pub use backend_requests::BackendRequestsConfig;
pub use broker::{BrokerConfig, SharedGroupConfig};
pub use cluster::{ClusterConfig, ClusterTlsConfig};
pub use dashboard::{DashboardConfig, SsoConfig};
pub use database::{DatabaseConfig, HashConfig};
pub use delayed::DelayedConfig;
pub use flapping::FlappingDetectConfig;
pub use gateway::*;
pub use http::HttpConfig;
pub use integration::{RuleEngineConfig, SchemaRegistryConfig};
pub use ldap::LdapConfig;
pub use listener::ListenerConfig;
pub use listeners::{Listener, ListenerKind, ListenersConfig};
pub use log::{LogConfig, LogConsoleConfig, LogFileConfig};
pub use mqtt::{ClientAttributeConfig, MqttConfig};
pub use node::NodeConfig;
pub use opentelemetry::{OpentelemetryConfig, OpentelemetryLogsConfig, OpentelemetryMetricsConfig};
pub use overload::OverloadProtectionConfig;
pub use plugins::{ExhookConfig, PluginsConfig};
pub use prometheus::PrometheusConfig;
pub use quic_options::QuicOptionsConfig;
pub use retainer::RetainerConfig;
pub use rewrite::RewriteConfig;
pub use shutdown::ShutdownConfig;
pub use slow_subs::SlowSubsConfig;
pub use ssl_options::{CrlCacheConfig, SmConfig, SniConfig, SslOptionsConfig};
pub use statsd::StatsdConfig;
pub use store::StoreConfig;
pub use streams::{
    Declared, DispatchConfig, QueueConfig, QueuesConfig, StreamConfig, StreamLimitsConfig,
    StreamsConfig,
};
pub use sys_topics::{SysEventsConfig, SysTopicsConfig};
pub use tcp_options::TcpOptionsConfig;
pub use tenants::TenantsConfig;
pub use unix_options::UnixOptionsConfig;
pub use web_socket::WebSocketConfig;
pub use zones::{ZoneConfig, ZonesConfig};
