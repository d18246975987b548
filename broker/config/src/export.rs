//! Writes all layers of a configuration as one file.

use core::fmt::{self, Write as _};
use std::collections::BTreeMap;

use serde_json::Value;

use crate::check::segment;
use crate::config::apply_layers;
use crate::document::{self, Source};
use crate::field::join;
use crate::node::{Content, Form, Node, Scalar};
use crate::owner::{Owned, take_owned};
use crate::secrets::{masked, masked_request};
use crate::value::{ListenAddress, Value as _};
use crate::{Changes, Effective, FileSnapshot, LoadError, Origin, Owner, REDACTED, json_of};

const HEADER: &str = "\
# Exported from Skein: the configuration file, the run-time changes and the environment.
# Devices, and the users, ACL rules and bans of the built-in database, are not included.
# `skein acl export` prints the ACL rules, and a backup has everything: see `skein data backup --help`.
";

/// It has a single underscore, so these variables do not override keys.
const VARIABLE_PREFIX: &str = "SKEIN_SECRET_";

/// A configuration as the text of a file, without the defaults.
pub struct Export {
    /// The text, with a substitution of an environment variable in place of each secret.
    pub text: String,
    /// The values of those variables, by name.
    pub secrets: BTreeMap<String, String>,
    /// The text with the secrets in place.
    pub text_with_secrets: String,
}

impl Export {
    /// Exports the configuration that [`crate::load_snapshot`] loads from the same arguments. The values of
    /// one node are left out, unless the export `is_for_node`.
    ///
    /// # Errors
    ///
    /// If the configuration is invalid, or its layers together exceed the limits of one file.
    pub fn of(
        written: &FileSnapshot,
        changes: &Changes,
        environment: impl IntoIterator<Item = (String, String)>,
        is_for_node: bool,
    ) -> Result<Self, LoadError> {
        let environment: BTreeMap<_, _> = environment.into_iter().collect();
        let values = crate::load_snapshot(written, changes, environment.clone())?.values;
        let mut tree = Node::object(BTreeMap::new(), Origin::Default);
        // Loading has reported any errors.
        apply_layers(&mut tree, written, changes, &environment);
        let is_left_out = |it: &Owned| !is_for_node && !suits_every_node(it);
        let left_out = take_owned(&mut tree, &mut Vec::new(), &is_left_out);
        let mut header = HEADER.to_owned();
        if !left_out.is_empty() {
            // A name can have a line break, which `key` escapes.
            let keys: Vec<_> = left_out.iter().map(Owned::key).collect();
            let keys = keys.join(", ");
            _ = writeln!(header, "# Left out, for each node's own file: {keys}");
        }
        let write = |hides| Writer::write(&header, &tree, &values, hides);
        let [hidden, inline] = [true, false].map(write);
        hidden.check()?;
        inline.check()?;
        Ok(Self {
            text: hidden.text,
            secrets: hidden.secrets,
            text_with_secrets: inline.text,
        })
    }
}

/// Without the secrets.
impl fmt::Debug for Export {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Export").finish_non_exhaustive()
    }
}

/// Formats a tree as HOCON.
struct Writer<'a> {
    /// The effective values by path. What they mask is a secret.
    effective: BTreeMap<&'a str, &'a str>,
    hides_secrets: bool,
    secrets: BTreeMap<String, String>,
    text: String,
    depth: usize,
}

impl<'a> Writer<'a> {
    fn write(header: &str, tree: &Node, values: &'a [Effective], hides_secrets: bool) -> Self {
        let mut writer = Self {
            effective: values.iter().map(|it| (&*it.path, &*it.text)).collect(),
            hides_secrets,
            secrets: BTreeMap::new(),
            text: header.to_owned(),
            depth: 0,
        };
        if let Content::Object(sections) = &tree.content {
            for (name, node) in sections {
                writer.new_line();
                writer.field(name, node, "", None);
                writer.new_line();
            }
        }
        writer
    }

    /// Parses the text as a file, which applies the limits on its size.
    fn check(&self) -> Result<(), LoadError> {
        let source = Source {
            path: "skein.conf".into(),
            text: self.text.clone(),
        };
        let parsed = document::parse(&source, &self.secrets, &|_| None);
        parsed.map(drop).map_err(|findings| LoadError { findings })
    }

