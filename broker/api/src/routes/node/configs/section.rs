//! A configuration section as one nested object.

use std::collections::BTreeMap;

use axum::Json;
use serde_json::Value;

use super::{
    ConfigQuery, ConfigReport, ConfigValue, change, changes_from_body, section_tag, visible_values,
};
use crate::request::{Body, EntityTag, Parameters, PathParams, Problem};
use crate::routes::context::Context;

/// The entry of `tree` at a path such as `b."c.d"[0].e`, which is created if it is missing.
pub(super) fn entry_at<'a>(mut tree: &'a mut Value, path: &str) -> &'a mut Value {
    let mut rest = path;
    while !rest.is_empty() {
        rest = rest.strip_prefix('.').unwrap_or(rest);
        if let Some(item) = rest.strip_prefix('[') {
            let (number, tail) = item.split_once(']').unwrap_or((item, ""));
            let number = number.parse().unwrap_or(0);
            if !tree.is_array() {
                *tree = Value::Array(Vec::new());
            }
            let Value::Array(list) = tree else {
                unreachable!("it was made a list above");
            };
            // List items arrive in index order.
            if number >= list.len() {
                list.push(Value::Null);
            }
            let newest = list.len() - 1;
            tree = &mut list[number.min(newest)];
            rest = tail;
        } else {
            let end = match rest.strip_prefix('"') {
                Some(quoted) => quoted.find('"').map(|end| end + 2),
                None => rest.find(['.', '[']),
            };
            let (name, tail) = rest.split_at(end.unwrap_or(rest.len()));
            if !tree.is_object() {
                *tree = Value::Null;
            }
            tree = &mut tree[name.trim_matches('"')];
            rest = tail;
        }
    }
    tree
}

/// Nests all values below `root`; `None` if there are none.
pub(super) fn tree(root: &str, values: impl Iterator<Item = ConfigValue>) -> Option<Value> {
    let mut tree = None;
    for ConfigValue { key, value, .. } in values {
        let below = key.strip_prefix(root);
        if let Some(path) = below.filter(|it| it.is_empty() || it.starts_with(['.', '['])) {
            *entry_at(tree.get_or_insert(Value::Null), path) = value;
        }
    }
    tree
}

/// Reads a section, masked for the caller.
pub(crate) fn read(context: &Context, name: &str) -> Result<Json<Value>, Problem> {
    let values = visible_values(context);
    let section = tree(name, values.into_iter());
    let missing = || Problem::not_found("the configuration has no such section");
    section.map(Json).ok_or_else(missing)
}

/// Changes values of a section.
pub(crate) async fn write(
    context: &Context,
    name: &str,
    values: BTreeMap<String, Value>,
    is_dry_run: bool,
) -> Result<Json<ConfigReport>, Problem> {
    let values = changes_from_body(values, |key| format!("{name}.{key}"))?;
    change(context, values, is_dry_run).await
}

declare!(show_section: access = Viewer, scope = System, cluster = Local);
/// Show a section of the configuration, such as `mqtt`, as one object
#[utoipa::path(get, path = "/configs/{section}", tag = "Configuration", params(("section" = String, Path,)), responses((status = 200, body = Value)))]
pub(crate) async fn show_section(
    context: Context,
    PathParams(name): PathParams,
) -> Result<(EntityTag, Json<Value>), Problem> {
    let tag = section_tag(&context, &name).await;
    Ok((tag, read(&context, &name)?))
}

declare!(change_section: access = Administrator, scope = System, cluster = Local);
/// Change values of a section
///
/// Omitted keys keep their values; otherwise like `PUT /configs`.
#[utoipa::path(put, path = "/configs/{section}", tag = "Configuration", params(("section" = String, Path,), ConfigQuery), request_body = BTreeMap<String, Value>, responses((status = 200, body = ConfigReport)))]
pub(crate) async fn change_section(
    context: Context,
    PathParams(name): PathParams,
    Parameters(query): Parameters<ConfigQuery>,
    Body(values): Body<BTreeMap<String, Value>>,
) -> Result<Json<ConfigReport>, Problem> {
    write(&context, &name, values, query.dry_run).await
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::super::ConfigOrigin;
    use super::*;

    #[test]
    fn a_section_is_one_object() {
        let values = [
            ("a.b", json!(1)),
            ("a.\"c.d\".e", json!("x")),
            ("a.f[0].g", json!(true)),
            ("a.f[0].h", json!(false)),
            ("a.f[1].g", json!(true)),
            ("ab.c", json!(2)),
            ("i[0]", json!(3)),
        ];
        let tree = |root| {
            let values = values.clone().into_iter();
            let value = |(key, value): (&str, Value)| ConfigValue {
                key: key.to_owned(),
                value,
                origin: ConfigOrigin::Default,
            };
            tree(root, values.map(value))
        };
        let whole = json!({"b": 1, "c.d": {"e": "x"}, "f": [{"g": true, "h": false}, {"g": true}]});
        assert_eq!(tree("a"), Some(whole));
        assert_eq!(tree("a.b"), Some(json!(1)));
        assert_eq!(tree("i"), Some(json!([3])));
        assert_eq!(tree("b"), None);
    }
}
