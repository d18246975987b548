//! Injection attempts against ACL rules and backend requests.

use std::sync::Arc;

use broker_access::{
    Comparison, Dialect, Effect, HashSettings, LdapFilter, LdapSettings, LdapTemplate, Method,
    MongoTemplate, Purpose, QueryTemplate, RedisTemplate, Request, RequestSettings,
    RequestTemplate, RuleSet, SqlTemplate, TemplateValues, parse_rules,
};
use proptest::prelude::*;
use proptest::strategy::ValueTree as _;
use proptest::test_runner::TestRunner;
use shard_engine::{AclAction, AclRequest, Certificate, Grant, Principal};
use wire_message::Qos;

#[test]
fn no_name_and_no_filter_widens_a_rule() {
    let attempts = include_str!("injection.tsv").lines();
    let mut tried = 0;
    for line in attempts.filter(|line| !line.starts_with('#')) {
        let fields: Vec<_> = line.split('\t').collect();
        let [rule, username, client, operation, topic] = fields[..] else {
            panic!("five fields: {line}");
        };
        let qos = Qos::AtMostOnce;
        let action = match operation {
            "publish" => AclAction::Publish {
                topic,
                qos,
                retain: false,
            },
            _ => AclAction::Subscribe { filter: topic, qos },
        };
        let name = (username != "-").then_some(username);
        let certificate = name.map(|name| Certificate {
            common_name: name.into(),
            subject: name.into(),
            ..Certificate::default()
        });
        let grant = Grant {
            certificate: certificate.map(Arc::new),
            ..Grant::default()
        };
        let principal = Principal {
            client,
            username: name,
            is_user: true,
            address: [192, 0, 2, 1].into(),
            listener: name.unwrap_or_default(),
            zone: name.unwrap_or_default(),
            grant: Some(&grant),
        };
        // A deny rule must match even though everything else is allowed.
        let rules = if rule.starts_with("deny") {
            format!("{rule}\nallow all")
        } else {
            rule.to_owned()
        };
        // The other placeholders must be as safe as the user name.
        for placeholder in [
            "username",
            "cert_common_name",
            "cert_subject",
            "listener",
            "zone",
        ] {
            let rules = rules.replace("${username}", &format!("${{{placeholder}}}"));
            let rules = RuleSet::new(parse_rules(&rules).expect("valid"));
            let decided = rules.decide(&principal, &action).map(|(_, effect)| effect);
            assert_ne!(decided, Some(Effect::Allow), "{placeholder}: {line}");
        }
        tried += 1;
    }
    assert!(tried > 30, "the list was read");
}

/// Uses `name` as client ID, user name and, for authentication, password.
fn inputs<'a>(name: &'a str, acl_request: Option<&'a AclRequest>) -> TemplateValues<'a> {
    TemplateValues {
        client: name,
        username: Some(name),
        password: acl_request.is_none().then_some(name),
        peer: ([192, 0, 2, 1], 5000).into(),
        acl_request,
        attributes: None,
        certificate: None,
        listener: "tcp:default",
        zone: "",
        mountpoint: "",
    }
}

/// Decodes percent-encoding.
fn decoded(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = parts.next().expect("present").as_bytes().to_vec();
    for part in parts {
        bytes.push(u8::from_str_radix(&part[..2], 16).expect("two digits"));
        bytes.extend_from_slice(&part.as_bytes()[2..]);
    }
    String::from_utf8(bytes).expect("text")
}

/// Names and values of `a=b&c=d`.
fn fields(text: &str) -> Vec<(String, String)> {
    let pairs = text.split('&');
    let pairs = pairs.map(|pair| pair.split_once('=').expect("a name and a value"));
    pairs
        .map(|(name, value)| (decoded(name), decoded(value)))
        .collect()
}

