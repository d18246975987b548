//! Packages, and the settings that a configuration may have.
#![allow(
    clippy::disallowed_methods,
    clippy::unwrap_used,
    reason = "reads the corpus; a test that can't set up fails"
)]

#[path = "../fuzz/package.rs"]
mod fuzz;

use std::fs::{self, File};
use std::path::Path;
use std::time::SystemTime;

use broker_plugins::limits::{ALLOWANCE_TIME, ENTRIES_MAX, UNPACKED_BYTES_MAX};
use broker_plugins::{Extensions, FILES, Folder, Package, Plugins, checksum, template};
use serde_json::{Value, json};
use tar::{Builder, EntryType, Header};

const GUEST: &str = include_str!("../../../shard/plugins/tests/guest.wat");

fn contents(more: &Value) -> [Vec<u8>; 4] {
    let mut manifest = json!({"name": "p", "version": "1.0", "abi": 1, "functions": ["echo"]});
    for (key, value) in more.as_object().unwrap() {
        manifest[key] = value.clone();
    }
    let schema =
        json!({"type": "object", "properties": {"mark": {"type": "string", "default": "!"}}});
    let module = wat::parse_str(GUEST).unwrap();
    [
        manifest.to_string().into(),
        module,
        b"# p".into(),
        schema.to_string().into(),
    ]
}

/// A valid package with further entries, whose paths are written unchecked.
fn with_entries(entries: &[(&str, EntryType, usize)]) -> Vec<u8> {
    let mut builder = Builder::new(Vec::new());
    let files = FILES.iter().zip(contents(&json!({})));
    let files =
        files.map(|(name, content)| (format!("./p-1.0/{name}"), EntryType::Regular, content));
    let more = entries
        .iter()
        .map(|(path, kind, size)| ((*path).to_owned(), *kind, vec![0; *size]));
    for (path, kind, content) in files.chain(more) {
        let mut header = Header::new_ustar();
        header.as_old_mut().name[..path.len()].copy_from_slice(path.as_bytes());
        header.set_entry_type(kind);
        header.set_size(content.len() as u64);
        header.set_cksum();
        builder.append(&header, &content[..]).unwrap();
    }
    fuzz::gzip(&builder.into_inner().unwrap())
}

fn refusal(archive: &[u8]) -> String {
    Package::read(archive).unwrap_err().to_string()
}

#[test]
fn packing_is_reproducible_and_reads_back() {
    let (package, archive) = Package::pack(&contents(&json!({}))).unwrap();
    assert_eq!(Package::pack(&contents(&json!({}))).unwrap().1, archive);
    assert_eq!(
        (package.manifest.id(), &*package.readme),
        ("p-1.0".to_owned(), "# p")
    );
    assert_eq!(package.sha256, checksum(&archive));
    assert_eq!(package.complete(&json!({})), Ok(json!({"mark": "!"})));
    let error = package.complete(&json!({"mark": 1})).unwrap_err();
    assert!(error.starts_with("config.mark: "), "{error}");
    for cut in [0, 5, archive.len() / 2, archive.len() - 1] {
        assert!(
            refusal(&archive[..cut]).contains("not a valid .tar.gz"),
            "{cut}"
        );
    }
}

#[test]
fn a_refused_setting_is_not_quoted() {
    let properties = json!({"token": {"pattern": "^a$"}, "secret": {"format": "uuid"}});
    let mut files = contents(&json!({}));
    files[3] = json!({"type": "object", "properties": properties})
        .to_string()
        .into();
    let package = Package::pack(&files).unwrap().0;
    for (name, problem) in [
        ("token", "does not match the pattern `^a$`"),
        ("secret", "is not a valid uuid"),
    ] {
        let error = package.complete(&json!({name: "s3cret"})).unwrap_err();
        assert_eq!(error, format!("config.{name}: {problem}"));
    }
}

