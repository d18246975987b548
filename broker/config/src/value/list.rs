//! Lists of values.

use core::fmt;

use super::{Value, literal};
use crate::Key;
use crate::decoder::Decoder;
use crate::field::{Field, key};
use crate::key::Declaration;
use crate::node::{Content, Node, Scalar};
use crate::secrets::{is_private_key, masked_content};

/// Values in the order in which they were written: a list, or one text with commas between them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct List<T>(pub Vec<T>);

fn kind<T: Value>() -> String {
    format!("a list, `[a, b]` or `\"a,b\"`, of: {}", T::kind())
}

fn parse<T: Value>(content: &Content) -> Option<Vec<T>> {
    match content {
        Content::List(items) => items
            .iter()
            .map(|item| scalar(item).and_then(T::parse))
            .collect(),
        Content::Scalar(text) => {
            let words = text.raw.split(',').map(str::trim);
            let words = words.filter(|word| !word.is_empty());
            words.map(|word| T::parse(&Scalar::text(word))).collect()
        }
        Content::Object(_) => None,
    }
}

fn scalar(node: &Node) -> Option<&Scalar> {
    match &node.content {
        Content::Scalar(scalar) if scalar.form != crate::node::Form::Null => Some(scalar),
        Content::Scalar(_) | Content::List(_) | Content::Object(_) => None,
    }
}

impl<T: Value> Field for List<T> {
    fn keys(declaration: &Declaration, path: &str, keys: &mut Vec<Key>) {
        keys.push(key(declaration, path, kind::<T>()));
    }

    fn read(declaration: &Declaration, node: Option<Node>, decoder: &mut Decoder) -> Self {
        let node = node.unwrap_or_else(|| Node {
            content: Content::Scalar(Scalar::text(declaration.default)),
            origin: crate::Origin::Default,
        });
        decoder.at(declaration.name, |decoder| {
            let is_null = matches!(node.content, Content::Scalar(_)) && scalar(&node).is_none();
            let Some(values) = parse(&node.content).filter(|_| !is_null) else {
                decoder.refuse(&node, &kind::<T>());
                return Self(Vec::new());
            };
            let list = Self(values);
            let mut text = list.to_string();
            let is_secret = |item: &T| masked_content("", &item.to_string()).is_some();
            if is_private_key(decoder.name(), &text) || list.0.iter().any(is_secret) {
                text = literal(crate::REDACTED);
            }
            decoder.accept_text(text, &node.origin);
            list
        })
    }
}

/// As HOCON.
impl<T: fmt::Display> fmt::Display for List<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let values: Vec<_> = self
            .0
            .iter()
            .map(|value| literal(&value.to_string()))
            .collect();
        write!(f, "[{}]", values.join(", "))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_text_is_divided_by_commas_and_written_as_a_list() {
        let parse = |text| parse::<u8>(&Content::Scalar(Scalar::text(text)));
        let numbers = parse(" 3, 1 ,").expect("these are numbers");
        assert_eq!(numbers, [3, 1]);
        assert_eq!(List(numbers).to_string(), "[3, 1]");
        assert_eq!(parse(""), Some(Vec::new()));
        assert_eq!(parse("1,x"), None);
    }
}
