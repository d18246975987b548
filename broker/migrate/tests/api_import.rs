//! Paging, and answers that are not what EMQX should give. The end-to-end tests import into a real broker.

use broker_migrate::{ImportReport, RequestError, import_from_emqx};
use serde_json::{Value, json};

/// Imports from an EMQX that has nothing but the `bans` of each page. Also gives who was banned.
fn import(bans: impl Fn(usize) -> Result<Value, RequestError>) -> (ImportReport, Vec<Value>) {
    let mut banned = Vec::new();
    let mut emqx = |path: &str, _: Option<&Value>| match path.strip_prefix("/banned?page=") {
        Some(rest) => bans(rest.split('&').next().unwrap().parse().unwrap()),
        None => Ok(json!({"data": [], "sources": []})),
    };
    let report = import_from_emqx(&mut emqx, &mut |_, body| {
        banned.push(body.unwrap()[0]["who"].clone());
        Ok(Value::Null)
    });
    (report, banned)
}

#[test]
fn pages_are_followed_by_hasnext_by_count_or_until_one_is_empty() {
    let metas: [fn(usize) -> Value; 3] = [
        |page| json!({"hasnext": page < 3}),
        |_| json!({"count": 3}),
        |_| json!({}),
    ];
    for meta in metas {
        let (report, banned) = import(|page| {
            assert!(
                page <= 3 || meta(page) == json!({}),
                "there is no page {page}"
            );
            let rows = (page <= 3).then(|| json!({"as": "clientid", "who": page}));
            Ok(json!({"data": Vec::from_iter(rows), "meta": meta(page)}))
        });
        assert_eq!(
            (banned, report.failure),
            (vec![json!(1), json!(2), json!(3)], None)
        );
    }
}

#[test]
fn a_server_that_is_not_emqx_ends_the_import() {
    let endless = json!({"data": [{"who": "a"}], "meta": {"hasnext": true}});
    for (answer, cause) in [
        (endless, "repeats a page"),
        (json!("hello"), "is not the list"),
    ] {
        let (report, banned) = import(|_| Ok(answer.clone()));
        assert!(report.failure.unwrap().contains(cause) && banned.is_empty());
        assert_eq!(report.tallies.len(), 1);
    }
}

#[test]
fn a_refused_list_is_a_failure_of_its_kind_only() {
    let (report, _) = import(|_| Err(RequestError::Refused("status 403".to_owned())));
    assert_eq!((report.tallies[0].1.failed, report.tallies.len()), (1, 5));
    assert_eq!(report.errors, ["bans: status 403"]);
}
