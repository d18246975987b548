//! How each kind of field is declared and read.

use std::collections::BTreeMap;

use crate::decoder::Decoder;
use crate::key::Declaration;
use crate::node::{Content, Form, Node, Scalar};
use crate::value::{Interval, Value, lacks_required_unit};
use crate::{Key, Origin};

/// A type that can be the value of a key.
pub(crate) trait Field: Sized {
    /// Appends the keys at and below `declaration`, which belongs to the section at `path`.
    fn keys(declaration: &Declaration, path: &str, keys: &mut Vec<Key>);

    /// Reads the field, or its default if `node` is `None`. On an error, records it in `decoder`
    /// and returns a placeholder.
    fn read(declaration: &Declaration, node: Option<Node>, decoder: &mut Decoder) -> Self;
}

/// A group of fields with fixed names.
pub(crate) trait Section: Sized {
    /// Appends the keys of the section at `path`.
    fn keys(path: &str, keys: &mut Vec<Key>);

    /// Reads the fields and rejects unknown ones.
    fn read(fields: BTreeMap<String, Node>, decoder: &mut Decoder) -> Self;
}

/// The key of a field, without the `r#` of a raw identifier.
pub(crate) fn key_name(field: &'static str) -> &'static str {
    field.strip_prefix("r#").unwrap_or(field)
}

/// `path.name`, or `name` at the root.
pub(crate) fn join(path: &str, name: &str) -> String {
    if path.is_empty() {
        name.to_owned()
    } else {
        format!("{path}.{name}")
    }
}

/// The reference entry of a field of `kind`.
pub(crate) fn key(declaration: &Declaration, path: &str, kind: String) -> Key {
    Key {
        path: join(path, declaration.name),
        kind,
        default: declaration.default.to_owned(),
        range: declaration.range.map(|range| range.replace("..", " to ")),
        about: declaration
            .about
            .split_whitespace()
            .collect::<Vec<_>>()
            .join(" "),
        owner: declaration.owner,
    }
}

impl<T: Value> Field for T {
    fn keys(declaration: &Declaration, path: &str, keys: &mut Vec<Key>) {
        keys.push(key(declaration, path, T::kind()));
    }

    fn read(declaration: &Declaration, node: Option<Node>, decoder: &mut Decoder) -> Self {
        let default = declared::<T>(declaration.default);
        decoder.at(declaration.name, |decoder| {
            let Some(node) = node else {
                decoder.accept(&default, &Origin::Default);
                return default;
            };
            let value = match &node.content {
                Content::Scalar(scalar) if scalar.form != Form::Null => {
                    T::parse(scalar).filter(|_| !lacks_required_unit::<T>(declaration.name, scalar))
                }
                Content::Scalar(_) | Content::List(_) | Content::Object(_) => None,
            };
            let range = declaration.range.and_then(|range| range.split_once(".."));
            let inside = |value: &T| {
                // A value that can't be compared with its bounds, as `auto`, is not outside them.
                range.is_none_or(|(low, high)| {
                    !(*value < declared::<T>(low) || *value > declared::<T>(high))
                })
            };
            if let Some(value) = value.filter(inside) {
                if T::kind().starts_with(Interval::SYNTAX) {
                    decoder.check_unit(&node);
                }
                decoder.accept(&value, &node.origin);
                return value;
            }
            let expected = match range {
                Some((low, high)) => format!("{} from {low} to {high}", T::kind()),
                None => T::kind(),
            };
            decoder.refuse(&node, &expected);
            default
        })
    }
}

/// Parses a default or a range bound.
fn declared<T: Value>(text: &str) -> T {
    T::parse(&Scalar::text(text)).expect("declarations are valid, a test reads them all")
}

/// A section for each name that the operator chooses.
impl<T: Section> Field for BTreeMap<String, T> {
    fn keys(declaration: &Declaration, path: &str, keys: &mut Vec<Key>) {
        T::keys(&format!("{}.<name>", join(path, declaration.name)), keys);
    }

    fn read(declaration: &Declaration, node: Option<Node>, decoder: &mut Decoder) -> Self {
        decoder.at(declaration.name, |decoder| {
            let mut sections = Self::new();
            for (name, node) in decoder.fields(node) {
                let section = decoder.at(&name, |decoder| {
                    let fields = decoder.fields(Some(node));
                    T::read(fields, decoder)
                });
                sections.insert(name, section);
            }
            sections
        })
    }
}

/// A list of sections.
impl<T: Section> Field for Vec<T> {
    fn keys(declaration: &Declaration, path: &str, keys: &mut Vec<Key>) {
        T::keys(&format!("{}[]", join(path, declaration.name)), keys);
    }

    fn read(declaration: &Declaration, node: Option<Node>, decoder: &mut Decoder) -> Self {
        decoder.at(declaration.name, |decoder| {
            let Some(node) = node else {
                decoder.accept_text("[]".to_owned(), &Origin::Default);
                return Self::new();
            };
            let Content::List(items) = node.content else {
                decoder.refuse(&node, "a list of objects");
                return Self::new();
            };
            if items.is_empty() {
                decoder.accept_text("[]".to_owned(), &node.origin);
            }
            let item = |(index, node)| {
                decoder.at_item(index, |decoder| {
                    let fields = decoder.fields(Some(node));
                    T::read(fields, decoder)
                })
            };
            items.into_iter().enumerate().map(item).collect()
        })
    }
}

/// Declares a section: its struct, its reference entries and its reader in one place.
///
/// `name: Type = "default"; in "low..high"; of Node,` where all but name and type are optional;
/// fields that hold sections have no default of their own. The [`Owner`](crate::Owner) is the cluster
/// unless another is named, which for a section then owns all its keys.
macro_rules! section {
    (
        $(#[doc = $about:literal])*
        pub struct $name:ident {$(
            $(#[doc = $doc:literal])*
            $field:ident: $type:ty $(= $default:literal)? $(; in $range:literal)? $(; of $owner:ident)?,
        )*}
    ) => {
        $(#[doc = $about])*
        #[derive(Clone, Debug, PartialEq)]
        #[allow(clippy::struct_excessive_bools, reason = "independent switches of the operator")]
        pub struct $name {$(
            $(#[doc = $doc])*
            pub $field: $type,
        )*}

        impl $crate::field::Section for $name {
            fn keys(path: &str, keys: &mut Vec<$crate::Key>) {
                $(<$type as $crate::field::Field>::keys(
                    &$crate::field::declaration!($field, [$($doc)*], [$($default)?], [$($range)?], [$($owner)?]),
                    path,
                    keys,
                );)*
            }

            fn read(
                mut fields: std::collections::BTreeMap<String, $crate::node::Node>,
                decoder: &mut $crate::decoder::Decoder,
            ) -> Self {
                let section = Self {$(
                    $field: <$type as $crate::field::Field>::read(
                        &$crate::field::declaration!($field, [$($doc)*], [$($default)?], [$($range)?], [$($owner)?]),
                        fields.remove($crate::field::key_name(stringify!($field))),
                        decoder,
                    ),
                )*};
                decoder.refuse_unknown(fields, &[$($crate::field::key_name(stringify!($field))),*]);
                section
            }
        }

        impl $crate::field::Field for $name {
            fn keys(
                declaration: &$crate::key::Declaration,
                path: &str,
                keys: &mut Vec<$crate::Key>,
            ) {
                let path = $crate::field::join(path, declaration.name);
                let first = keys.len();
                <Self as $crate::field::Section>::keys(&path, keys);
                if declaration.owner != $crate::Owner::Cluster {
                    for key in &mut keys[first..] {
                        key.owner = declaration.owner;
                    }
                }
            }

            fn read(
                declaration: &$crate::key::Declaration,
                node: Option<$crate::node::Node>,
                decoder: &mut $crate::decoder::Decoder,
            ) -> Self {
                decoder.at(declaration.name, |decoder| {
                    let fields = decoder.fields(node);
                    <Self as $crate::field::Section>::read(fields, decoder)
                })
            }
        }
    };
}

/// The [`Declaration`] that a line of [`section!`] stands for.
macro_rules! declaration {
    ($field:ident, [$($doc:literal)*], [$($default:literal)?], [$($range:literal)?], [$($owner:ident)?]) => {
        $crate::key::Declaration {
            name: $crate::field::key_name(stringify!($field)),
            about: concat!($($doc, "\n"),*),
            default: concat!($($default)?),
            range: $crate::field::declaration!(@range $($range)?),
            owner: $crate::field::declaration!(@owner $($owner)?),
        }
    };
    (@owner) => { $crate::Owner::Cluster };
    (@owner $owner:ident) => { $crate::Owner::$owner };
    (@range) => { None };
    (@range $range:literal) => { Some($range) };
}

pub(crate) use {declaration, section};
