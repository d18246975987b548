//! Protobuf schemas, compiled into tables that shards read without reference counts.

mod decode;
mod encode;

use std::collections::BTreeMap;

use prost_reflect::{Cardinality, FieldDescriptor, Kind, MessageDescriptor};
use protox::file::{File, FileResolver, GoogleFileResolver};
use shard_rules::EvalError;

use crate::binary::{Result, abridged};
use crate::files::{BUILT_IN, SchemaFile, candidates};

const FILE: &str = "source";

const VARINT: u64 = 0;
const FIXED_64: u64 = 1;
const DELIMITED: u64 = 2;
const FIXED_32: u64 = 5;

pub(crate) struct Protobuf {
    messages: Vec<Message>,
    enums: Vec<Enum>,
    /// Positions in `messages`, by the name with and without the package.
    names: BTreeMap<String, usize>,
}

struct Message {
    /// In the order of their numbers.
    fields: Vec<Field>,
    by_name: BTreeMap<Vec<u8>, usize>,
    oneofs: usize,
}

struct Enum {
    names: BTreeMap<i32, String>,
    numbers: BTreeMap<Vec<u8>, i32>,
}

struct Field {
    name: String,
    number: u64,
    kind: Type,
    label: Label,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Label {
    Optional,
    /// A proto3 scalar without presence: zero is not written, and absence is read as zero.
    Implicit,
    Required,
    Oneof(usize),
    Repeated,
    Packed,
    /// Repeated entries, which are messages of a key and a value.
    Map(usize),
}

#[derive(Clone, Copy)]
enum Type {
    Double,
    Float,
    Int32,
    Int64,
    Uint32,
    Uint64,
    Sint32,
    Sint64,
    Fixed32,
    Fixed64,
    Sfixed32,
    Sfixed64,
    Bool,
    String,
    Bytes,
    Enum(usize),
    Message(usize),
}

impl Type {
    const fn wire_type(self) -> u64 {
        match self {
            Self::Double | Self::Fixed64 | Self::Sfixed64 => FIXED_64,
            Self::Float | Self::Fixed32 | Self::Sfixed32 => FIXED_32,
            Self::String | Self::Bytes | Self::Message(_) => DELIMITED,
            _ => VARINT,
        }
    }
}

/// Serves the main file, the further ones, and Google's well-known types, which are built into the library.
struct Resolver {
    main: String,
    files: Vec<SchemaFile>,
}

impl FileResolver for Resolver {
    fn open_file(&self, name: &str) -> Result<File, protox::Error> {
        if name == FILE {
            return File::from_source(name, &self.main);
        }
        if name.starts_with(BUILT_IN)
            && let Ok(file) = GoogleFileResolver::new().open_file(name)
        {
            return Ok(file);
        }
        match candidates(&self.files, name).as_slice() {
            [] => Err(protox::Error::file_not_found(name)),
            [file] => File::from_source(name, &file.source),
            [one, other, ..] => Err(protox::Error::new(format!(
                "the import `{name}` can mean `{}` or `{}`",
                one.name, other.name
            ))),
        }
    }
}

impl Protobuf {
    pub(crate) fn compile(source: &str, files: &[SchemaFile]) -> Result<Self, String> {
        let mut compiler = protox::Compiler::with_file_resolver(Resolver {
            main: source.to_owned(),
            files: files.to_vec(),
        });
        let opened = compiler.open_file(FILE).map_err(|error| {
            let remedy = if error.is_file_not_found() {
                ": add it to the schema's `files`"
            } else {
                ""
            };
            // Only the debug format has the line and the column.
            format!("{error:?}{remedy}")
        });
        let pool = opened?.descriptor_pool();
        let mut names = BTreeMap::new();
        for (at, message) in pool.all_messages().enumerate() {
            names.insert(message.full_name().to_owned(), at);
        }
        let enum_names = pool.all_enums().map(|one| one.full_name().to_owned());
        let positions = Positions {
            messages: names.clone(),
            enums: enum_names.zip(0..).collect(),
        };
        let mut messages = Vec::new();
        for (at, message) in pool.all_messages().enumerate() {
            if message.parent_file().name() == FILE {
                let short = &message.full_name()[message.package_name().len()..];
                let short = short.trim_start_matches('.').to_owned();
                names.entry(short).or_insert(at);
            }
            messages.push(positions.message(&message)?);
        }
        let enums = pool.all_enums().map(|one| {
            let mut names = BTreeMap::new();
            let mut numbers = BTreeMap::new();
            for value in one.values() {
                let name = names.entry(value.number());
                name.or_insert_with(|| value.name().to_owned());
                numbers.insert(value.name().into(), value.number());
            }
            Enum { names, numbers }
        });
        Ok(Self {
            messages,
            enums: enums.collect(),
            names,
        })
    }

