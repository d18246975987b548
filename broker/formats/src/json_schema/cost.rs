//! An upper bound of the work of a validation, charged before it starts.
//!
//! The validator cannot be interrupted, and with recursive alternatives its work is exponential in
//! the depth of the data. So the data is first walked with every subschema that might apply.

use std::collections::BTreeMap;

use serde_json::Value as Json;
use shard_rules::{Context, Value};

use super::pattern::{MATCH_COST, match_cost, syntax_steps};
use crate::binary::{Result, invalid};
use crate::limits::APPLICATION_DEPTH_MAX;

/// Steps for applying one subschema to one value.
const APPLICATION_COST: usize = 4;

/// Bytes of the first node of a map of the validator's JSON type.
const MAP_BYTES: usize = 640;

/// The subschemas, which refer to each other by position. The first is the root.
pub(super) struct Costs(Vec<Node>);

#[derive(Default)]
struct Node {
    /// Bytes of the constants and names that it compares with.
    constants: usize,
    /// The cost of its pattern and format for each byte of a string, in bytes read.
    match_cost: usize,
    /// The same for its `patternProperties` and each byte of a key.
    key_cost: usize,
    /// It has a format whose check is quadratic.
    is_slow: bool,
    /// Its format is `regex`.
    is_regex: bool,
    is_unique: bool,
    /// The subschemas for the same value.
    same: Vec<usize>,
    properties: BTreeMap<Vec<u8>, usize>,
    /// For the members that `properties` does not name.
    additional: Vec<usize>,
    members: Vec<usize>,
    keys: Vec<usize>,
    /// For the first elements, by position.
    prefix: Vec<usize>,
    elements: Vec<usize>,
}

impl Costs {
    pub(super) fn new(root: &Json) -> Result<Self, String> {
        let mut builder = Builder {
            root,
            schemas: Vec::new(),
            positions: BTreeMap::new(),
            has_reference: false,
            has_inner_base: false,
        };
        builder.position(root);
        let mut nodes = Vec::new();
        while let Some(&schema) = builder.schemas.get(nodes.len()) {
            nodes.push(builder.node(schema)?);
        }
        if builder.has_reference && builder.has_inner_base {
            return Err("`$ref` is not supported together with an `$id` in a subschema".to_owned());
        }
        Ok(Self(nodes))
    }

    pub(super) fn charge(&self, cx: &Context<'_>, value: Value<'_>) -> Result<()> {
        self.apply(cx, &[0], value, 0)
    }

    /// Charges the budget for applying the subschemas at the positions `all` to `value`.
    fn apply(&self, cx: &Context<'_>, all: &[usize], value: Value<'_>, depth: usize) -> Result<()> {
        for node in all.iter().map(|&at| &self.0[at]) {
            if depth == APPLICATION_DEPTH_MAX {
                return Err(invalid(format_args!(
                    "more than {APPLICATION_DEPTH_MAX} subschemas apply within each other"
                )));
            }
            // An error has a copy of the path to its value.
            cx.step(APPLICATION_COST + depth / 2)?;
            cx.read(node.constants)?;
            let apply = |all: &[usize], value| self.apply(cx, all, value, depth + 1);
            apply(&node.same, value)?;
            match value {
                Value::String(text) => {
                    let repeated = if node.is_slow { text.len() } else { 0 };
                    let cost = node.match_cost.saturating_add(1 + repeated);
                    cx.read(text.len().saturating_mul(cost))?;
                    if node.is_regex {
                        cx.step(syntax_steps(text))?;
                    }
                }
                Value::Array(items) => {
                    cx.step(items.len())?;
                    for (at, &item) in items.iter().enumerate() {
                        apply(node.prefix.get(at..=at).unwrap_or_default(), item)?;
                        apply(&node.elements, item)?;
                        if node.is_unique {
                            charge_reading(cx, item)?;
                        }
                    }
                }
                Value::Map(entries) => {
                    for &(key, member) in entries {
                        cx.step(1)?;
                        cx.read(key.len().saturating_mul(node.key_cost.saturating_add(1)))?;
                        let named = node.properties.get(key).map(core::slice::from_ref);
                        apply(named.unwrap_or(&node.additional), member)?;
                        apply(&node.members, member)?;
                        apply(&node.keys, key.into())?;
                    }
                }
                _ => {}
            }
        }
        Ok(())
    }
}

/// Charges the memory of the validator's own copy of `value`.
pub(super) fn charge_copy(cx: &Context<'_>, value: Value<'_>) -> Result<()> {
    cx.reserve::<Json>(1)?;
    match value {
        Value::String(text) => cx.reserve::<u8>(text.len()),
        Value::Array(items) => items.iter().try_for_each(|item| charge_copy(cx, *item)),
        Value::Map(entries) => {
            cx.reserve::<u8>(MAP_BYTES)?;
            entries.iter().try_for_each(|&(key, member)| {
                charge_copy(cx, key.into()).and_then(|()| charge_copy(cx, member))
            })
        }
        _ => Ok(()),
    }
}