    /// Writes a field of the object at `parent`. `shown` is that object's masked form, if it is within an effective value.
    fn field(&mut self, name: &str, node: &Node, parent: &str, shown: Option<&Value>) {
        let is_bare = name.starts_with(|it: char| it.is_ascii_alphabetic()) && name != "include";
        self.text += &if is_bare { segment(name) } else { quoted(name) };
        let is_object = matches!(node.content, Content::Object(_));
        self.text += if is_object { " " } else { " = " };
        // A value that is masked as a whole masks all its parts.
        let shown = shown.map(|whole| whole.get(name).unwrap_or(whole));
        self.value(node, &join(parent, &segment(name)), shown);
    }

    fn value(&mut self, node: &Node, path: &str, shown: Option<&Value>) {
        let parse = |text: &&str| json_of(text).unwrap_or_else(|_| (*text).into());
        let effective = self.effective.get(path).map(parse);
        let shown = effective.as_ref().or(shown);
        match &node.content {
            Content::Scalar(scalar) => self.scalar(scalar, path, shown),
            Content::Object(fields) => self.block(['{', '}'], fields, |writer, (name, node)| {
                writer.field(name, node, path, shown);
            }),
            Content::List(items) => {
                self.block(
                    ['[', ']'],
                    items.iter().enumerate(),
                    |writer, (index, node)| {
                        let shown = shown.map(|whole| whole.get(index).unwrap_or(whole));
                        writer.value(node, &format!("{path}[{index}]"), shown);
                    },
                );
            }
        }
    }

    /// Writes each item on a line of its own, between brackets.
    fn block<T>(
        &mut self,
        [open, close]: [char; 2],
        items: impl IntoIterator<Item = T>,
        write: impl Fn(&mut Self, T),
    ) {
        self.text.push(open);
        let start = self.text.len();
        self.depth += 1;
        for item in items {
            self.new_line();
            write(self, item);
        }
        self.depth -= 1;
        if self.text.len() > start {
            self.new_line();
        }
        self.text.push(close);
    }

    fn scalar(&mut self, Scalar { raw, form }: &Scalar, path: &str, shown: Option<&Value>) {
        if self.hides_secrets
            && *form != Form::Null
            && is_secret(raw, *form == Form::Text, path, shown)
        {
            let name = self.variable_for(path);
            _ = write!(self.text, "${{{name}}}");
            self.secrets.insert(name, raw.clone());
        } else if *form == Form::Text {
            self.text += &quoted(raw);
        } else {
            self.text += raw;
        }
    }

    /// An unused variable name. Different paths can have the same words, such as `a-b` and `a_b`.
    fn variable_for(&self, path: &str) -> String {
        let words = path.split(|it: char| !it.is_ascii_alphanumeric());
        let words: Vec<_> = words.filter(|it| !it.is_empty()).collect();
        let mut name = format!("{VARIABLE_PREFIX}{}", words.join("_").to_ascii_uppercase());
        while self.secrets.contains_key(&name) {
            name.push('_');
        }
        name
    }

    fn new_line(&mut self) {
        _ = write!(self.text, "\n{:1$}", "", self.depth * 2);
    }
}

/// Whether a value is a listener's address that has only a port.
fn suits_every_node(Owned { path, value, owner }: &Owned) -> bool {
    let is_address = *owner == Owner::NodeOrCluster && path.last().is_some_and(|it| it == "bind");
    let Content::Scalar(scalar) = &value.content else {
        return false;
    };
    let address = ListenAddress::parse(scalar).filter(|_| is_address);
    matches!(address, Some(ListenAddress::Internet(it)) if it.ip().is_unspecified())
}

/// Whether the effective value masks `text`, or it may authenticate an outgoing request. A key without an effective value is judged by its name.
fn is_secret(text: &str, is_string: bool, path: &str, shown: Option<&Value>) -> bool {
    let name = path.rsplit('.').next().unwrap_or_default();
    let is_masked = match shown {
        Some(shown) => shown != text && shown.to_string().contains(REDACTED),
        None => masked(name, text, false).is_some(),
    };
    let is_sent = masked_request(path, text, is_string).is_some();
    (is_masked || is_sent) && !text.starts_with("file://")
}

fn quoted(text: &str) -> String {
    Value::from(text).to_string()
}