    /// An estimate of its memory. Only the full names can be much longer than the source.
    pub(crate) fn bytes(&self) -> usize {
        const ITEM_BYTES: usize = 256;
        let fields = self.messages.iter().map(|it| 2 + it.fields.len());
        let values = self.enums.iter().map(|it| 2 + it.numbers.len());
        let names: usize = self.names.keys().map(String::len).sum();
        names + ITEM_BYTES * fields.chain(values).sum::<usize>()
    }

    /// The index of the message type with this name.
    fn position(&self, name: Option<&str>) -> Result<usize> {
        let problem = match name.map(|name| (name, self.names.get(name))) {
            Some((_, Some(&at))) => return Ok(at),
            Some((name, None)) => abridged(format_args!("the schema has no message type `{name}`")),
            None => "a Protobuf schema needs a message type as the third argument".to_owned(),
        };
        Err(EvalError::Schema(problem.into()))
    }
}

/// Where each type will be in the tables, by its full name.
struct Positions {
    messages: BTreeMap<String, usize>,
    enums: BTreeMap<String, usize>,
}

impl Positions {
    fn message(&self, message: &MessageDescriptor) -> Result<Message, String> {
        let fields = message.fields().map(|field| self.field(&field));
        let mut fields = fields.collect::<Result<Vec<_>, String>>()?;
        fields.sort_by_key(|field| field.number);
        let names = fields.iter().map(|field| field.name.clone().into_bytes());
        Ok(Message {
            by_name: names.zip(0..).collect(),
            fields,
            oneofs: message.oneofs().len(),
        })
    }

    fn field(&self, field: &FieldDescriptor) -> Result<Field, String> {
        if field.is_group() {
            return Err(format!("`{}`: groups are not supported", field.full_name()));
        }
        let kind = match field.kind() {
            Kind::Double => Type::Double,
            Kind::Float => Type::Float,
            Kind::Int32 => Type::Int32,
            Kind::Int64 => Type::Int64,
            Kind::Uint32 => Type::Uint32,
            Kind::Uint64 => Type::Uint64,
            Kind::Sint32 => Type::Sint32,
            Kind::Sint64 => Type::Sint64,
            Kind::Fixed32 => Type::Fixed32,
            Kind::Fixed64 => Type::Fixed64,
            Kind::Sfixed32 => Type::Sfixed32,
            Kind::Sfixed64 => Type::Sfixed64,
            Kind::Bool => Type::Bool,
            Kind::String => Type::String,
            Kind::Bytes => Type::Bytes,
            Kind::Enum(one) => Type::Enum(self.enums[one.full_name()]),
            Kind::Message(one) => Type::Message(self.messages[one.full_name()]),
        };
        let oneof = field.field_descriptor_proto().oneof_index;
        let label = match (kind, oneof.and_then(|at| usize::try_from(at).ok())) {
            (Type::Message(entry), _) if is_map(field) => Label::Map(entry),
            (_, Some(oneof)) => Label::Oneof(oneof),
            _ if field.is_list() && field.is_packed() => Label::Packed,
            _ if field.cardinality() == Cardinality::Repeated => Label::Repeated,
            _ if field.cardinality() == Cardinality::Required => Label::Required,
            (Type::Message(_), _) => Label::Optional,
            _ if is_entry(field.parent_message()) => Label::Implicit,
            _ if field.supports_presence() => Label::Optional,
            _ => Label::Implicit,
        };
        Ok(Field {
            name: field.name().to_owned(),
            number: field.number().into(),
            kind,
            label,
        })
    }
}

fn is_map(field: &FieldDescriptor) -> bool {
    field.is_map() && field.kind().as_message().is_some_and(is_entry)
}

/// Whether `message` is the entry of a map. The library lets any message have the option `map_entry`.
fn is_entry(message: &MessageDescriptor) -> bool {
    let has = |number, name| {
        let field = message.get_field(number);
        field.is_some_and(|it| it.name() == name && it.cardinality() != Cardinality::Repeated)
    };
    message.is_map_entry() && message.fields().len() == 2 && has(1, "key") && has(2, "value")
}
