//! A configuration loads in any encoding, and is refused beyond its limits.
#![allow(clippy::unwrap_used, reason = "a test that can't set up fails")]

use broker_config::{Change, Changes, LoadError, Loaded, load, load_changed};

/// Loads the first of these files.
fn read(folder: &str, files: &[(&str, &[u8])]) -> Result<Loaded, LoadError> {
    let folder = std::path::Path::new(env!("CARGO_TARGET_TMPDIR")).join(folder);
    for (name, bytes) in files {
        let path = folder.join(name);
        std::fs::create_dir_all(path.parent().unwrap()).unwrap();
        std::fs::write(path, bytes).unwrap();
    }
    load(Some(&folder.join(files[0].0)), [])
}

fn refusal(folder: &str, text: &str) -> String {
    let loaded = read(folder, &[("skein.conf", text.as_bytes())]);
    loaded.map(drop).unwrap_err().to_string()
}

fn utf16(text: &str) -> Vec<u8> {
    let units = [0xFEFF].into_iter().chain(text.encode_utf16());
    units.flat_map(u16::to_le_bytes).collect()
}

fn lines(count: usize, line: impl Fn(usize) -> String) -> String {
    (0..count).map(line).collect::<Vec<_>>().join("\n")
}

#[test]
fn files_and_their_includes_load_in_any_encoding() {
    let main = utf16("# ours\r\nnode.name = zoë\r\ninclude \"sub/a\"\r\n");
    let inner = utf16("max_inflight = 7\ninclude \"c.conf\"");
    let files: [(&str, &[u8]); 4] = [
        ("skein.conf", &main),
        ("sub/a.conf", b"mqtt { include \"b.conf\" }"),
        ("sub/b.conf", &inner),
        ("sub/c.conf", b"# note\rmax_receive = 8\r"),
    ];
    let config = read("encodings", &files).unwrap().config;
    assert_eq!(config.node.name, "zoë");
    assert_eq!((config.mqtt.max_inflight, config.mqtt.max_receive), (7, 8));
}

#[test]
fn a_mistake_in_an_included_file_names_that_file() {
    let relative = utf16("max_inflight = ${max_receive}");
    let cases: [(&[u8], &str); 4] = [
        (b"\n# zo\xEB", "b.conf:2: invalid UTF-8"),
        (b"\n\na = \"open", "b.conf:3: unterminated string"),
        (b"include \"b.conf\"", "b.conf:1: circular include"),
        (&relative, "b.conf: to be included here, save it as UTF-8"),
    ];
    for (included, expected) in cases {
        let main = b"mqtt { include \"b.conf\" }";
        let loaded = read("included", &[("skein.conf", main), ("b.conf", included)]);
        let error = loaded.map(drop).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_file_beyond_a_limit_is_refused() {
    let doubled = lines(15, |n| {
        format!("a{} = [${{a{n}}}, ${{a{n}}}, ${{a{n}}}]", n + 1)
    });
    for (text, expected) in [
        ("#".repeat((1 << 20) + 1), "larger than 1048576 bytes"),
        ("a.".repeat(20_000) + "a = 1", "more than 10 levels"),
        ("a {".repeat(11) + &"}".repeat(11), "more than 10 levels"),
        (
            format!("a = {}{}", "[".repeat(10), "]".repeat(10)),
            "more than 10 levels",
        ),
        ("a {".repeat(20_000), "more than 10 levels"),
        (lines(5001, |n| format!("a{n} = 1")), "more than 5000 keys"),
        ("a += 1\n".repeat(101), "more than 100 uses of `+=`"),
        ("a = ${?b}\n".repeat(1001), "more than 1000 substitutions"),
        (
            lines(20, |n| format!("a{n} = ${{?a{}}}", n + 1)),
            "in a chain",
        ),
        (
            format!("a0 = x\n{doubled}"),
            "bytes copied by substitutions",
        ),
        (
            format!("a = x\n{}", "a = ${a}${a}\n".repeat(40)),
            "substitutions",
        ),
    ] {
        let error = refusal("beyond", &text);
        assert!(error.contains(expected), "{expected}: {error}");
    }
    let many = "include \"b.conf\"\n".repeat(101);
    let loaded = read("many", &[("skein.conf", many.as_bytes()), ("b.conf", b"")]);
    assert!(loaded.is_err_and(|error| error.to_string().contains("100 included files")));
}

#[test]
fn a_file_at_the_limits_loads() {
    let appended = lines(100, |n| {
        format!("api.metrics_without_key += \"10.0.0.{n}/32\"")
    });
    let copied = lines(100, |n| {
        format!("listeners.tcp.l{n} = ${{listeners.tcp.default}} {{ bind = \"127.0.0.1:0\" }}")
    });
    let text = format!("listeners.tcp.default.max_connections = 5\n{appended}\n{copied}");
    let loaded = read("within", &[("skein.conf", text.as_bytes())]).unwrap();
    assert_eq!(loaded.config.api.metrics_without_key.0.len(), 100);
    assert_eq!(loaded.config.listeners.0.len(), 101);
}

#[test]
fn changes_and_variables_have_the_same_limits() {
    for (key, value, expected) in [
        ("a.".repeat(20_000) + "a", "1".to_owned(), "10 levels"),
        (
            "a".to_owned(),
            format!("{{{}a = 1}}", "a.".repeat(20_000)),
            "10 levels",
        ),
        ("a".to_owned(), "x".repeat(2 << 20), "larger than"),
    ] {
        let variable = (format!("SKEIN__{}", key.replace('.', "__")), value.clone());
        let (by, at) = ("ada".to_owned(), "now".to_owned());
        let mut changes = Changes::default();
        changes.set(
            key,
            Change {
                value,
                by,
                at,
                scope: broker_config::Scope::Inherited,
            },
        );
        for loaded in [load(None, [variable]), load_changed(None, &changes, [])] {
            assert!(loaded.is_err_and(|error| error.to_string().contains(expected)));
        }
    }
}

#[test]
fn a_syntax_error_says_what_to_do() {
    for (text, expected) in [
        ("node.name = a@b", "put the value in double quotes"),
        ("listener 1883\nallow_anonymous true", "mosquitto.conf"),
        (
            "node.name =\nmqtt { max_inflight = 3 }",
            "is a value missing",
        ),
    ] {
        let error = refusal("syntax", text);
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn a_suggestion_stays_in_the_section_unless_the_name_is_unmistakable() {
    for (text, expected) in [
        (
            "authorization.sources = [{ type = http, url = x }]",
            "did you mean `authorization.sources[].http.url`?",
        ),
        (
            "authorization.sources = [{ secret_file = x }]",
            "unknown key `authorization.sources[0].secret_file`",
        ),
        ("retainer.level = 1", "unknown key `retainer.level`"),
        (
            "mqtt.shared_subscription_strategy = random",
            "did you mean `broker.shared_subscription_strategy`?",
        ),
    ] {
        let error = refusal("suggestion", text);
        assert!(error.ends_with(expected), "{error}");
    }
}
