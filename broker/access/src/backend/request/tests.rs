//! Tests of HTTP request templates and escaping.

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

fn inputs<'a>(client: &'a str, username: &'a str, password: &'a str) -> TemplateValues<'a> {
    TemplateValues {
        client,
        password: Some(password),
        ..template::tests::inputs(Some(username))
    }
}

fn template(settings: &RequestSettings) -> RequestTemplate {
    RequestTemplate::new(settings, Purpose::Authentication).expect("valid")
}

fn settings(method: Method, url: &str) -> RequestSettings {
    RequestSettings {
        method,
        url: url.to_owned(),
        headers: pairs(&[("x-client", "${clientid}")]),
        body: pairs(&[("u", "${username}"), ("p", "<${password}>")]),
    }
}

#[test]
fn names_are_escaped_in_urls_and_bodies() {
    let nasty = "a\"b&c=d/../?#%00 ${password}\u{fc}";
    let inputs = inputs("c-1", nasty, "p&q=\"");
    let encoded = "a%22b%26c%3Dd%2F..%2F%3F%23%2500%20%24%7Bpassword%7D%C3%BC";
    let post = template(&settings(
        Method::Post,
        "http://h:80/auth/${username}?from=${peerhost}",
    ));
    let request = post.fill(&inputs).expect("a request");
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

    let get = template(&settings(Method::Get, "http://h/auth"));
    let request = get.fill(&inputs).expect("a request");
    assert_eq!(
        request.url,
        format!("http://h/auth?u={encoded}&p=%3Cp%26q%3D%22%3E")
    );
    assert_eq!(request.body, None);

    let mut posted = settings(Method::Post, "http://h/auth");
    let kind = "application/x-www-form-urlencoded";
    posted.headers = pairs(&[("Content-Type", kind)]);
    let request = template(&posted).fill(&inputs).expect("a request");
    assert_eq!(
        request.body,
        Some(format!("u={encoded}&p=%3Cp%26q%3D%22%3E"))
    );
    assert_eq!(request.headers, [("Content-Type".into(), kind.to_owned())]);
}

#[test]
fn transport_properties_are_substituted() {
    let settings = RequestSettings {
        url: "http://h/${zone}/${cert_common_name}?d=${cert_subject}&l=${listener}".to_owned(),
        ..RequestSettings::default()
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
        let inputs = TemplateValues {
            certificate,
            zone: "field",
            mountpoint: "",
            ..inputs("c", "u", "p")
        };
        let request = template(&settings).fill(&inputs).expect("a request");
        assert_eq!(request.url, expected);
    }
}

#[test]
fn header_injection_and_path_traversal_produce_no_request() {
    let template = template(&settings(Method::Post, "http://h/auth/${username}/x"));
    for (client, username, is_sent) in [
        ("c", "u", true),
        ("c\r\nx-admin: 1", "u", false),
        ("c\u{85}", "u", false),
        ("c", "..", false),
        ("c", ".", false),
        ("c", "...", true),
        ("c", "a/..", true),
    ] {
        let request = template.fill(&inputs(client, username, "p"));
        assert_eq!(request.is_some(), is_sent, "{client:?} {username:?}");
    }
}

#[test]
fn every_part_of_a_request_changes_its_digest() {
    let template = template(&settings(Method::Post, "http://h/${username}"));
    let cases = [
        ("c", "u", "p"),
        ("d", "u", "p"),
        ("c", "v", "p"),
        ("c", "u", "q"),
    ];
    let digests = cases.map(|(client, username, password)| {
        let request = template.fill(&inputs(client, username, password));
        Request::Http(request.expect("a request")).digest()
    });
    for (at, digest) in digests.iter().enumerate() {
        assert_eq!(digests.iter().position(|other| other == digest), Some(at));
    }
}

#[test]
fn action_properties_are_substituted() {
    let settings = RequestSettings {
        url: "http://h/acl".to_owned(),
        body: pairs(&[("all", "${action} ${topic} ${qos} ${retain} ${clientid}")]),
        ..RequestSettings::default()
    };
    let template = RequestTemplate::new(&settings, Purpose::Authorization).expect("valid");
    let publish = AclRequest::Publish {
        topic: "a/b".into(),
        qos: Qos::AtLeastOnce,
        retain: true,
    };
    let subscribe = AclRequest::Subscribe {
        filter: "a/#".into(),
        qos: Qos::ExactlyOnce,
    };
    for (acl_request, expected) in [
        (publish, r#"{"all":"publish a/b 1 true c"}"#),
        (subscribe, r#"{"all":"subscribe a/# 2  c"}"#),
    ] {
        let inputs = TemplateValues {
            acl_request: Some(&acl_request),
            ..inputs("c", "u", "p")
        };
        let request = template.fill(&inputs).expect("a request");
        assert_eq!(request.body.as_deref(), Some(expected));
    }
}

#[test]
fn invalid_settings_are_rejected() {
    let problem = |url: &str, headers: &[(&str, &str)], purpose| {
        let settings = RequestSettings {
            url: url.to_owned(),
            headers: pairs(headers),
            ..RequestSettings::default()
        };
        RequestTemplate::new(&settings, purpose)
            .expect_err(url)
            .to_string()
    };
    let authentication = Purpose::Authentication;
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
            problem(url, &[], authentication),
            RequestError::Url.to_string(),
            "{url}"
        );
    }
    assert_eq!(
        problem("http://h/${topic}", &[], authentication),
        "unknown placeholder `${topic}`"
    );
    assert_eq!(
        problem("http://h/${x", &[], authentication),
        "`${` without `}`"
    );
    let password = problem("http://h/${password}", &[], Purpose::Authorization);
    assert_eq!(password, "unknown placeholder `${password}`");
    for header in [("a b", "x"), ("", "x"), ("a", "x\ny")] {
        let expected = format!("header `{}` can't be sent", header.0);
        assert_eq!(problem("http://h/", &[header], authentication), expected);
    }
}
