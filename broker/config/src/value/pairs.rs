//! Free-form string maps.

use core::fmt;
use std::collections::BTreeMap;

use super::literal;
use crate::check::segment;
use crate::decoder::Decoder;
use crate::field::{Field, key};
use crate::key::Declaration;
use crate::node::{Content, Form, Node};
use crate::secrets::{masked, masked_content};
use crate::{Key, REDACTED};

/// A map from names to strings.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pairs(pub BTreeMap<String, String>);

const KIND: &str = "an object of strings, `{name = text}`";

fn parse(content: &Content) -> Option<BTreeMap<String, String>> {
    let Content::Object(fields) = content else {
        return None;
    };
    let text = |(name, node): (&String, &Node)| match &node.content {
        Content::Scalar(scalar) if scalar.form != Form::Null => {
            Some((name.clone(), scalar.raw.clone()))
        }
        Content::Scalar(_) | Content::List(_) | Content::Object(_) => None,
    };
    fields.iter().map(text).collect()
}

impl Field for Pairs {
    fn keys(declaration: &Declaration, path: &str, keys: &mut Vec<Key>) {
        keys.push(key(declaration, path, KIND.to_owned()));
    }

    fn read(declaration: &Declaration, node: Option<Node>, decoder: &mut Decoder) -> Self {
        decoder.at(declaration.name, |decoder| {
            let Some(node) = node else {
                decoder.accept_text("{}".to_owned(), &crate::Origin::Default);
                return Self::default();
            };
            let Some(pairs) = parse(&node.content) else {
                decoder.refuse(&node, KIND);
                return Self::default();
            };
            let (path, mut shown) = (decoder.path(), pairs.clone());
            for (name, text) in &mut shown {
                let mask = match declaration.name {
                    // Collectors take their keys under any name, such as `x-honeycomb-team`.
                    _ if path == "opentelemetry.headers" => Some(REDACTED.to_owned()),
                    "body" | "headers" => masked(name, text, true),
                    _ => masked_content(name, text),
                };
                if let Some(mask) = mask {
                    *text = mask;
                }
            }
            decoder.accept_text(Self(shown).to_string(), &node.origin);
            Self(pairs)
        })
    }
}

/// As HOCON.
impl fmt::Display for Pairs {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let pairs = self.0.iter();
        let pairs: Vec<_> = pairs
            .map(|(name, text)| format!("{} = {}", segment(name), literal(text)))
            .collect();
        write!(f, "{{{}}}", pairs.join(", "))
    }
}
