//! Tests of the bundled adapters and of validation errors.

use super::folder::parse;
use super::*;

const MINIMAL: &str = r#"
title = "A"
home = "https://a.example"
[find]
programs = ["a"]
install = "there is no way"
[version]
command = ["{program}", "-v"]
pattern = 'a ([0-9.]+)'
[start]
command = ["{program}", "--port", "{port}"]
"#;

fn error(text: &str) -> String {
    format!("{:#}", parse("a", text).expect_err("it is wrong"))
}

#[test]
fn all_bundled_adapters_are_valid() {
    let names = names().expect("the folder is there");
    for name in &names {
        let adapter = load(name).expect("adapters are right");
        assert_eq!(adapter.name, *name);
        let home = adapter.home.as_deref();
        assert!(
            home.is_none_or(|home| home.starts_with("https://")),
            "{name}"
        );
        let asks_for_a_port = |text: &str| text.contains("{port}");
        let mut texts = adapter.templates().into_iter();
        assert!(
            texts.any(|(_, text)| asks_for_a_port(text)),
            "{name} listens somewhere"
        );
    }
    let wanted = [
        "aedes",
        "emqx",
        "flashmq",
        "hivemq-ce",
        "mosquitto",
        "nanomq",
        "nats",
        "rabbitmq",
        "rmqtt",
        "rumqttd",
        "skein",
        "vernemq",
    ];
    for name in wanted {
        assert!(names.iter().any(|other| other == name), "{name} is missing");
    }
}

#[test]
fn the_readme_example_is_valid() {
    let readme = include_str!("../../README.md");
    let examples = readme.split("```toml").skip(1);
    let mut examples = examples.filter_map(|text| text.split("```").next());
    let example = examples.find(|text| text.contains("[find]"));
    let adapter = parse("quickmq", example.expect("there is one")).expect("it is valid");
    assert!(
        adapter
            .unsupported_reason("2.9", &[Feature::Qos2])
            .is_some()
    );
    assert!(
        adapter
            .unsupported_reason("3.0", &[Feature::Qos2])
            .is_none()
    );
}

#[test]
fn optional_keys_have_defaults_and_missing_keys_are_named() {
    let adapter = parse("a", MINIMAL).expect("it is valid");
    assert_eq!(adapter.start.stop, StopSignal::Term);
    assert!(
        adapter
            .unsupported_reason("1.0", &[Feature::Qos2, Feature::Mqtt5])
            .is_none()
    );
    assert!(error(&MINIMAL.replace("title = \"A\"", "")).contains("title"));
}

#[test]
fn errors_name_the_invalid_key() {
    assert!(error(&MINIMAL.replace("install", "instal")).contains("instal"));
    let misspelt = error(&MINIMAL.replace("{port}", "{prot}"));
    assert!(
        misspelt.starts_with("start.command: {prot} is not a placeholder"),
        "{misspelt}"
    );
    let pattern = error(&MINIMAL.replace("([0-9.]+)", "[0-9"));
    assert!(pattern.starts_with("version.pattern"), "{pattern}");
    assert!(error(&MINIMAL.replace("([0-9.]+)", "[0-9.]+")).contains("one group"));
    assert!(error(&format!("{MINIMAL}[files]\n\"../x\" = \"\"\n")).contains("plain name"));
    assert!(error(&format!("{MINIMAL}mqtt5_port = \"1884\"\n")).contains("mqtt5_port"));
    let feature = error(&format!(
        "{MINIMAL}[[unsupported]]\nfeature = \"qos3\"\nreason = \"\"\n"
    ));
    assert!(feature.contains("qos3"), "{feature}");
}

#[test]
fn an_unsupported_feature_reports_its_reason() {
    let text = format!("{MINIMAL}[[unsupported]]\nfeature = \"qos2\"\nreason = \"closes\"\n");
    let adapter = parse("a", &text).expect("it is valid");
    assert_eq!(
        adapter.unsupported_reason("1.0", &[Feature::Mqtt5, Feature::Qos2]),
        Some("closes")
    );
    assert_eq!(adapter.unsupported_reason("1.0", &[Feature::Mqtt5]), None);
}
