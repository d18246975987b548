//! Tests of `MongoDB` filters and documents.

use serde_json::json;

use super::super::template::tests::inputs;
use super::*;
use crate::acl::Effect;

fn object(value: Value) -> Map<String, Value> {
    let Value::Object(fields) = value else {
        panic!("{value} is not an object");
    };
    fields
}

fn template(filter: Value, purpose: Purpose) -> Result<MongoTemplate, QueryError> {
    MongoTemplate::new("c", &object(filter), purpose, HashSettings::default())
}

fn request(purpose: Purpose) -> MongoRequest {
    let template = template(json!({"username": "${username}"}), purpose).expect("valid");
    template.fill(&inputs(Some("alice"))).expect("a request")
}

#[test]
fn a_name_is_never_an_operator() {
    let filter = json!({"$or": [{"username": "${username}"}, {"id": {"$in": ["x-${clientid}", 7]}}], "on": true});
    let template = template(filter, Purpose::Authentication).expect("valid");
    for name in [
        "alice",
        r#"{"$gt": ""}"#,
        r#"", "$where": "1"#,
        "$username",
        "${clientid}",
        "a\0b",
        "",
    ] {
        let request = template.fill(&inputs(Some(name))).expect("a request");
        let expected =
            json!({"$or": [{"username": name}, {"id": {"$in": ["x-c", 7]}}], "on": true});
        assert_eq!(Value::Object(request.filter), expected);
    }
    // `null` would match every document without the field.
    assert!(template.fill(&inputs(None)).is_none());
}

#[test]
fn injectable_filters_are_rejected() {
    for filter in [
        json!({"$where": "this.username == '${username}'"}),
        json!({"username": {"$regex": "^${username}$"}}),
        json!({"$expr": {"$eq": ["$username", "${username}"]}}),
        json!({"$expr": {"$or": [{"$eq": ["$username", {"$toLower": "${username}"}]}]}}),
        json!({"$text": {"$search": "${username}"}}),
        json!({"${username}": 1}),
        json!({"a": [{"${username}": 1}]}),
        json!({"a\0b": "${username}"}),
    ] {
        for purpose in [Purpose::Authentication, Purpose::Authorization] {
            let error = template(filter.clone(), purpose).map(|_| ());
            assert!(matches!(error, Err(QueryError::Operator(_))), "{filter}");
        }
    }
    // Any operator is allowed if it contains no placeholder.
    let filter = json!({"username": "${username}", "$expr": {"$gt": ["$until", "$$NOW"]}, "id": {"$regex": "^a"}});
    assert!(template(filter, Purpose::Authentication).is_ok());
}

#[test]
fn an_authentication_filter_must_select_the_user() {
    for filter in [
        json!({}),
        json!({"is_active": true}),
        json!({"host": "${peerhost}"}),
        json!({"username": "${username}", "password": "${password}"}),
    ] {
        let found = template(filter.clone(), Purpose::Authentication).map(|_| ());
        assert_eq!(found, Err(QueryError::NoUserSelector), "{filter}");
    }
    assert!(template(json!({}), Purpose::Authorization).is_ok());
    assert!(template(json!({"a": "${topic"}), Purpose::Authorization).is_err());
}

#[test]
fn a_document_is_a_user() {
    let request = request(Purpose::Authentication);
    assert_eq!(request.documents_max(), 2);
    let read = |documents: &[Value]| {
        let documents: Vec<_> = documents.iter().cloned().map(object).collect();
        request.read(&documents)
    };
    for (superuser, expected) in [(json!(true), true), (json!(0), false), (json!(null), false)] {
        let found = json!({"password_hash": "$plain$x", "is_superuser": superuser});
        let Ok(Answer::User(user)) = read(&[found]) else {
            panic!("expected a user");
        };
        assert!(user.password.verify(b"x") && user.superuser == expected);
    }
    assert!(matches!(read(&[]), Ok(Answer::Ignore)));
    let nothing = json!({});
    assert_eq!(
        read(&[nothing]).err(),
        Some(ReplyError::HashMissing),
        "the user exists"
    );
    let two = json!({"password_hash": "$plain$x"});
    assert_eq!(read(&[two.clone(), two]).err(), Some(ReplyError::TooMany));
    let strange = json!({"password_hash": {"$binary": "eA=="}});
    assert!(read(&[strange]).is_err());
}

#[test]
fn documents_are_rules_in_their_order() {
    let request = request(Purpose::Authorization);
    let read = |documents: &[Value]| {
        let documents: Vec<_> = documents.iter().cloned().map(object).collect();
        request.read(&documents)
    };
    let documents = [
        json!({"username": "alice", "permission": "deny", "action": "publish", "topics": ["a", "eq b/+"], "qos": [1, 2]}),
        json!({"permission": "allow", "action": "all", "topic": "#", "retain": false, "ipaddress": "192.0.2.0/24"}),
        // Rules for other clients are skipped.
        json!({"username": "ALICE", "permission": "allow", "action": "all", "topic": "#"}),
        json!({"clientid": "d", "permission": "allow", "action": "all", "topic": "#"}),
    ];
    let Ok(Answer::Rules(rules)) = read(&documents) else {
        panic!("expected rules");
    };
    let effects: Vec<_> = rules.rules().iter().map(|rule| rule.effect).collect();
    assert_eq!(effects, [Effect::Deny, Effect::Deny, Effect::Allow]);
    let [first, .., last] = rules.rules() else {
        panic!("expected three rules");
    };
    assert_eq!(
        (first.actions.qos, last.actions.retain),
        (0b110, Some(false))
    );

    let usual = json!({"permission": "allow", "action": "all", "topic": "a"});
    for (name, value) in [
        ("topics", json!(["b"])),
        ("created", json!({"$date": 7})),
        ("client", json!("c")),
        ("qos", json!([])),
        ("qos", json!("3")),
    ] {
        let mut document = object(usual.clone());
        document.insert(name.to_owned(), value.clone());
        let read = read(&[Value::Object(document)]);
        assert!(read.is_err(), "{name} = {value}");
    }
    let nowhere = json!({"permission": "deny", "action": "all", "topics": []});
    assert!(read(&[nowhere]).is_err(), "a rule needs a topic");
    let many = vec![usual; request.documents_max()];
    assert_eq!(read(&many).err(), Some(ReplyError::TooMany));
}

#[test]
fn rules_may_differ_for_clients_of_one_user() {
    let digest = |purpose, client| {
        let template = template(json!({"username": "${username}"}), purpose).expect("valid");
        let inputs = TemplateValues {
            client,
            ..inputs(Some("alice"))
        };
        let request = template.fill(&inputs).expect("a request");
        super::super::Request::Mongo(request).digest()
    };
    let (user, rules) = (Purpose::Authentication, Purpose::Authorization);
    assert_eq!(digest(user, "c"), digest(user, "d"));
    assert_ne!(digest(rules, "c"), digest(rules, "d"));
}
