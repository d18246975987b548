//! The untyped configuration tree.

use std::collections::BTreeMap;

use crate::Origin;

/// The syntactic type of a scalar.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Form {
    Boolean,
    Null,
    Number,
    Text,
}

/// A value without children, as written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Scalar {
    pub(crate) raw: String,
    pub(crate) form: Form,
}

impl Scalar {
    /// A string scalar, for a default, a range bound or an environment variable.
    pub(crate) fn text(raw: &str) -> Self {
        Self {
            raw: raw.to_owned(),
            form: Form::Text,
        }
    }
}

/// A subtree and where it was written.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Node {
    pub(crate) content: Content,
    pub(crate) origin: Origin,
}

/// The value of a node.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Content {
    List(Vec<Node>),
    Object(BTreeMap<String, Node>),
    Scalar(Scalar),
}

impl Node {
    pub(crate) fn object(fields: BTreeMap<String, Self>, origin: Origin) -> Self {
        Self {
            content: Content::Object(fields),
            origin,
        }
    }

    /// Lays `over` on top: objects merge key by key, anything else replaces what was there.
    pub(crate) fn merge(&mut self, over: Self) {
        match (&mut self.content, over.content) {
            (Content::Object(fields), Content::Object(more)) => {
                for (name, node) in more {
                    match fields.get_mut(&name) {
                        Some(below) => below.merge(node),
                        None => drop(fields.insert(name, node)),
                    }
                }
            }
            (content, above) => {
                *content = above;
                self.origin = over.origin;
            }
        }
    }

    /// The value at the relative `path`.
    pub(crate) fn at(&self, path: &[String]) -> Option<&Self> {
        path.iter().try_fold(self, |node, name| node.field(name))
    }

    /// Like [`Self::at`], to change the value.
    pub(crate) fn at_mut(&mut self, path: &[String]) -> Option<&mut Self> {
        path.iter()
            .try_fold(self, |node, name| match &mut node.content {
                Content::Object(fields) => fields.get_mut(name),
                Content::List(_) | Content::Scalar(_) => None,
            })
    }

    /// The field of an object.
    pub(crate) fn field(&self, name: &str) -> Option<&Self> {
        match &self.content {
            Content::Object(fields) => fields.get(name),
            Content::List(_) | Content::Scalar(_) => None,
        }
    }

    /// Whether both are equal, apart from origins and quoting.
    pub(crate) fn has_value_of(&self, other: &Self) -> bool {
        match (&self.content, &other.content) {
            (Content::Scalar(one), Content::Scalar(other)) => one.raw == other.raw,
            (Content::List(one), Content::List(other)) => {
                one.len() == other.len() && one.iter().zip(other).all(|(a, b)| a.has_value_of(b))
            }
            (Content::Object(one), Content::Object(other)) => {
                let mut pairs = one.values().zip(other.values());
                one.keys().eq(other.keys()) && pairs.all(|(a, b)| a.has_value_of(b))
            }
            (Content::List(_) | Content::Object(_) | Content::Scalar(_), _) => false,
        }
    }

    /// Removes the value at the relative `path`.
    pub(crate) fn remove(&mut self, path: &[String]) {
        let (Content::Object(fields), [name, rest @ ..]) = (&mut self.content, path) else {
            return;
        };
        if rest.is_empty() {
            fields.remove(name);
        } else if let Some(node) = fields.get_mut(name) {
            node.remove(rest);
        }
    }

    /// Describes the value for an error message.
    pub(crate) fn describe(&self) -> String {
        match &self.content {
            Content::List(_) => "a list".to_owned(),
            Content::Object(_) => "an object".to_owned(),
            Content::Scalar(scalar) if scalar.form == Form::Null => "null".to_owned(),
            Content::Scalar(scalar) => format!("`{}`", scalar.raw),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn leaf(raw: &str, line: usize) -> Node {
        let origin = Origin::File {
            path: std::sync::Arc::default(),
            line: Some(line),
        };
        Node {
            content: Content::Scalar(Scalar::text(raw)),
            origin,
        }
    }

    fn object(fields: &[(&str, Node)]) -> Node {
        let fields = fields
            .iter()
            .map(|(name, node)| ((*name).to_owned(), node.clone()));
        Node::object(fields.collect(), Origin::Default)
    }

    #[test]
    fn objects_merge_and_scalars_replace() {
        let mut below = object(&[("a", object(&[("x", leaf("1", 1)), ("y", leaf("2", 2))]))]);
        below.merge(object(&[("a", object(&[("y", leaf("3", 3))]))]));
        assert_eq!(
            below,
            object(&[("a", object(&[("x", leaf("1", 1)), ("y", leaf("3", 3))]))])
        );
    }

    #[test]
    fn a_scalar_over_an_object_replaces_it_with_its_origin() {
        let mut below = object(&[("a", object(&[("x", leaf("1", 1))]))]);
        below.merge(object(&[("a", leaf("3", 3))]));
        assert_eq!(below, object(&[("a", leaf("3", 3))]));
    }
}
