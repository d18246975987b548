//! Tests of run-time changes while the configuration file is being edited.

use std::collections::BTreeMap;
use std::fs;

use broker_control::{ConfigChange, DynamicAccess};
use tempfile::TempDir;

use super::*;
use crate::api_keys::ApiKeys;

/// A temporary data directory and the reloader for its configuration.
struct Fixture {
    folder: TempDir,
    reload: Reload,
}

impl Fixture {
    fn new(text: &str) -> Self {
        let folder = tempfile::tempdir().unwrap();
        let users = folder.path().join("accounts");
        fs::write(&users, "ada:$plain$x\n").unwrap();
        let text = format!(
            "node.data_dir = \"{}\"\nauthentication = [{{file = \"{}\"}}]\n{text}",
            folder.path().display(),
            users.display()
        );
        let file = folder.path().join("skein.conf");
        fs::write(&file, text).unwrap();
        let loaded = broker_config::load(Some(&file), []).unwrap();
        let config = &loaded.config;
        let dynamic = DynamicAccess::open(folder.path()).unwrap();
        let access = access::load(config, &dynamic, None).unwrap();
        let keys = ApiKeys::new(config, [7; 32]).unwrap();
        let (_, certificates) = transports(config, None).unwrap();
        let integration = Integration::new(&loaded.config, 1, []).unwrap();
        let engine = EngineSettings::new(config, &Arc::new(config.settings(1)), 1);
        let reload = Reload::new(
            Some(&file),
            &loaded,
            (access, keys, certificates),
            (None, engine, integration),
        );
        Self { folder, reload }
    }

    fn write(&self, name: &str, change: impl Fn(String) -> String) {
        let file = self.folder.path().join(name);
        let text = fs::read_to_string(&file).unwrap();
        fs::write(&file, change(text)).unwrap();
    }

    fn preview(&self, key: &str, value: &str) -> Result<String, String> {
        let request = ConfigChange {
            values: BTreeMap::from([(key.to_owned(), Some(value.to_owned()))]),
            by: "ada".to_owned(),
            at: "now".to_owned(),
            is_dry_run: true,
            ..ConfigChange::default()
        };
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        let report = runtime.unwrap().block_on(self.reload.dry_run(&request));
        let report = report.map(|report| report.to_string());
        report.map_err(|error| format!("{error:#}"))
    }
}

#[test]
fn a_change_does_not_apply_pending_file_edits() {
    let fixture = Fixture::new("listeners.tcp.more.bind = \"127.0.0.1:0\"\n");
    let report = fixture.preview("log.level", "debug").unwrap();
    assert!(
        report.ends_with("configuration accepted, listeners unchanged"),
        "{report}"
    );
    fixture.write("skein.conf", |text| {
        text.replace("tcp.more.bind", "tcp.default.bind")
    });
    let report = fixture.preview("log.level", "debug").unwrap();
    assert!(
        report.contains("configuration accepted, listeners unchanged"),
        "{report}"
    );
    let waits = "changes that need a reload: listeners.tcp.default.bind, listeners.tcp.more.";
    assert!(report.contains(waits), "{report}");
    let report = fixture.preview("listeners.tcp.more.max_connections", "7");
    assert!(report.unwrap().contains("changed: tcp:more"));
}

#[test]
fn file_errors_block_only_related_changes() {
    let fixture = Fixture::new("");
    fixture.write("skein.conf", |text| text + "mqtt.max_paket_size = 1MB\n");
    fixture.write("accounts", |text| text + "nonsense\n");
    let report = fixture.preview("log.level", "debug").unwrap();
    assert!(
        report.contains("has errors") && report.contains("max_paket_size"),
        "{report}"
    );
    let report = fixture.preview("listeners.tcp.default.enable", "false");
    assert!(report.unwrap().contains("changed: tcp:default"));
    let refused = fixture.preview("node.cpus", "4095").unwrap_err();
    assert!(refused.contains("could not start again"), "{refused}");
    let users = fixture.folder.path().join("accounts");
    let users = format!(
        "[{{file = \"{}\", user_id_type = clientid}}]",
        users.display()
    );
    let refused = fixture.preview("authentication", &users).unwrap_err();
    assert!(refused.contains("accounts"), "{refused}");
}
