//! Whatever an operator wants to have asked, and whatever a client calls itself: the question can't be made, or it has
//! the same parts for everybody. And rules of other brokers: none is translated into what is no rule here.
//!
//! The first line is what is asked, the second a name; the rest is a file of rules.

use broker_access::{
    AttributeRules, Dialect, Expression, Facts, HashForm, LdapFilter, LdapForm, LdapTemplate,
    MongoTemplate, Purpose, QueryTemplate, RedisTemplate, Request, RequestForm, RequestTemplate,
    SqlTemplate, parse_rules, rules_of_emqx, rules_of_mosquitto,
};
use serde_json::Value;

pub fn templates(data: &[u8]) {
    let Ok(text) = core::str::from_utf8(data) else {
        return;
    };
    let mut lines = text.splitn(3, '\n');
    let mut next = || lines.next().unwrap_or_default();
    let (asked, name, rules) = (next(), next(), next());
    // Only that they end.
    _ = Expression::parse(asked);
    _ = AttributeRules::default().add("a", asked);
    for template in questions(asked) {
        let [usual, other] = ["x", name].map(|name| template.fill(&facts(name)));
        if let (Some(usual), Some(other)) = (usual, other) {
            assert_eq!(parts(&usual), parts(&other), "{asked:?} {name:?}");
        }
    }
    let translated = [rules_of_emqx(rules), rules_of_mosquitto(rules)];
    for rules in translated.into_iter().flatten().map(|it| it.rules) {
        assert!(parse_rules(&rules).is_ok(), "{rules}");
    }
}

/// All that a text can be the question of.
fn questions(text: &str) -> Vec<QueryTemplate> {
    let purpose = Purpose::Authentication;
    let sql = [Dialect::MySql, Dialect::PostgreSql].map(|dialect| {
        let template = SqlTemplate::new(text, dialect, purpose, HashForm::default());
        template.ok().map(QueryTemplate::Sql)
    });
    let redis = RedisTemplate::new(text, purpose, HashForm::default());
    let form = LdapForm {
        base: "dc=example".to_owned(),
        filter: text.to_owned(),
        ..LdapForm::default()
    };
    let ldap = LdapTemplate::new(&form, purpose);
    let mongo = serde_json::from_str(text).ok().and_then(|filter| {
        let template = MongoTemplate::new("c", &filter, purpose, HashForm::default());
        template.ok().map(QueryTemplate::Mongo)
    });
    let form = RequestForm {
        url: text.to_owned(),
        ..RequestForm::default()
    };
    let http = RequestTemplate::new(&form, purpose);
    let others = [
        mongo,
        redis.ok().map(QueryTemplate::Redis),
        ldap.ok().map(QueryTemplate::Ldap),
        http.ok().map(QueryTemplate::Http),
    ];
    sql.into_iter().chain(others).flatten().collect()
}

/// What a client brings that calls itself so.
fn facts(name: &str) -> Facts<'_> {
    Facts {
        client: name,
        username: Some(name),
        password: Some(name),
        peer: ([192, 0, 2, 1], 5000).into(),
        wish: None,
        attributes: None,
        certificate: None,
        listener: "tcp:default",
        zone: "",
    }
}

/// What no name may change about a question.
fn parts(request: &Request) -> String {
    match request {
        Request::Sql(request) => format!("{} {}", request.statement, request.values.len()),
        Request::Mongo(request) => form(&Value::Object(request.filter.clone())),
        Request::Redis(request) => format!("{} words", request.words.len()),
        Request::Ldap(request) => {
            let filter = LdapFilter::parse(&request.filter).expect("it is a filter");
            shape(&filter)
        }
        Request::Http(request) | Request::Keys(request, _) | Request::Kept(request, _) => {
            let count = |sign| request.url.matches(sign).count();
            format!("{} {} {}", count('/'), count('?'), count('#'))
        }
    }
}

/// A filter of `MongoDB` without its texts.
fn form(filter: &Value) -> String {
    match filter {
        Value::Array(items) => format!("[{}]", items.iter().map(form).collect::<String>()),
        Value::Object(fields) => {
            let fields = fields.iter();
            let fields = fields.map(|(name, value)| format!("{name:?}{}", form(value)));
            format!("{{{}}}", fields.collect::<String>())
        }
        Value::String(_) => "text".to_owned(),
        Value::Bool(_) | Value::Null | Value::Number(_) => filter.to_string(),
    }
}

/// A filter without its values.
fn shape(filter: &LdapFilter) -> String {
    let all = |filters: &[LdapFilter]| filters.iter().map(shape).collect::<String>();
    match filter {
        LdapFilter::All(filters) => format!("(&{})", all(filters)),
        LdapFilter::Any(filters) => format!("(|{})", all(filters)),
        LdapFilter::Not(filter) => format!("(!{})", shape(filter)),
        LdapFilter::Compares(name, comparison, _) => format!("({name}{comparison:?})"),
        LdapFilter::Matches {
            attribute, rule, ..
        } => format!("({attribute:?}:{rule:?})"),
        LdapFilter::Parts {
            attribute, middle, ..
        } => format!("({attribute}*{})", middle.len()),
        LdapFilter::Present(name) => format!("({name})"),
    }
}
