//! A part of another broker's configuration, from which settings are taken until none is left.

use serde_json::{Map, Value};

pub(crate) type Fields = Map<String, Value>;

/// Settings that have not been translated yet.
#[derive(Clone, Debug, Default)]
pub(crate) struct Section {
    /// What precedes the name of a setting in messages, such as `listeners.tcp.default.`.
    pub(crate) prefix: String,
    pub(crate) fields: Fields,
}

impl Section {
    pub(crate) fn new(prefix: impl Into<String>, fields: Fields) -> Self {
        let prefix = prefix.into();
        Self { prefix, fields }
    }

    /// The full name of a setting.
    pub(crate) fn key(&self, name: &str) -> String {
        format!("{}{name}", self.prefix)
    }

    /// The name of the section itself.
    pub(crate) fn name(&self) -> String {
        self.prefix.trim_end_matches(['.', ':', ' ']).to_owned()
    }

    pub(crate) fn get(&self, name: &str) -> &Value {
        self.fields.get(name).unwrap_or(&Value::Null)
    }

    pub(crate) fn has(&self, name: &str) -> bool {
        self.fields.contains_key(name)
    }

    pub(crate) fn insert(&mut self, name: &str, value: impl Into<Value>) {
        self.fields.insert(name.to_owned(), value.into());
    }

    pub(crate) fn set_default(&mut self, name: &str, value: impl Into<Value>) {
        self.fields.entry(name).or_insert_with(|| value.into());
    }

    pub(crate) fn take(&mut self, name: &str) -> Option<Value> {
        self.fields.remove(name)
    }

    /// Takes a setting as text, unless it is empty.
    pub(crate) fn take_text(&mut self, name: &str) -> Option<String> {
        let taken = self.take(name).map(|value| text(&value));
        taken.filter(|text| !text.is_empty())
    }

    /// Takes a boolean. Any other value stays, for `table::apply` to reject.
    pub(crate) fn take_flag(&mut self, name: &str) -> Option<bool> {
        let flag = flag(self.get(name))?;
        self.take(name);
        Some(flag)
    }

    /// Takes an object. Any other value stays, for `table::apply` to reject.
    pub(crate) fn take_section(&mut self, name: &str) -> Self {
        let taken = self.get(name).is_object().then(|| self.take(name));
        let fields = match taken.flatten() {
            Some(Value::Object(fields)) => fields,
            _ => Fields::new(),
        };
        Self::new(format!("{}{name}.", self.prefix), fields)
    }

    /// Takes all objects, with their names.
    pub(crate) fn take_sections(&mut self) -> Vec<(String, Self)> {
        let objects = self.fields.iter().filter(|(_, value)| value.is_object());
        let names: Vec<_> = objects.map(|(name, _)| name.clone()).collect();
        let take = |name: String| {
            let section = self.take_section(&name);
            (name, section)
        };
        names.into_iter().map(take).collect()
    }

    /// Takes a list of objects, which may also be written as one object or with the keys 1, 2 and so on.
    pub(crate) fn take_list(&mut self, name: &str) -> Vec<Self> {
        let items: Vec<Value> = match self.get(name) {
            Value::Array(items) => items.clone(),
            Value::Object(fields) => match indexed(fields) {
                Some(items) => items.into_iter().map(|(_, item)| item.clone()).collect(),
                None => vec![fields.clone().into()],
            },
            Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {
                return Vec::new();
            }
        };
        let section = |(index, item): (usize, &Value)| {
            let prefix = format!("{}{name}[{index}].", self.prefix);
            Some(Self::new(prefix, item.as_object()?.clone()))
        };
        let sections: Option<Vec<_>> = items.iter().enumerate().map(section).collect();
        if sections.is_some() {
            self.take(name);
        }
        sections.unwrap_or_default()
    }

    /// Gives a setting its current name, unless that is taken.
    pub(crate) fn rename(&mut self, alias: &str, name: &str) {
        if let Some(value) = self.take(alias) {
            self.set_default(name, value);
        }
    }

    pub(crate) fn is_enabled(&self) -> bool {
        flag(self.get("enable")) != Some(false)
    }

    /// Every value that is not an object, with its path.
    pub(crate) fn leaves(&self) -> Vec<(Vec<String>, &Value)> {
        let mut leaves = Vec::new();
        collect(&self.fields, &[], &mut leaves);
        leaves
    }
}

fn collect<'a>(fields: &'a Fields, above: &[String], leaves: &mut Vec<(Vec<String>, &'a Value)>) {
    for (name, value) in fields {
        let path = [above, core::slice::from_ref(name)].concat();
        match value.as_object() {
            Some(fields) => collect(fields, &path, leaves),
            None => leaves.push((path, value)),
        }
    }
}

/// The items of an object whose keys are all numbers, in order.
pub(crate) fn indexed(fields: &Fields) -> Option<Vec<(usize, &Value)>> {
    let items = fields.iter();
    let items = items.map(|(name, item)| Some((name.parse().ok()?, item)));
    let mut items: Vec<(usize, _)> = items.collect::<Option<_>>()?;
    items.sort_by_key(|(index, _)| *index);
    Some(items)
}

/// A value as it was written, without quotes.
pub(crate) fn text(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => value.to_string(),
    }
}

pub(crate) fn flag(value: &Value) -> Option<bool> {
    match text(value).as_str() {
        "true" | "1" => Some(true),
        "false" | "0" => Some(false),
        _ => None,
    }
}

/// The items of a list, or of a text with `separator` between them.
pub(crate) fn words(value: &Value, separator: char) -> Vec<String> {
    let items = value.as_array();
    let items = items.map_or(core::slice::from_ref(value), Vec::as_slice);
    let texts: Vec<_> = items.iter().map(text).collect();
    let words = texts.iter().flat_map(|text| text.split(separator));
    let words = words.map(str::trim).filter(|word| !word.is_empty());
    words.map(str::to_owned).collect()
}

/// An unquoted word as a boolean or a number, if that keeps its spelling.
pub(crate) fn scalar(word: &str) -> Value {
    let value = serde_json::from_str::<Value>(word).ok();
    let value = value.filter(|value| value.is_boolean() || value.is_number());
    value
        .filter(|value| text(value) == word)
        .unwrap_or_else(|| word.into())
}