#[test]
fn an_entry_outside_the_folder_is_refused() {
    use EntryType::{Directory, Fifo, Link, Regular, Symlink};
    assert!(
        Package::read(&with_entries(&[
            ("p-1.0/", Directory, 0),
            ("p-1.0/a/b", Regular, 1)
        ]))
        .is_ok()
    );
    for (path, kind, reason) in [
        ("../x", Regular, "leaves the package's folder"),
        ("p-1.0/../../x", Regular, "leaves the package's folder"),
        ("p-1.0/..\\x", Regular, "leaves the package's folder"),
        ("/p-1.0/x", Regular, "leaves the package's folder"),
        ("other/x", Regular, "is outside the package's folder"),
        ("p-1.0", Regular, "is outside the package's folder"),
        ("p-1.0/x", Symlink, "is a link or a special file"),
        ("p-1.0/x", Link, "is a link or a special file"),
        ("p-1.0/x", Fifo, "is a link or a special file"),
        ("p-1.0/plugin.wasm", Regular, "is there twice"),
    ] {
        let expected = format!("the package's entry `{path}` {reason}");
        assert_eq!(refusal(&with_entries(&[(path, kind, 0)])), expected);
    }
}

#[test]
fn a_package_beyond_a_limit_is_refused() {
    let half = usize::try_from(UNPACKED_BYTES_MAX / 2).unwrap();
    let bomb = with_entries(&["p-1.0/a", "p-1.0/b"].map(|path| (path, EntryType::Regular, half)));
    assert_eq!(
        refusal(&bomb),
        "the package has more than 16777216 bytes when unpacked"
    );
    let many = with_entries(&[("p-1.0/", EntryType::Directory, 0); ENTRIES_MAX]);
    assert_eq!(refusal(&many), "the package has more than 64 entries");
    assert_eq!(
        refusal(&vec![0; half + 1]),
        "the package has more than 8388608 bytes"
    );
}

