//! Secrets that are written into the configuration itself.

use super::{Secret, literal};
use crate::decoder::Decoder;
use crate::field::{Field, key};
use crate::key::Declaration;
use crate::node::{Content, Form, Node};
use crate::{Finding, Key, Origin, REDACTED};

const KIND: &str = "text";

/// Whether the value of a key that names a PEM file is the PEM text itself.
#[must_use]
pub fn is_pem(text: &str) -> bool {
    wire_text::is_inline_pem(text)
}

impl Field for Secret {
    fn keys(declaration: &Declaration, path: &str, keys: &mut Vec<Key>) {
        keys.push(key(declaration, path, KIND.to_owned()));
    }

    fn read(declaration: &Declaration, node: Option<Node>, decoder: &mut Decoder) -> Self {
        decoder.at(declaration.name, |decoder| {
            let Some(node) = node else {
                decoder.accept_text(literal(""), &Origin::Default);
                return Self::default();
            };
            let secret = match &node.content {
                Content::Scalar(scalar) if scalar.form != Form::Null => {
                    Self::unresolved(scalar.raw.clone())
                }
                Content::Scalar(_) | Content::List(_) | Content::Object(_) => {
                    decoder.refuse(&node, KIND);
                    return Self::default();
                }
            };
            if secret.expose() == REDACTED {
                let path = decoder.path();
                let problem = format!(
                    "`{path}`: `{REDACTED}` stands for a hidden secret; give the secret itself"
                );
                decoder.findings.push(Finding::new(&node.origin, problem));
            }
            decoder.accept_text(literal(&format!("{secret:?}")), &node.origin);
            secret
        })
    }
}