/// Charges hashing `value`, or comparing it with a few others.
fn charge_reading(cx: &Context<'_>, value: Value<'_>) -> Result<()> {
    cx.step(2)?;
    match value {
        Value::String(text) => cx.read(text.len()),
        Value::Array(items) => items.iter().try_for_each(|item| charge_reading(cx, *item)),
        Value::Map(entries) => entries.iter().try_for_each(|&(key, member)| {
            cx.read(key.len()).and_then(|()| charge_reading(cx, member))
        }),
        _ => Ok(()),
    }
}

struct Builder<'s> {
    root: &'s Json,
    schemas: Vec<&'s Json>,
    /// Positions in `schemas`, by address.
    positions: BTreeMap<*const Json, usize>,
    has_reference: bool,
    has_inner_base: bool,
}

impl<'s> Builder<'s> {
    /// The position of a subschema, which is added on first use.
    fn position(&mut self, schema: &'s Json) -> usize {
        let entry = self.positions.entry(core::ptr::from_ref(schema));
        *entry.or_insert_with(|| {
            self.schemas.push(schema);
            self.schemas.len() - 1
        })
    }

    fn node(&mut self, schema: &'s Json) -> Result<Node, String> {
        let mut node = Node::default();
        for (keyword, value) in schema.as_object().into_iter().flatten() {
            let listed = value.as_array().into_iter().flatten();
            let named = value.as_object().into_iter().flatten();
            match (keyword.as_str(), value) {
                ("$ref", Json::String(reference)) => node.same.push(self.resolve(reference)?),
                ("$dynamicRef" | "$recursiveRef", _) => {
                    return Err(format!("`{keyword}` is not supported"));
                }
                ("$id" | "id", Json::String(id)) => {
                    let is_inner = !core::ptr::eq(schema, self.root);
                    self.has_inner_base |= is_inner && !id.starts_with('#');
                }
                ("allOf" | "anyOf" | "oneOf", _) => {
                    node.same.extend(listed.map(|one| self.position(one)));
                }
                ("not" | "if" | "then" | "else", _) => node.same.push(self.position(value)),
                ("dependencies" | "dependentSchemas", _) => {
                    node.same.extend(named.map(|(_, one)| self.position(one)));
                    node.constants += value.to_string().len();
                }
                ("properties", _) => {
                    let named = named.map(|(name, one)| (name.clone().into(), self.position(one)));
                    node.properties = named.collect();
                }
                ("additionalProperties", _) => node.additional.push(self.position(value)),
                ("patternProperties", _) => {
                    for (pattern, one) in named {
                        node.key_cost = node.key_cost.saturating_add(match_cost(pattern));
                        node.members.push(self.position(one));
                    }
                }
                ("unevaluatedProperties", _) => node.members.push(self.position(value)),
                ("propertyNames", _) => node.keys.push(self.position(value)),
                ("items" | "prefixItems", Json::Array(_)) if node.prefix.is_empty() => {
                    node.prefix = listed.map(|one| self.position(one)).collect();
                }
                ("items" | "prefixItems", Json::Array(_)) => {
                    return Err("only one of `items` and `prefixItems` can be an array".to_owned());
                }
                ("items" | "additionalItems" | "unevaluatedItems" | "contains", _) => {
                    node.elements.push(self.position(value));
                }
                ("const" | "enum" | "required" | "dependentRequired", _) => {
                    node.constants += value.to_string().len();
                }
                ("uniqueItems", Json::Bool(true)) => node.is_unique = true,
                ("pattern", Json::String(pattern)) => {
                    node.match_cost = node.match_cost.max(match_cost(pattern));
                }
                ("format", Json::String(format)) => {
                    node.match_cost = node.match_cost.max(MATCH_COST);
                    node.is_regex = format == "regex";
                    node.is_slow = node.is_regex || format.starts_with("idn-");
                }
                _ => {}
            }
        }
        Ok(node)
    }

    fn resolve(&mut self, reference: &str) -> Result<usize, String> {
        self.has_reference = true;
        let target = reference.strip_prefix('#').and_then(percent_decoded);
        let target = target.and_then(|pointer| self.root.pointer(&pointer));
        target.map(|schema| self.position(schema)).ok_or_else(|| {
            format!("`$ref` must point into this schema, as `#/$defs/a` does; found `{reference}`")
        })
    }
}

fn percent_decoded(text: &str) -> Option<String> {
    let mut parts = text.split('%');
    let mut bytes = parts.next()?.as_bytes().to_vec();
    for part in parts {
        let (digits, rest) = part.split_at_checked(2)?;
        bytes.push(u8::from_str_radix(digits, 16).ok()?);
        bytes.extend(rest.bytes());
    }
    String::from_utf8(bytes).ok()
}
