//! Object definitions: the data type of each resource.

use std::collections::BTreeMap;

use roxmltree::{Document, Node};
use thiserror::Error;

use super::{Path, Type};

/// The resources of the core objects 0 to 7, with one type letter per resource ID. `-` marks a resource without
/// a value.
const CORE: [&str; 8] = [
    "SBIOOOIOOSIIIUSUUL",
    "IIII-IBS--LUTUUBBUUUUBSB",
    "IIII",
    "SSSS--IIIIII-TSSSSSSIIL",
    "IIIISSISIIIII",
    "OS-I-ISSII",
    "FFFFOTF",
    "IIIIII--I",
];

/// The data types of resources. The default has those of the core objects 0 to 7.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Objects(BTreeMap<(u16, u16), Type>);

/// Why a file is not an object definition.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum DefinitionError {
    /// The text is not well-formed XML.
    #[error("invalid XML: {0}")]
    Xml(String),
    /// The file is XML of another kind.
    #[error("no <Object> element")]
    NoObject,
    /// An id is missing or out of range.
    #[error("{0} must be a number from 0 to 65535")]
    Id(&'static str),
    /// The type of a resource is not one of `LwM2M`'s.
    #[error("resource {1} of object {0} has the unknown type {2:?}")]
    Type(u16, u16, String),
}

impl Default for Objects {
    fn default() -> Self {
        let mut resources = BTreeMap::new();
        for (object, letters) in (0..).zip(CORE) {
            for (resource, letter) in (0..).zip(letters.chars()) {
                let kind = match letter {
                    'S' => Type::String,
                    'I' => Type::Integer,
                    'U' => Type::Unsigned,
                    'F' => Type::Float,
                    'B' => Type::Boolean,
                    'O' => Type::Opaque,
                    'T' => Type::Time,
                    'L' => Type::ObjectLink,
                    _ => continue,
                };
                resources.insert((object, resource), kind);
            }
        }
        Self(resources)
    }
}

impl Objects {
    /// Adds the objects of a file in OMA's XML schema. They override earlier definitions.
    ///
    /// # Errors
    /// If the file is not an object definition; nothing is added then.
    pub fn add_xml(&mut self, xml: &str) -> Result<(), DefinitionError> {
        let document =
            Document::parse(xml).map_err(|error| DefinitionError::Xml(error.to_string()))?;
        let mut objects = children(document.root_element(), "Object").peekable();
        objects.peek().ok_or(DefinitionError::NoObject)?;
        let mut added = Vec::new();
        for node in objects {
            let object = text(node, "ObjectID")
                .parse()
                .map_err(|_| DefinitionError::Id("<ObjectID>"))?;
            for item in children(node, "Resources").flat_map(|list| children(list, "Item")) {
                let resource = item.attribute("ID").and_then(|id| id.trim().parse().ok());
                let resource = resource.ok_or(DefinitionError::Id("the ID of an <Item>"))?;
                let name = text(item, "Type");
                match Type::from_name(name) {
                    Some(kind) => added.push(((object, resource), kind)),
                    // An executable resource has no type.
                    None if name.is_empty() || name.eq_ignore_ascii_case("none") => {}
                    None => return Err(DefinitionError::Type(object, resource, name.to_owned())),
                }
            }
        }
        self.0.extend(added);
        Ok(())
    }

    /// The type of a resource or resource instance, if it is defined.
    #[must_use]
    pub fn type_of(&self, path: Path) -> Option<Type> {
        let &[object, _, resource, ..] = path.ids() else {
            return None;
        };
        self.0.get(&(object, resource)).copied()
    }
}

fn children<'a, 'input>(
    node: Node<'a, 'input>,
    name: &'static str,
) -> impl Iterator<Item = Node<'a, 'input>> {
    node.children()
        .filter(move |child| child.has_tag_name(name))
}

fn text<'a>(node: Node<'a, '_>, name: &'static str) -> &'a str {
    let text = children(node, name).next().and_then(|child| child.text());
    text.unwrap_or_default().trim()
}
