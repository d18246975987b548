//! Filters that are filled, those that are refused, and what documents mean.

use serde_json::json;

use super::super::template::tests::facts;
use super::*;
use crate::acl::Effect;

fn object(value: Value) -> Map<String, Value> {
    let Value::Object(fields) = value else {
        panic!("{value} is no object");
    };
    fields
}

fn template(filter: Value, purpose: Purpose) -> Result<MongoTemplate, QueryError> {
    MongoTemplate::new("c", &object(filter), purpose, HashForm::default())
}

fn request(purpose: Purpose) -> MongoRequest {
    let template = template(json!({"username": "${username}"}), purpose).expect("valid");
    template
        .fill(&facts(Some("alice")))
        .expect("there is a name")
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
        let request = template.fill(&facts(Some(name))).expect("it can be asked");
        let expected =
            json!({"$or": [{"username": name}, {"id": {"$in": ["x-c", 7]}}], "on": true});
        assert_eq!(Value::Object(request.filter), expected);
    }
    // `null` finds all that have no such field.
    assert!(template.fill(&facts(None)).is_none());
}

#[test]
fn filters_in_which_a_name_could_be_more_are_refused() {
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
    // What no client has a say in is the operator's own.
    let filter = json!({"username": "${username}", "$expr": {"$gt": ["$until", "$$NOW"]}, "id": {"$regex": "^a"}});
    assert!(template(filter, Purpose::Authentication).is_ok());
}

#[test]
fn a_user_is_found_by_who_he_is() {
    for filter in [
        json!({}),
        json!({"is_active": true}),
        json!({"host": "${peerhost}"}),
        json!({"username": "${username}", "password": "${password}"}),
    ] {
        let found = template(filter.clone(), Purpose::Authentication).map(|_| ());
        assert_eq!(found, Err(QueryError::Everybody), "{filter}");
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
            panic!("this is a user");
        };
        assert!(user.password.is(b"x") && user.superuser == expected);
    }
    assert!(matches!(read(&[]), Ok(Answer::Ignore)));
    let nothing = json!({});
    assert_eq!(
        read(&[nothing]).err(),
        Some(ReplyError::HashMissing),
        "he is there"
    );
    let two = json!({"password_hash": "$plain$x"});
    assert_eq!(read(&[two.clone(), two]).err(), Some(ReplyError::Many));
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
        // These are somebody else's.
        json!({"username": "ALICE", "permission": "allow", "action": "all", "topic": "#"}),
        json!({"clientid": "d", "permission": "allow", "action": "all", "topic": "#"}),
    ];
    let Ok(Answer::Rules(rules)) = read(&documents) else {
        panic!("these are rules");
    };
    let effects: Vec<_> = rules.rules().iter().map(|rule| rule.effect).collect();
    assert_eq!(effects, [Effect::Deny, Effect::Deny, Effect::Allow]);
    let [first, .., last] = rules.rules() else {
        panic!("there are three");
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
    assert!(read(&[nowhere]).is_err(), "what it denies is not known");
    let many = vec![usual; request.documents_max()];
    assert_eq!(read(&many).err(), Some(ReplyError::Many));
}

#[test]
fn rules_may_differ_for_clients_of_one_user() {
    let digest = |purpose, client| {
        let template = template(json!({"username": "${username}"}), purpose).expect("valid");
        let facts = Facts {
            client,
            ..facts(Some("alice"))
        };
        let request = template.fill(&facts).expect("there is a name");
        super::super::Request::Mongo(request).digest()
    };
    let (user, rules) = (Purpose::Authentication, Purpose::Authorization);
    assert_eq!(digest(user, "c"), digest(user, "d"));
    assert_ne!(digest(rules, "c"), digest(rules, "d"));
}
