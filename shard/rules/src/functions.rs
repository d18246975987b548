//! The built-in functions: one table, from which calls are resolved and the reference is made.

mod arrays;
mod bits;
mod call;
mod convert;
mod dates;
mod encoding;
mod formatting;
mod maps;
mod math;
mod message;
mod patterns;
mod plugins;
mod predicates;
mod schemas;
mod sparkplug;
mod strings;
mod system;

use call::Call;
pub(crate) use convert::{boolean, write_str};
pub(crate) use patterns::Pattern;

use crate::Value;
use crate::context::Context;
use crate::error::Result;
use crate::suggest::{hint, nearest};

pub(crate) const GROUPS: [&Group; 14] = [
    &message::GROUP,
    &predicates::GROUP,
    &convert::GROUP,
    &math::GROUP,
    &strings::GROUP,
    &formatting::GROUP,
    &patterns::GROUP,
    &maps::GROUP,
    &arrays::GROUP,
    &bits::GROUP,
    &encoding::GROUP,
    &dates::GROUP,
    &system::GROUP,
    &schemas::GROUP,
];

/// EMQX's functions that do not exist here, and why. A `*` stands for any ending.
pub(crate) const UNSUPPORTED: [(&[&str], &str); 3] = [
    (
        &["avro_*", "schema_encode_and_tag", "schema_decode_tagged"],
        "there is no client for external schema registries",
    ),
    (
        &["term_*", "proc_dict_*", "kv_store_*"],
        "specific to the Erlang runtime",
    ),
    (&["ai_completion"], "rules do not call external services"),
];

/// A section of the reference.
pub(crate) struct Group {
    pub(crate) title: &'static str,
    pub(crate) introduction: &'static str,
    pub(crate) functions: &'static [Function],
}

type Body = for<'a> fn(&Call<'a>) -> Result<Value<'a>>;

#[derive(Debug)]
pub(crate) struct Function {
    /// The name and the parameters. Those in brackets are optional, and `...` is any number more.
    /// The name and the number of arguments are taken from here, so the reference cannot be wrong.
    pub(crate) signature: &'static str,
    pub(crate) summary: &'static str,
    pub(crate) example: &'static str,
    body: Body,
}

const fn function(
    signature: &'static str,
    summary: &'static str,
    example: &'static str,
    body: Body,
) -> Function {
    Function {
        signature,
        summary,
        example,
        body,
    }
}

impl Function {
    pub(crate) fn call<'a>(
        &'static self,
        cx: &'a Context<'a>,
        arguments: &'a [Value<'a>],
        pattern: Option<&'a Pattern>,
    ) -> Result<Value<'a>> {
        (self.body)(&Call {
            cx,
            arguments,
            pattern,
            function: self,
        })
    }

    /// The position of the parameter that is a regular expression.
    pub(crate) fn pattern_position(&self) -> Option<usize> {
        self.parameters().position(|(name, _)| name == "regex")
    }

    pub(crate) fn name(&self) -> &'static str {
        self.signature.split('(').next().unwrap_or_default()
    }

    fn takes(&self, count: usize) -> bool {
        let required = self.parameters().filter(|(_, optional)| !optional).count();
        let is_open = self.signature.contains("...");
        count >= required && (is_open || count <= self.parameters().count())
    }

    /// The name of each parameter, and whether it is optional.
    fn parameters(&self) -> impl Iterator<Item = (&'static str, bool)> {
        let list = &self.signature[self.name().len()..];
        let mut depth = 0;
        let parts = list.split_inclusive(['[', ']', ',', ')']);
        let parameters = parts.map(move |part| {
            let is_optional = depth > 0;
            depth += i32::from(part.ends_with('[')) - i32::from(part.ends_with(']'));
            (part.trim_matches(|c: char| !c.is_alphabetic()), is_optional)
        });
        parameters.filter(|(name, _)| !name.is_empty())
    }
}

/// The names of all built-in functions.
pub fn function_names() -> impl Iterator<Item = &'static str> {
    all().map(Function::name)
}

/// The names of the functions for [`Formats`](crate::Formats): schemas, Sparkplug B and jq.
pub fn format_function_names() -> impl Iterator<Item = &'static str> {
    schemas::GROUP.functions.iter().map(Function::name)
}

/// The function for a call of `name` with `count` arguments, or what is wrong with that call.
pub(crate) fn find(name: &str, count: usize) -> Result<&'static Function, String> {
    let mut known = all().chain([&plugins::PLUGIN_CALL]);
    if let Some(function) = known.find(|function| function.name() == name) {
        let wrong = || {
            format!(
                "expected `{}`, found {count} argument(s)",
                function.signature
            )
        };
        return function.takes(count).then_some(function).ok_or_else(wrong);
    }
    let covers = |entry: &&str| match entry.strip_suffix('*') {
        Some(prefix) => name.starts_with(prefix),
        None => name == *entry,
    };
    let mut unsupported = UNSUPPORTED.iter();
    Err(
        match unsupported.find(|(names, _)| names.iter().any(covers)) {
            Some((_, reason)) => format!("function `{name}` is not supported: {reason}"),
            None => format!(
                "unknown function `{name}`{}",
                hint(nearest(name, function_names()))
            ),
        },
    )
}

fn all() -> impl Iterator<Item = &'static Function> {
    GROUPS.into_iter().flat_map(|group| group.functions)
}
