//! Avro schemas, for single values in the binary encoding. Logical types are their base types.

mod decode;
mod encode;
mod link;

use std::collections::BTreeMap;

use apache_avro::Schema;
use apache_avro::schema::{InnerDecimalSchema, RecordField, UuidSchema};
use serde_json::Value as Json;

/// The attribute that holds the default value of a field while the library parses the schema.
const DEFAULT: &str = "hidden-default";

pub(crate) struct Avro {
    /// Types refer to each other by their position here. The first is the root.
    types: Vec<Type>,
}

enum Type {
    Null,
    Boolean,
    Int,
    Long,
    Float,
    Double,
    Bytes,
    String,
    Fixed(usize),
    Enum(Vec<String>),
    Array(usize),
    Map(usize),
    Union(Vec<usize>),
    Record(Vec<Field>),
}

struct Field {
    name: String,
    kind: usize,
    default: Option<DefaultValue>,
}

/// The default value of a field.
enum DefaultValue {
    Json(String),
    Bytes(Vec<u8>),
}

impl Avro {
    pub(crate) fn compile(mut source: Json, files: Vec<Json>) -> Result<Self, String> {
        link::link(&mut source, files)?;
        hide_defaults(&mut source);
        let schema = Schema::parse(source).map_err(|error| error.to_string())?;
        let mut compiler = Compiler::default();
        compiler.add(&schema)?;
        let types = compiler.types;
        Ok(Self { types })
    }
}

/// Renames the `default` attributes. The library would expand those of nested records, which can take exponential time.
fn hide_defaults(schema: &mut Json) {
    match schema {
        Json::Array(all) => all.iter_mut().for_each(hide_defaults),
        Json::Object(members) => {
            if let Some(default) = members.remove("default") {
                members.insert(DEFAULT.to_owned(), default);
            }
            for keyword in ["type", "fields", "items", "values"] {
                members.get_mut(keyword).into_iter().for_each(hide_defaults);
            }
        }
        _ => {}
    }
}

#[derive(Default)]
struct Compiler {
    types: Vec<Type>,
    named: BTreeMap<String, usize>,
}

impl Compiler {
    /// The position of `schema`, which is added unless it is a reference.
    fn add(&mut self, schema: &Schema) -> Result<usize, String> {
        if let Schema::Ref { name } = schema {
            let found = self.named.get(&name.fullname(None)).copied();
            return found.ok_or_else(|| format!("unknown type `{name}`"));
        }
        let at = self.types.len();
        self.types.push(Type::Null);
        if let Some(name) = schema.name() {
            self.named.insert(name.fullname(None), at);
        }
        self.types[at] = match schema {
            Schema::Null | Schema::Ref { .. } => Type::Null,
            Schema::Boolean => Type::Boolean,
            Schema::Int | Schema::Date | Schema::TimeMillis => Type::Int,
            Schema::Long
            | Schema::TimeMicros
            | Schema::TimestampMillis
            | Schema::TimestampMicros
            | Schema::TimestampNanos
            | Schema::LocalTimestampMillis
            | Schema::LocalTimestampMicros
            | Schema::LocalTimestampNanos => Type::Long,
            Schema::Float => Type::Float,
            Schema::Double => Type::Double,
            Schema::Bytes | Schema::BigDecimal | Schema::Uuid(UuidSchema::Bytes) => Type::Bytes,
            Schema::String | Schema::Uuid(UuidSchema::String) => Type::String,
            Schema::Fixed(fixed)
            | Schema::Duration(fixed)
            | Schema::Uuid(UuidSchema::Fixed(fixed)) => Type::Fixed(fixed.size),
            Schema::Decimal(decimal) => match &decimal.inner {
                InnerDecimalSchema::Bytes => Type::Bytes,
                InnerDecimalSchema::Fixed(fixed) => Type::Fixed(fixed.size),
            },
            Schema::Enum(symbols) => Type::Enum(symbols.symbols.clone()),
            Schema::Array(array) => Type::Array(self.add(&array.items)?),
            Schema::Map(map) => Type::Map(self.add(&map.types)?),
            Schema::Union(union) => {
                let variants = union.variants().iter().map(|one| self.add(one));
                Type::Union(variants.collect::<Result<_, _>>()?)
            }
            Schema::Record(record) => {
                let fields = record.fields.iter().map(|field| self.field(field));
                Type::Record(fields.collect::<Result<_, _>>()?)
            }
        };
        Ok(at)
    }

    fn field(&mut self, field: &RecordField) -> Result<Field, String> {
        let kind = self.add(&field.schema)?;
        let default = field.custom_attributes.get(DEFAULT);
        let default = default.map(|default| match (&self.types[kind], default) {
            // Each code point stands for one byte.
            (Type::Bytes | Type::Fixed(_), Json::String(text)) => {
                DefaultValue::Bytes(text.chars().flat_map(u8::try_from).collect())
            }
            _ => DefaultValue::Json(default.to_string()),
        });
        Ok(Field {
            name: field.name.clone(),
            kind,
            default,
        })
    }
}
