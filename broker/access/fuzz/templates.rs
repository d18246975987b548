//! Any valid template yields requests of the same structure for every client, and any translated
//! ACL file parses.
//!
//! The first line of the input is a template, the second a name, and the rest an ACL file.

use broker_access::{
    AttributeRules, Dialect, Expression, HashSettings, LdapFilter, LdapSettings, LdapTemplate,
    MongoTemplate, Purpose, QueryTemplate, RedisTemplate, Request, RequestSettings,
    RequestTemplate, SqlTemplate, TemplateValues, parse_rules, rules_of_emqx, rules_of_mosquitto,
};
use serde_json::Value;

pub fn templates(data: &[u8]) {
    let Ok(text) = core::str::from_utf8(data) else {
        return;
    };
    let mut lines = text.splitn(3, '\n');
    let mut next = || lines.next().unwrap_or_default();
    let (source, name, rules) = (next(), next(), next());
    // Only checks that parsing terminates without a panic.
    _ = Expression::parse(source);
    _ = AttributeRules::default().add("a", source);
    for template in parse_templates(source) {
        let [baseline, other] = ["x", name].map(|name| template.fill(&inputs(name)));
        if let (Some(baseline), Some(other)) = (baseline, other) {
            assert_eq!(
                structure(&baseline),
                structure(&other),
                "{source:?} {name:?}"
            );
        }
    }
    let translated = [rules_of_emqx(rules), rules_of_mosquitto(rules)];
    for rules in translated.into_iter().flatten().map(|it| it.rules) {
        assert!(parse_rules(&rules).is_ok(), "{rules}");
    }
}

/// Parses `text` as a template for each kind of backend that accepts it.
fn parse_templates(text: &str) -> Vec<QueryTemplate> {
    let purpose = Purpose::Authentication;
    let sql = [Dialect::MySql, Dialect::PostgreSql].map(|dialect| {
        let template = SqlTemplate::new(text, dialect, purpose, HashSettings::default());
        template.ok().map(QueryTemplate::Sql)
    });
    let redis = RedisTemplate::new(text, purpose, HashSettings::default());
    let settings = LdapSettings {
        base: "dc=example".to_owned(),
        filter: text.to_owned(),
        ..LdapSettings::default()
    };
    let ldap = LdapTemplate::new(&settings, purpose);
    let mongo = serde_json::from_str(text).ok().and_then(|filter| {
        let template = MongoTemplate::new("c", &filter, purpose, HashSettings::default());
        template.ok().map(QueryTemplate::Mongo)
    });
    let settings = RequestSettings {
        url: text.to_owned(),
        ..RequestSettings::default()
    };
    let http = RequestTemplate::new(&settings, purpose);
    let others = [
        mongo,
        redis.ok().map(QueryTemplate::Redis),
        ldap.ok().map(QueryTemplate::Ldap),
        http.ok().map(QueryTemplate::Http),
    ];
    sql.into_iter().chain(others).flatten().collect()
}

/// Uses `name` as client ID, user name and password.
fn inputs(name: &str) -> TemplateValues<'_> {
    TemplateValues {
        client: name,
        username: Some(name),
        password: Some(name),
        peer: ([192, 0, 2, 1], 5000).into(),
        acl_request: None,
        attributes: None,
        certificate: None,
        listener: "tcp:default",
        zone: "",
        mountpoint: "",
    }
}

/// The structure of a request, which client input must not change.
fn structure(request: &Request) -> String {
    match request {
        Request::Sql(request) => format!("{} {}", request.statement, request.values.len()),
        Request::Mongo(request) => json_shape(&Value::Object(request.filter.clone())),
        Request::Redis(request) => format!("{} words", request.words.len()),
        Request::Ldap(request) => {
            let filter = LdapFilter::parse(&request.filter).expect("it is a filter");
            shape(&filter)
        }
        Request::Http(request) | Request::Keys(request, _) | Request::ScramVerifier(request, _) => {
            let count = |sign| request.url.matches(sign).count();
            format!("{} {} {}", count('/'), count('?'), count('#'))
        }
    }
}

/// A `MongoDB` filter without its string values.
fn json_shape(filter: &Value) -> String {
    match filter {
        Value::Array(items) => format!("[{}]", items.iter().map(json_shape).collect::<String>()),
        Value::Object(fields) => {
            let fields = fields.iter();
            let fields = fields.map(|(name, value)| format!("{name:?}{}", json_shape(value)));
            format!("{{{}}}", fields.collect::<String>())
        }
        Value::String(_) => "text".to_owned(),
        Value::Bool(_) | Value::Null | Value::Number(_) => filter.to_string(),
    }
}

/// An LDAP filter without its values.
fn shape(filter: &LdapFilter) -> String {
    let all = |filters: &[LdapFilter]| filters.iter().map(shape).collect::<String>();
    match filter {
        LdapFilter::All(filters) => format!("(&{})", all(filters)),
        LdapFilter::Any(filters) => format!("(|{})", all(filters)),
        LdapFilter::Not(filter) => format!("(!{})", shape(filter)),
        LdapFilter::Comparison(name, comparison, _) => format!("({name}{comparison:?})"),
        LdapFilter::Extensible {
            attribute, rule, ..
        } => format!("({attribute:?}:{rule:?})"),
        LdapFilter::Substrings {
            attribute, middle, ..
        } => format!("({attribute}*{})", middle.len()),
        LdapFilter::Present(name) => format!("({name})"),
    }
}
