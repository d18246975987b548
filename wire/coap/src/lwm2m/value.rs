//! The data types of `LwM2M`, appendix C of the core specification.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value as Json;

/// The data type of a resource.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    /// UTF-8 text, and `Corelnk`.
    String,
    /// A signed integer.
    Integer,
    /// An unsigned integer.
    Unsigned,
    /// A floating-point number.
    Float,
    /// True or false.
    Boolean,
    /// Bytes.
    Opaque,
    /// Seconds since 1970.
    Time,
    /// A reference to an object instance.
    ObjectLink,
}

/// The value of a resource.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// Text.
    String(String),
    /// A signed integer or a time.
    Integer(i64),
    /// An unsigned integer.
    Unsigned(u64),
    /// A floating-point number.
    Float(f64),
    /// True or false.
    Boolean(bool),
    /// Bytes.
    Opaque(Vec<u8>),
    /// An object id and an instance id.
    ObjectLink(u16, u16),
}

impl Type {
    /// The type that object definitions call `name`, in any case.
    #[must_use]
    pub fn from_name(name: &str) -> Option<Self> {
        Some(match name.to_ascii_lowercase().as_str() {
            "string" | "corelnk" => Self::String,
            "integer" => Self::Integer,
            "unsigned integer" | "unsigned" => Self::Unsigned,
            "float" => Self::Float,
            "boolean" => Self::Boolean,
            "opaque" => Self::Opaque,
            "time" => Self::Time,
            "objlnk" => Self::ObjectLink,
            _ => return None,
        })
    }
}

impl Value {
    /// Parses the plain text format, in which opaque values are Base64.
    #[must_use]
    pub fn from_text(kind: Type, text: &str) -> Option<Self> {
        match kind {
            Type::String => Some(Self::String(text.to_owned())),
            Type::Integer | Type::Time => text.parse().ok().map(Self::Integer),
            Type::Unsigned => text.parse().ok().map(Self::Unsigned),
            Type::Float => text
                .parse()
                .ok()
                .filter(|float: &f64| float.is_finite())
                .map(Self::Float),
            Type::Boolean => match text {
                "1" | "true" => Some(Self::Boolean(true)),
                "0" | "false" => Some(Self::Boolean(false)),
                _ => None,
            },
            Type::Opaque => STANDARD.decode(text).ok().map(Self::Opaque),
            Type::ObjectLink => {
                let (object, instance) = text.split_once(':')?;
                Some(Self::ObjectLink(
                    object.parse().ok()?,
                    instance.parse().ok()?,
                ))
            }
        }
    }

    /// The plain text format.
    #[must_use]
    pub fn to_text(&self) -> String {
        match self {
            Self::String(text) => text.clone(),
            Self::Integer(number) => number.to_string(),
            Self::Unsigned(number) => number.to_string(),
            Self::Float(number) => number.to_string(),
            Self::Boolean(flag) => u8::from(*flag).to_string(),
            Self::Opaque(bytes) => STANDARD.encode(bytes),
            Self::ObjectLink(object, instance) => format!("{object}:{instance}"),
        }
    }

    /// Converts a JSON scalar, or a string in the plain text format, to the given type.
    #[must_use]
    pub fn from_json(kind: Type, json: &Json) -> Option<Self> {
        match json {
            Json::String(text) => Self::from_text(kind, text),
            Json::Number(_) | Json::Bool(_) => Self::from_text(kind, &json.to_string()),
            Json::Null | Json::Array(_) | Json::Object(_) => None,
        }
    }

    /// A JSON number or boolean, or else the plain text format. A float that is not finite is null.
    #[must_use]
    pub fn to_json(&self) -> Json {
        match self {
            Self::Integer(number) => (*number).into(),
            Self::Unsigned(number) => (*number).into(),
            Self::Float(number) => (*number).into(),
            Self::Boolean(flag) => (*flag).into(),
            Self::String(_) | Self::Opaque(_) | Self::ObjectLink(..) => self.to_text().into(),
        }
    }
}
