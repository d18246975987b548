//! What is sent about a client, whatever it calls itself.

use shard_engine::{AclRequest, Certificate};
use wire_message::Qos;

use super::*;
use crate::backend::query::Request;
use crate::backend::template;

fn pairs(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
    let pairs = pairs.iter();
    pairs
        .map(|(name, text)| ((*name).to_owned(), (*text).to_owned()))
        .collect()
}

fn facts<'a>(client: &'a str, username: &'a str, password: &'a str) -> Facts<'a> {
    Facts {
        client,
        password: Some(password),
        ..template::tests::facts(Some(username))
    }
}

fn template(form: &RequestForm) -> RequestTemplate {
    RequestTemplate::new(form, Purpose::Authentication).expect("valid")
}

fn form(method: Method, url: &str) -> RequestForm {
    RequestForm {
        method,
        url: url.to_owned(),
        headers: pairs(&[("x-client", "${clientid}")]),
        body: pairs(&[("u", "${username}"), ("p", "<${password}>")]),
    }
}

#[test]
fn names_stay_values_wherever_they_stand() {
    let nasty = "a\"b&c=d/../?#%00 ${password}\u{fc}";
    let facts = facts("c-1", nasty, "p&q=\"");
    let encoded = "a%22b%26c%3Dd%2F..%2F%3F%23%2500%20%24%7Bpassword%7D%C3%BC";
    let post = template(&form(
        Method::Post,
        "http://h:80/auth/${username}?from=${peerhost}",
    ));
    let request = post.fill(&facts).expect("it can be sent");
    assert_eq!(
        request.url,
        format!("http://h:80/auth/{encoded}?from=192.0.2.1")
    );
    let body: Value = serde_json::from_str(&request.body.expect("POST has one")).expect("JSON");
    assert_eq!(body["u"], nasty);
    assert_eq!(body["p"], "<p&q=\">");
    assert!(
        request
            .headers
            .contains(&("content-type".into(), "application/json".into()))
    );

    let get = template(&form(Method::Get, "http://h/auth"));
    let request = get.fill(&facts).expect("it can be sent");
    assert_eq!(
        request.url,
        format!("http://h/auth?u={encoded}&p=%3Cp%26q%3D%22%3E")
    );
    assert_eq!(request.body, None);

    let mut posted = form(Method::Post, "http://h/auth");
    let kind = "application/x-www-form-urlencoded";
    posted.headers = pairs(&[("Content-Type", kind)]);
    let request = template(&posted).fill(&facts).expect("it can be sent");
    assert_eq!(
        request.body,
        Some(format!("u={encoded}&p=%3Cp%26q%3D%22%3E"))
    );
    assert_eq!(request.headers, [("Content-Type".into(), kind.to_owned())]);
}

#[test]
fn what_the_transport_knows_can_be_told() {
    let form = RequestForm {
        url: "http://h/${zone}/${cert_common_name}?d=${cert_subject}&l=${listener}".to_owned(),
        ..RequestForm::default()
    };
    let certificate = Certificate {
        common_name: "a/b".into(),
        subject: "CN=a/b".into(),
        ..Certificate::default()
    };
    for (certificate, expected) in [
        (
            Some(&certificate),
            "http://h/field/a%2Fb?d=CN%3Da%2Fb&l=tcp%3Adefault",
        ),
        (None, "http://h/field/?d=&l=tcp%3Adefault"),
    ] {
        let facts = Facts {
            certificate,
            zone: "field",
            ..facts("c", "u", "p")
        };
        let request = template(&form).fill(&facts).expect("it can be sent");
        assert_eq!(request.url, expected);
    }
}

#[test]
fn who_would_split_a_header_or_leave_the_path_is_not_asked_about() {
    let template = template(&form(Method::Post, "http://h/auth/${username}/x"));
    for (client, username, is_sent) in [
        ("c", "u", true),
        ("c\r\nx-admin: 1", "u", false),
        ("c\u{85}", "u", false),
        ("c", "..", false),
        ("c", ".", false),
        ("c", "...", true),
        ("c", "a/..", true),
    ] {
        let request = template.fill(&facts(client, username, "p"));
        assert_eq!(request.is_some(), is_sent, "{client:?} {username:?}");
    }
}

#[test]
fn every_part_of_a_question_makes_it_another() {
    let template = template(&form(Method::Post, "http://h/${username}"));
    let asked = [
        ("c", "u", "p"),
        ("d", "u", "p"),
        ("c", "v", "p"),
        ("c", "u", "q"),
    ];
    let digests = asked.map(|(client, username, password)| {
        let request = template.fill(&facts(client, username, password));
        Request::Http(request.expect("it can be sent")).digest()
    });
    for (at, digest) in digests.iter().enumerate() {
        assert_eq!(digests.iter().position(|other| other == digest), Some(at));
    }
}

#[test]
fn what_a_client_wants_can_be_asked() {
    let form = RequestForm {
        url: "http://h/acl".to_owned(),
        body: pairs(&[("all", "${action} ${topic} ${qos} ${retain} ${clientid}")]),
        ..RequestForm::default()
    };
    let template = RequestTemplate::new(&form, Purpose::Authorization).expect("valid");
    let publish = AclRequest::Publish {
        topic: "a/b".into(),
        qos: Qos::AtLeastOnce,
        retain: true,
    };
    let subscribe = AclRequest::Subscribe {
        filter: "a/#".into(),
        qos: Qos::ExactlyOnce,
    };
    for (wish, expected) in [
        (publish, r#"{"all":"publish a/b 1 true c"}"#),
        (subscribe, r#"{"all":"subscribe a/# 2  c"}"#),
    ] {
        let facts = Facts {
            wish: Some(&wish),
            ..facts("c", "u", "p")
        };
        let request = template.fill(&facts).expect("it can be sent");
        assert_eq!(request.body.as_deref(), Some(expected));
    }
}

#[test]
fn a_form_that_can_not_be_used_is_refused() {
    let problem = |url: &str, headers: &[(&str, &str)], purpose| {
        let form = RequestForm {
            url: url.to_owned(),
            headers: pairs(headers),
            ..RequestForm::default()
        };
        RequestTemplate::new(&form, purpose)
            .expect_err(url)
            .to_string()
    };
    let who = Purpose::Authentication;
    for url in [
        "",
        "h/x",
        "ftp://h/x",
        "http://h",
        "http:///x",
        "http://${username}/x",
        "http://h${clientid}/x",
    ] {
        assert_eq!(
            problem(url, &[], who),
            RequestError::Url.to_string(),
            "{url}"
        );
    }
    assert_eq!(
        problem("http://h/${topic}", &[], who),
        "unknown placeholder `${topic}`"
    );
    assert_eq!(problem("http://h/${x", &[], who), "`${` without `}`");
    let password = problem("http://h/${password}", &[], Purpose::Authorization);
    assert_eq!(password, "unknown placeholder `${password}`");
    for header in [("a b", "x"), ("", "x"), ("a", "x\ny")] {
        let told = format!("header `{}` can't be sent", header.0);
        assert_eq!(problem("http://h/", &[header], who), told);
    }
}
