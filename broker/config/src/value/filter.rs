//! `MongoDB` query filters.

use core::fmt;

use serde_json::{Map, Value};

use crate::decoder::Decoder;
use crate::field::{Field, key};
use crate::json::json;
use crate::key::Declaration;
use crate::node::{Content, Node};
use crate::{Key, Origin};

/// Fields and their values, as JSON has them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Filter(pub Map<String, Value>);

const KIND: &str = "an object, `{name = value}`";

impl Field for Filter {
    fn keys(declaration: &Declaration, path: &str, keys: &mut Vec<Key>) {
        keys.push(key(declaration, path, KIND.to_owned()));
    }

    fn read(declaration: &Declaration, node: Option<Node>, decoder: &mut Decoder) -> Self {
        decoder.at(declaration.name, |decoder| {
            let Some(node) = node else {
                let filter = serde_json::from_str(declaration.default).map(Self);
                let filter = filter.expect("defaults are JSON");
                decoder.accept_text(filter.to_string(), &Origin::Default);
                return filter;
            };
            if !matches!(node.content, Content::Object(_)) {
                decoder.refuse(&node, KIND);
                return Self::default();
            }
            let origin = node.origin.clone();
            let filter = Self(json(node).as_object().cloned().unwrap_or_default());
            decoder.accept_text(filter.to_string(), &origin);
            filter
        })
    }
}

/// As JSON, which is HOCON as well.
impl fmt::Display for Filter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", Value::Object(self.0.clone()))
    }
}
