//! A control plane that serves the API over loopback, backed by real engines.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use super::shards::Shards;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use broker_access::{BackoffSettings, Purpose};
use broker_api::{ApiSettings, Keys, LiveConfig, Scope, guard};
use broker_control::{
    AccessChain, AlarmLimits, AuthSettings, Checkpoints, Control, ControlSettings, CorsPolicy,
    LogLevels, MonitoringSettings, Node, Providers,
};
use serde_json::Value;
use shard_runtime::{BoundListener, ListenAddress};
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use wire_mqtt::{Connect, Version};

const KEYS: &str = "ada:one\nvic:two:viewer\npat:three:publisher\nold:four:viewer:1970-01-01T00:00:00Z\n\
                    liz:0123456789012345678901234567890123456789012:viewer";

/// [`KEYS`], plus one key for each scope.
fn keys() -> String {
    let scopes = Scope::ALL.map(Scope::name);
    let scopes = scopes.map(|name| format!("{name}:five:administrator:{name}\n"));
    format!("{KEYS}\n{}", scopes.concat())
}

/// Two authenticators and two ACL sources.
fn providers() -> Providers {
    let mut providers = Providers::default();
    let (authentication, authorization) = (Purpose::Authentication, Purpose::Authorization);
    providers.add(authentication, "jwt", "authentication[0]", true);
    providers.add(
        authentication,
        "password_based:http",
        "authentication[1]",
        false,
    );
    providers.add(authorization, "file", "authorization.sources[0]", true);
    providers.add(authorization, "file", "authorization.sources[1]", true);
    providers
}

pub(crate) struct Broker {
    pub(crate) control: Control,
    /// Deleted on drop.
    _folder: tempfile::TempDir,
    pub(crate) shards: Arc<Mutex<Shards>>,
}

pub(crate) async fn start(shards: Shards, silent: &'static [u8]) -> Broker {
    let shards = Arc::new(Mutex::new(shards));
    let folder = tempfile::tempdir().unwrap();
    let config = broker_config::load(None, []).unwrap().config;
    let settings = ControlSettings {
        node: node(),
        api: Some("127.0.0.1:0".parse().unwrap()),
        guard: guard(ApiSettings {
            keys: Keys::parse(&keys()).unwrap().into(),
            integration: broker_integration::Integration::new(&config, 1, []).unwrap(),
            live: LiveConfig::default(),
            serves_dashboard: true,
            body_bytes_max: 10_000,
            request_rate: None,
            metrics_for: Vec::new(),
            data_dir: Some(folder.path().to_owned()),
        }),
        cors: CorsPolicy::default(),
        tls: None,
        sys_msg_interval: Some(Duration::from_mins(1)),
        sys_heartbeat_interval: None,
        access_chain: AccessChain {
            providers: Arc::new(providers()),
            ..AccessChain::default()
        },
        auth: AuthSettings {
            threads: NonZeroUsize::MIN,
            hash_threads: NonZeroUsize::MIN,
            caches_passwords: true,
            timeout: Duration::from_secs(5),
            backoff: BackoffSettings::default(),
        },
        log_levels: LogLevels {
            dropped_records: Arc::new(|| 0),
            current: Arc::new(|| "info".to_owned()),
            change: Arc::new(|_| Ok(())),
        },
        reload: mpsc::channel(1).0,
        store: None,
        checkpoints: Checkpoints::new(PathBuf::from("checkpoints"), 0),
        monitoring: MonitoringSettings {
            data_dir: None,
            alarms: Some(AlarmLimits {
                failure_rate: 5,
                cpu: 101,
                memory: 101,
                // Always raises the alarm.
                open_files: 0,
                store_latency: Duration::MAX,
                certificate_expiry: Duration::ZERO,
                too_few_racks: true,
            }),
        },
    };
    let mailboxes = Shards::serve(&shards, silent);
    let control = Control::start(settings, mailboxes).await.unwrap();
    control.serve_api();
    control.set_ready(true);
    Broker {
        control,
        _folder: folder,
        shards,
    }
}

fn node() -> Node {
    Node {
        name: "skein@here".to_owned(),
        version: "0.1.0",
        kernel: String::new(),
        kernel_tls: false,
        io: shard_runtime::IoBackend::IoUring,
        started: SystemTime::now(),
        listeners: vec![listener()],
        open_files_max: 1024,
        connections_max: 683,
    }
}

fn listener() -> BoundListener {
    BoundListener {
        name: "tcp:default".into(),
        address: ListenAddress::Internet("127.0.0.1:4711".parse().unwrap()),
        limiter: Arc::default(),
        connector: None,
    }
}

/// Two shards with clients on both.
pub(crate) async fn start_with_clients() -> Broker {
    let mut shards = Shards::new(2);
    for number in 0..10 {
        let id = format!("c/{number}");
        let connect = Connect {
            username: (number % 2 == 0).then_some("even"),
            ..Connect::new(Version::V5, &id)
        };
        shards.client(&connect, &["all/#", &format!("own/{number}")]);
    }
    start(shards, &[]).await
}

impl Broker {
    /// Returns the status and body. `pair` is the `name:secret` of a key.
    pub(crate) async fn request(
        &self,
        pair: &str,
        method: &str,
        path: &str,
        body: &str,
    ) -> (u16, String) {
        let header = match pair {
            "" => String::new(),
            pair => format!("Basic {}", STANDARD.encode(pair)),
        };
        self.request_as(&header, method, path, body).await
    }

    /// Like [`Self::request`], with any `Authorization` header.
    pub(crate) async fn request_as(
        &self,
        header: &str,
        method: &str,
        path: &str,
        body: &str,
    ) -> (u16, String) {
        let authorization = match header {
            "" => String::new(),
            header => format!("authorization: {header}\r\n"),
        };
        let mut stream = TcpStream::connect(self.control.api.unwrap()).await.unwrap();
        let length = body.len();
        let text = format!(
            "{method} {path} HTTP/1.1\r\nhost: x\r\n{authorization}connection: close\r\n\
             content-type: application/json\r\ncontent-length: {length}\r\n\r\n{body}"
        );
        stream.write_all(text.as_bytes()).await.unwrap();
        let mut response = String::new();
        stream.read_to_string(&mut response).await.unwrap();
        let (head, body) = response.split_once("\r\n\r\n").unwrap();
        (head[9..12].parse().unwrap(), body.to_owned())
    }

    pub(crate) async fn json(&self, method: &str, path: &str, body: &str) -> (u16, Value) {
        let path = format!("/api/v5{path}");
        let (status, body) = self.request("ada:one", method, &path, body).await;
        let json = serde_json::from_str(&body);
        (status, json.unwrap_or(Value::String(body)))
    }

    pub(crate) async fn get(&self, path: &str) -> Value {
        let (status, body) = self.json("GET", path, "").await;
        assert_eq!(status, 200, "{path}: {body}");
        body
    }

    pub(crate) async fn code(&self, method: &str, path: &str, body: &str) -> (u16, String) {
        let (status, body) = self.json(method, path, body).await;
        assert!(!body["message"].as_str().unwrap().is_empty(), "{body}");
        (status, body["code"].as_str().unwrap().to_owned())
    }
}
