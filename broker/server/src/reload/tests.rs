//! Changes while somebody is writing the file.

use std::collections::BTreeMap;
use std::fs;

use broker_control::{ConfigChange, DynamicAccess};
use tempfile::TempDir;

use super::*;
use crate::api_keys::ApiKeys;

/// A broker's folder with its configuration, and what would read that again.
struct Place {
    folder: TempDir,
    reload: Reload,
}

impl Place {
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
        let reload = Reload::new(
            Some(&file),
            &loaded,
            (access, keys, certificates),
            (None, integration),
        );
        Self { folder, reload }
    }

    fn write(&self, name: &str, change: impl Fn(String) -> String) {
        let file = self.folder.path().join(name);
        let text = fs::read_to_string(&file).unwrap();
        fs::write(&file, change(text)).unwrap();
    }

    /// What a change would do.
    fn would(&self, key: &str, value: &str) -> Result<String, String> {
        let wanted = ConfigChange {
            values: BTreeMap::from([(key.to_owned(), Some(value.to_owned()))]),
            by: "ada".to_owned(),
            at: "now".to_owned(),
            is_dry_run: true,
            ..ConfigChange::default()
        };
        let runtime = tokio::runtime::Builder::new_current_thread().build();
        let report = runtime.unwrap().block_on(self.reload.try_out(&wanted));
        let report = report.map(|report| report.to_string());
        report.map_err(|error| format!("{error:#}"))
    }
}

#[test]
fn a_change_leaves_alone_what_the_file_says_by_now() {
    let place = Place::new("listeners.tcp.more.bind = \"127.0.0.1:0\"\n");
    let said = place.would("log.level", "debug").unwrap();
    assert!(
        said.ends_with("configuration accepted, listeners unchanged"),
        "{said}"
    );
    place.write("skein.conf", |text| {
        text.replace("tcp.more.bind", "tcp.default.bind")
    });
    let said = place.would("log.level", "debug").unwrap();
    assert!(
        said.contains("configuration accepted, listeners unchanged"),
        "{said}"
    );
    let waits = "changes that need a reload: listeners.tcp.default.bind, listeners.tcp.more.";
    assert!(said.contains(waits), "{said}");
    let said = place.would("listeners.tcp.more.max_connections", "7");
    assert!(said.unwrap().contains("changed: tcp:more"));
}

#[test]
fn mistakes_in_files_refuse_only_changes_that_have_to_do_with_them() {
    let place = Place::new("");
    place.write("skein.conf", |text| text + "mqtt.max_paket_size = 1MB\n");
    place.write("accounts", |text| text + "nonsense\n");
    let said = place.would("log.level", "debug").unwrap();
    assert!(
        said.contains("has errors") && said.contains("max_paket_size"),
        "{said}"
    );
    let said = place.would("listeners.tcp.default.enable", "false");
    assert!(said.unwrap().contains("changed: tcp:default"));
    let refused = place.would("node.cpus", "4095").unwrap_err();
    assert!(refused.contains("could not start again"), "{refused}");
    let users = place.folder.path().join("accounts");
    let users = format!(
        "[{{file = \"{}\", user_id_type = clientid}}]",
        users.display()
    );
    let refused = place.would("authentication", &users).unwrap_err();
    assert!(refused.contains("accounts"), "{refused}");
}