/// The listed injection strings, plus deterministic random ones.
fn attempts() -> Vec<String> {
    let lines = include_str!("backend_injection.txt").lines();
    let lines = lines.filter(|line| line.starts_with('"'));
    let attempts = lines.map(|line| serde_json::from_str(line).expect(line));
    let mut attempts: Vec<_> = attempts.collect();
    assert!(attempts.len() > 100, "the list was read");
    let mut runner = TestRunner::deterministic();
    let alphabet = r#"[a-z0-9.,/?&=%$#+*()\\'"`{}:; \r\n\u{0}\u{fc}-]{0,12}"#;
    for strategy in [any::<String>().boxed(), alphabet.boxed()] {
        attempts.extend((0..1000).map(|_| {
            let tree = strategy.new_tree(&mut runner);
            tree.expect("the strategy rejects nothing").current()
        }));
    }
    attempts
}

#[test]
fn no_name_is_a_part_of_a_statement() {
    for (dialect, parameters) in [
        (Dialect::PostgreSql, ["$1", "$2", "$3"]),
        (Dialect::MySql, ["?"; 3]),
    ] {
        let [first, second, third] = parameters;
        let exact = |column| {
            let [stored, given] =
                [column, "?"].map(|it| format!("CAST(CONVERT({it} USING utf8mb4) AS BINARY)"));
            format!("({column} = ? AND {stored} = {given})")
        };
        for (purpose, last) in [
            (Purpose::Authentication, "${password}"),
            (Purpose::Authorization, "${topic}"),
        ] {
            let text = format!(
                "SELECT a FROM t WHERE a=${{username}} AND b = '${{clientid}}' OR c = {last}"
            );
            let template = SqlTemplate::new(&text, dialect, purpose, HashSettings::default());
            let template = QueryTemplate::Sql(template.expect("valid"));
            let names = if (dialect, purpose) == (Dialect::MySql, Purpose::Authorization) {
                format!("{} AND {}", exact("a"), exact("b"))
            } else {
                format!("a={first} AND b = {second}")
            };
            let expected = format!("SELECT a FROM t WHERE {names} OR c = {third}");
            for name in attempts() {
                let acl_request = publish(&name);
                let acl_request = (purpose == Purpose::Authorization).then_some(&acl_request);
                let Some(Request::Sql(request)) = template.fill(&inputs(&name, acl_request)) else {
                    assert!(name.contains('\0'), "no request for {name:?}");
                    continue;
                };
                assert_eq!(*request.statement, *expected, "{name:?}");
                assert!(request.values.iter().all(|it| it.as_ref() == Some(&name)));
            }
        }
    }
}

fn publish(topic: &str) -> AclRequest {
    AclRequest::Publish {
        topic: topic.into(),
        qos: Qos::AtMostOnce,
        retain: false,
    }
}

#[test]
fn names_cannot_inject_into_an_ldap_search() {
    let form = LdapSettings {
        base: "ou=${clientid},dc=example".to_owned(),
        filter: "(&(a=b)(uid=${username}))".to_owned(),
        ..LdapSettings::default()
    };
    let template = LdapTemplate::new(&form, Purpose::Authentication).expect("valid");
    let template = QueryTemplate::Ldap(template);
    let equal = |attribute: &str, value: &str| {
        LdapFilter::Comparison(attribute.to_owned(), Comparison::Equal, value.to_owned())
    };
    for name in attempts() {
        let Some(Request::Ldap(request)) = template.fill(&inputs(&name, None)) else {
            assert!(name.is_empty(), "no request for {name:?}");
            continue;
        };
        let expected = LdapFilter::All(vec![equal("a", "b"), equal("uid", &name)]);
        assert_eq!(
            LdapFilter::parse(&request.filter),
            Some(expected),
            "{name:?}"
        );
        // Every character that could end a DN value is escaped.
        let value = request.base.strip_prefix("ou=");
        let value = value.and_then(|base| base.strip_suffix(",dc=example"));
        let value = value.expect("the rest of the DN is unchanged");
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || byte == b'\\';
        assert!(value.bytes().all(is_plain), "{value}");
        assert_eq!(decoded(&value.replace('\\', "%")), name);
    }
}

