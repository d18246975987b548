//! Validation of settings, and the published schemas.

use serde_json::json;

use super::*;

fn compile(connector: &Value, actions: &Value) -> Result<Plan, Error> {
    let connectors = [("http:c".to_owned(), connector.clone())].into();
    let actions = serde_json::from_value(actions.clone()).unwrap();
    Plan::compile(&connectors, &actions, &BTreeMap::new())
}

#[test]
fn an_invalid_setting_is_named_by_its_whole_key() {
    let connector = json!({"url": "http://127.0.0.1:1"});
    let back = json!([{"kind": "reference", "type": "http", "name": "a"}]);
    let unknown = json!([{"kind": "reference", "type": "http", "name": "b"}]);
    let wildcard = json!([{"kind": "republish", "args": {"topic": "a/#"}}]);
    for (key, value, expected) in [
        ("connector", json!("x"), "connector: there is no connector"),
        ("colour", json!(1), "colour: unknown key"),
        ("enable", json!("maybe"), "enable: invalid type"),
        ("parameters", json!({"body": "${"}), "parameters.body: "),
        (
            "resource_opts",
            json!({"batch_size": 0}),
            "resource_opts.batch_size: must",
        ),
        (
            "resource_opts",
            json!({"request_ttl": "x"}),
            "resource_opts.request_ttl: ",
        ),
        (
            "fallback_actions",
            back,
            "fallback_actions: `http:a` falls back",
        ),
        (
            "fallback_actions",
            unknown,
            "fallback_actions: there is no action",
        ),
        (
            "fallback_actions",
            wildcard,
            "fallback_actions[0].args.topic: ",
        ),
    ] {
        let mut action = json!({"connector": "c"});
        action[key] = value;
        let error = compile(&connector, &json!({"http:a": action})).unwrap_err();
        let expected = format!("actions.http.a.{expected}");
        assert!(error.to_string().starts_with(&expected), "{error}");
    }
    let error = compile(&json!({"url": "ftp://x"}), &json!({})).unwrap_err();
    assert_eq!(error.key, "connectors.http.c.url");
    for id in ["http:", "http:a b", "smoke:a"] {
        assert!(compile(&connector, &json!({id: {"connector": "c"}})).is_err());
    }
}

#[test]
fn an_optional_type_is_either_built_in_or_refused_with_its_cargo_feature() {
    let all = schemas();
    for (feature, is_built, kinds) in [
        (
            "databases",
            cfg!(feature = "databases"),
            "mongodb mysql pgsql redis timescale",
        ),
        (
            "kafka",
            cfg!(feature = "kafka"),
            "kafka_consumer kafka_producer",
        ),
        ("s3", cfg!(feature = "s3"), "s3"),
    ] {
        for kind in kinds.split(' ') {
            assert_eq!(crate::kinds::feature_of(kind), Some(feature));
            assert_eq!(all.iter().any(|it| it["type"] == kind), is_built, "{kind}");
            let connectors = [(format!("{kind}:x"), json!({"colour": 1}))].into();
            let error = Plan::compile(&connectors, &BTreeMap::new(), &BTreeMap::new()).unwrap_err();
            let hint = format!("Cargo feature `{feature}`");
            assert_eq!(error.to_string().contains(&hint), !is_built, "{error}");
        }
    }
}

#[test]
fn shown_settings_have_defaults_and_no_secrets() {
    let headers = json!({"Authorization": "Bearer x", "accept": "*/*"});
    let connector = json!({"url": "http://127.0.0.1:1", "headers": headers});
    let options = json!({"worker_pool_size": 4, "max_buffer_bytes": "1MB"});
    let actions = json!({"http:a": {"connector": "c", "resource_opts": options}});
    let plan = compile(&connector, &actions).unwrap();
    let expected = json!({"Authorization": "******", "accept": "*/*"});
    assert_eq!(plan.connectors["http:c"].header.shown["headers"], expected);
    let shown = &plan.actions["http:a"].header.shown;
    assert_eq!(shown["parameters"]["method"], "post");
    assert_eq!(shown["resource_opts"]["request_ttl"], "infinity");
    let policy = plan.actions().next().unwrap().1;
    assert_eq!(
        (policy.max_bytes, policy.when_full),
        (1 << 20, BufferFull::Refuse)
    );
    compile(&connector, &json!({"http:a": shown})).unwrap();
    assert_eq!(
        plan.dependants(Role::Connector, "http:c"),
        [(Role::Action, "http:a")]
    );
}

#[test]
fn the_example_of_every_schema_compiles_and_every_key_is_described() {
    fn check(schema: &Value, path: &str) {
        for (key, property) in schema["properties"].as_object().into_iter().flatten() {
            assert!(property["description"].is_string(), "{path}.{key}");
            check(property, &format!("{path}.{key}"));
        }
    }
    for kind in schemas() {
        assert!(!kind.to_string().contains("$ref"), "{kind}");
        let id = format!("{}:x", kind["type"].as_str().unwrap());
        let user = |role: &str| {
            check(&kind[role], &id);
            let example = kind[role]["properties"]["parameters"]["examples"].get(0);
            let settings = example.map(|it| json!({"connector": "x", "parameters": it}));
            settings.map(|it| (id.clone(), it)).into_iter().collect()
        };
        check(&kind["connector"], &id);
        let connectors = [(id.clone(), kind["connector"]["examples"][0].clone())].into();
        Plan::compile(&connectors, &user("action"), &user("source")).unwrap();
    }
}

#[test]
fn a_schema_has_defaults_choices_and_formats() {
    let all = schemas();
    let mqtt = all.iter().find(|kind| kind["type"] == "mqtt").unwrap();
    assert_eq!(mqtt["connector"]["required"], json!(["server"]));
    let keys = &mqtt["connector"]["properties"];
    assert_eq!(keys["password"]["format"], "password");
    assert_eq!(keys["keepalive"]["format"], "duration");
    assert_eq!(keys["proto_ver"]["enum"], json!(["v3", "v4", "v5"]));
    assert!(keys["proto_ver"]["default"].is_null());
    assert_eq!(
        keys["ssl"]["properties"]["verify"]["default"],
        "verify_peer"
    );
    let options = &mqtt["action"]["properties"]["resource_opts"]["properties"];
    assert_eq!(options["max_buffer_bytes"]["default"], "256MB");
}