#[test]
fn a_mistake_in_a_file_is_named() {
    for (more, reason) in [
        (
            json!({"abi": 2, "new": 1}),
            "built for ABI version 2, and this broker has version 1",
        ),
        (json!({"name": "../p"}), "plugin.json: name: expected"),
        (json!({"version": "1/2"}), "plugin.json: version: expected"),
        (json!({"hook": {}}), "unknown field `hook`"),
        (
            json!({"hooks": {"publish": ["a/#/b"]}}),
            "hooks.publish: `a/#/b`",
        ),
        (
            json!({"hooks": {"events": ["client.left"]}}),
            "`client.left` is none of message.delivered",
        ),
        (
            json!({"counters": ["a", "a"]}),
            "counters: `a` is there twice",
        ),
        (
            json!({"functions": ["other"]}),
            "plugin.wasm: the module does not export `sql_other`",
        ),
    ] {
        let error = Package::pack(&contents(&more)).unwrap_err().to_string();
        assert!(error.contains(reason), "{error}");
    }
    for (place, content) in [
        (1, &b"MZ"[..]),
        (2, b"\xff"),
        (3, b"[]"),
        (3, br#"{"type":"object","$ref":"other.json"}"#),
    ] {
        let mut contents = contents(&json!({}));
        contents[place] = content.into();
        let error = Package::pack(&contents).unwrap_err().to_string();
        assert!(error.starts_with(FILES[place]), "{error}");
    }
}

#[test]
fn the_corpus_of_the_package_reader_holds() {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("fuzz/corpus/package");
    let mut valid = 0;
    for path in fs::read_dir(corpus)
        .unwrap()
        .map(|entry| entry.unwrap().path())
    {
        let mut bytes = fs::read(&path).unwrap();
        valid += usize::from(fuzz::read(&bytes).is_ok());
        // A field of each header, and a byte of each file.
        for at in (0..bytes.len())
            .step_by(512)
            .flat_map(|block| [block + 3, block + 130])
        {
            bytes[at] ^= 5;
            _ = fuzz::read(&bytes);
            bytes[at] ^= 5;
        }
    }
    assert!(valid >= 3);
}

#[test]
fn an_allowance_is_for_one_upload_of_one_package_and_expires() {
    let data_dir = tempfile::tempdir().unwrap();
    let folder = Folder::new(data_dir.path());
    assert!(folder.allow("../x").is_err() && folder.archive("../x").is_err());
    folder.allow(&checksum(b"a")).unwrap();
    assert_eq!(
        [b"b", b"a", b"a"].map(|it| folder.take_allowance(it)),
        [false, true, false]
    );
    folder.allow(&checksum(b"a")).unwrap();
    let file = fs::read_dir(data_dir.path())
        .unwrap()
        .next()
        .unwrap()
        .unwrap();
    let file = File::open(file.path()).unwrap();
    file.set_modified(SystemTime::now() - ALLOWANCE_TIME)
        .unwrap();
    assert!(!folder.take_allowance(b"a"));
}

#[test]
fn a_mistake_in_the_configuration_names_its_item() {
    let data_dir = tempfile::tempdir().unwrap();
    let [p, q] = ["p", "q"].map(|name| {
        let (package, archive) = Package::pack(&contents(&json!({"name": name}))).unwrap();
        Folder::new(data_dir.path()).store(&archive).unwrap();
        package.sha256
    });
    let plugin =
        |key: &str, value: Value| json!([{"name": "p", "sha256": p, "enable": true, key: value}]);
    let server =
        |key: &str, value: Value| json!([{"name": "s", "url": "http://127.0.0.1:1", key: value}]);
    let both = json!([{"name": "p", "sha256": p, "enable": true}, {"name": "q", "sha256": q, "enable": true}]);
    for (list, reason) in [
        (
            plugin("fuel", json!(1)),
            "`plugins.installed[0]` (p): fuel: expected",
        ),
        (
            plugin("max_memory", json!("1GB")),
            "max_memory: expected 64KB to 256MB",
        ),
        (plugin("topics", json!(["+a"])), "topics: `+a`"),
        (plugin("sha256", json!(q)), "its package is that of `q`"),
        (
            plugin("sha256", json!("a".repeat(64))),
            "can't read its package",
        ),
        (plugin("config", json!({"mark": 1})), "config.mark: "),
        (
            plugin("config", json!({"broken": 1})),
            "`on_start` has returned 1",
        ),
        (
            json!([{"name": "p", "sha256": p}, {"name": "p", "sha256": p}]),
            "the name is there twice",
        ),
        (both, "`p` and `q` both have the function `echo`"),
        (
            server("url", json!("127.0.0.1:1")),
            "`exhook.servers[0]` (s): url: expected",
        ),
        (
            server("ssl", json!({"enable": true})),
            "must start with https://",
        ),
        (server("name", json!("../s")), "name: a name consists"),
        (server("pool_size", json!(0)), "pool_size: expected"),
        (
            server("failed_action", json!("allow")),
            "failed_action: unknown variant",
        ),
    ] {
        let key = if list[0]["url"].is_null() {
            "SKEIN__PLUGINS__INSTALLED"
        } else {
            "SKEIN__EXHOOK__SERVERS"
        };
        let data_dir = (
            "SKEIN__NODE__DATA_DIR",
            data_dir.path().display().to_string(),
        );
        let variables =
            [(key, list.to_string()), data_dir].map(|(key, value)| (key.to_owned(), value));
        let config = broker_config::load(None, variables).unwrap().config;
        let error = Plugins::new(&config, 1).compile(&config, &Extensions::default());
        let error = error.unwrap_err();
        assert!(error.contains(reason), "{error}");
    }
}

#[test]
fn the_template_has_the_new_name_everywhere() {
    let files = template("mine").unwrap();
    let manifest = &files
        .iter()
        .find(|(path, _)| *path == "plugin.json")
        .unwrap()
        .1;
    assert_eq!(
        serde_json::from_str::<Value>(manifest).unwrap()["name"],
        "mine"
    );
    assert!(files.iter().all(|(_, text)| !text.contains("transformer")));
    assert!(template("../mine").is_err());
}
