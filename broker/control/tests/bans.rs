//! Bans that operators make while the broker runs.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "starts the control side now, and fails if it can't"
)]

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::{Arc, Mutex};
use std::time::{Duration, SystemTime};

use broker_access::{BannedBy, PenaltySettings};
use broker_control::{
    Ban, Checkpoints, Control, ControlSettings, Desk, GateSettings, Judges, LogLevels, Mailboxes,
    Node, OperatingSettings, Pages,
};
use shard_engine::{ControlInput, Who};
use store_model::UnixMillis;
use tokio::sync::mpsc;

fn settings(desk: &Arc<Mutex<Option<Desk>>>) -> ControlSettings {
    let desk = Arc::clone(desk);
    ControlSettings {
        node: Node {
            name: "skein".to_owned(),
            version: "0",
            kernel: String::new(),
            kernel_tls: false,
            io: shard_runtime::IoBackend::IoUring,
            started: SystemTime::now(),
            listeners: Vec::new(),
            open_files_max: 1024,
        },
        api: Some("127.0.0.1:0".parse().unwrap()),
        guard: Box::new(move |given, routes| {
            *desk.lock().unwrap() = Some(given);
            routes
        }),
        pages: Pages::default(),
        tls: None,
        sys_msg_interval: None,
        sys_heartbeat_interval: None,
        judges: Judges::default(),
        gate: GateSettings {
            threads: NonZeroUsize::MIN,
            timeout: Duration::from_secs(5),
            penalties: PenaltySettings::default(),
        },
        log_levels: LogLevels {
            left_out: Arc::new(|| 0),
            current: Arc::new(String::new),
            change: Arc::new(|_| Ok(())),
        },
        reload: mpsc::channel(1).0,
        store: None,
        checkpoints: Checkpoints::new(PathBuf::from("checkpoints"), 0),
        operating: OperatingSettings::default(),
    }
}

#[tokio::test]
async fn a_ban_holds_although_whoever_wanted_it_has_gone() {
    let (to_shards, mut told) = mpsc::channel(16);
    let (_answer, from_shards) = mpsc::unbounded_channel();
    let mailboxes = Mailboxes {
        shards: 1,
        to_shards,
        from_shards,
        turns: vec![Arc::default()],
    };
    let desk = Arc::default();
    let _control = Control::start(settings(&desk), mailboxes).await.unwrap();
    // It is given when the endpoint is served.
    let desk = loop {
        tokio::task::yield_now().await;
        if let Some(desk) = desk.lock().unwrap().take() {
            break desk;
        }
    };
    let ban = Ban {
        by: BannedBy::ClientId,
        who: "c".into(),
        until: None,
        since: UnixMillis(0),
        author: "".into(),
        reason: "".into(),
    };
    // The connection ends as soon as the request is read.
    let wanted = tokio::time::timeout(Duration::ZERO, desk.ban(vec![ban], UnixMillis(0)));
    assert!(wanted.await.is_err(), "he did not wait");
    let access = loop {
        match told.recv().await.unwrap() {
            (_, ControlInput::Access(access)) => break access,
            (_, other) => assert!(matches!(other, ControlInput::Report(_)), "{other:?}"),
        }
    };
    let who = Who {
        client: "c",
        username: None,
        is_user: false,
        address: [127, 0, 0, 1].into(),
        listener: "tcp:default",
        zone: "",
        grant: None,
    };
    assert!(access.expels(&who, UnixMillis(0)).is_some());
}