#[test]
fn no_name_is_a_command_or_another_key() {
    let text = "HMGET user:${username}:${clientid} password_hash is_superuser";
    let template = RedisTemplate::new(text, Purpose::Authentication, HashSettings::default());
    let template = QueryTemplate::Redis(template.expect("valid"));
    for name in attempts() {
        let Some(Request::Redis(request)) = template.fill(&inputs(&name, None)) else {
            panic!("no request for {name:?}");
        };
        let key = format!("user:{name}:{name}");
        assert_eq!(
            request.words,
            ["HMGET", &key, "password_hash", "is_superuser"]
        );
    }
}

#[test]
fn no_name_is_an_operator_or_a_field() {
    let filter = |name: &str, id: &str| {
        let filter = serde_json::json!({"username": name, "$or": [{"id": {"$eq": id}}, {"id": {"$in": [id, 1]}}]});
        filter.as_object().expect("an object").clone()
    };
    let configured = filter("${username}", "x/${clientid}");
    for purpose in [Purpose::Authentication, Purpose::Authorization] {
        let template = MongoTemplate::new("c", &configured, purpose, HashSettings::default());
        let template = QueryTemplate::Mongo(template.expect("valid"));
        for name in attempts() {
            let Some(Request::Mongo(request)) = template.fill(&inputs(&name, None)) else {
                panic!("no request for {name:?}");
            };
            assert_eq!(request.filter, filter(&name, &format!("x/{name}")));
        }
    }
}

#[test]
fn no_name_is_a_header_a_path_or_a_field() {
    let pairs = |pairs: &[(&str, &str)]| {
        let pairs = pairs.iter();
        pairs
            .map(|(name, text)| ((*name).to_owned(), (*text).to_owned()))
            .collect::<Vec<_>>()
    };
    let body = [("u", "${username}"), ("t", "${topic}")];
    let form = "application/x-www-form-urlencoded";
    for (method, kind) in [
        (Method::Get, "text/plain"),
        (Method::Post, "application/json"),
        (Method::Post, form),
    ] {
        let settings = RequestSettings {
            method,
            url: "https://host/for/${clientid}/x?c=${clientid}".to_owned(),
            headers: pairs(&[("content-type", kind), ("x-who", "${username}")]),
            body: pairs(&body),
        };
        let template = RequestTemplate::new(&settings, Purpose::Authorization).expect("valid");
        let template = QueryTemplate::Http(template);
        for name in attempts() {
            let acl_request = publish(&name);
            let Some(Request::Http(request)) = template.fill(&inputs(&name, Some(&acl_request)))
            else {
                let is_traversal = [".", ".."].contains(&name.as_str());
                assert!(is_traversal || name.contains(char::is_control), "{name:?}");
                continue;
            };
            let (path, query) = request.url.split_once('?').expect("present");
            let path: Vec<_> = path.split('/').collect();
            assert_eq!(path[..4], ["https:", "", "host", "for"], "{name:?}");
            assert_eq!(
                (decoded(path[4]), path[5], path.len()),
                (name.clone(), "x", 6)
            );
            let sent_fields = [
                ("u".to_owned(), name.clone()),
                ("t".to_owned(), name.clone()),
            ];
            let mut expected_query = vec![("c".to_owned(), name.clone())];
            match (method, request.body) {
                (Method::Get, None) => expected_query.extend(sent_fields),
                (Method::Post, Some(body)) if kind == form => {
                    assert_eq!(fields(&body), sent_fields);
                }
                (Method::Post, Some(body)) => {
                    let body: serde_json::Value = serde_json::from_str(&body).expect("JSON");
                    assert_eq!(body, serde_json::json!({"u": name, "t": name}));
                }
                other => panic!("{other:?}"),
            }
            assert_eq!(fields(query), expected_query, "{name:?}");
            let headers = [("content-type", kind), ("x-who", name.as_str())];
            let sent = request.headers.iter();
            assert!(sent.map(|(name, text)| (&**name, &**text)).eq(headers));
        }
    }
}
