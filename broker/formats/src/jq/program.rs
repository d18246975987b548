//! A jq program, compiled and run by `jaq`. Nothing here bounds its time or its memory.

use jaq_core::box_iter::box_once;
use jaq_core::data::JustLut;
use jaq_core::load::parse::Def;
use jaq_core::load::{self, Arena, File, Loader};
use jaq_core::native::{Fun, bome, v};
use jaq_core::{Compiler, Ctx, Exn, Filter, Native, Vars};
use jaq_json::{Error, Num, Val};
use serde::de::IgnoredAny;
use shard_rules::limits::{JSON_BYTES_MAX, JSON_DEPTH_MAX};

use super::matches::matches;
use super::rewrite::rewrite;

/// The definition that holds the rewritten program, because `jaq` loads a program only from text.
const MAIN: &str = "__main";

/// The exit code for a regular expression that cannot be compiled. It may be valid in jq, so `try` must not catch this.
const BAD_REGEX: i32 = i32::MIN;
const BAD_REGEX_MESSAGE: &str = "a regular expression or its flags are invalid or not supported, such as look-around or a backreference";

pub(super) struct Program(Filter<JustLut<Val>>);

impl Program {
    pub(super) fn compile(code: &str) -> Result<Self, String> {
        let body = load::parse(code, |parser| parser.term()).ok_or_else(|| diagnose(code))?;
        let own = load::parse(include_str!("prelude.jq"), |parser| parser.defs());
        let library = jaq_core::defs().chain(jaq_std::defs());
        let library = library.chain(jaq_json::defs());
        let library: Vec<_> = library.chain(own.expect("the prelude is valid")).collect();
        let mut definitions: Vec<Def<&str>> = library;
        definitions.push(Def {
            name: MAIN,
            args: Vec::new(),
            body: rewrite(body),
        });
        let (arena, code) = (Arena::default(), MAIN);
        let modules = Loader::new(definitions).load(&arena, File { code, path: () });
        let modules = modules.map_err(|_| "the program cannot be loaded")?;
        let functions = own_functions().into_iter().chain(jaq_core::funs());
        let functions = functions.chain(jaq_std::funs()).chain(jaq_json::funs());
        let compiler = Compiler::default().with_funs(functions);
        compiler.compile(modules).map(Self).map_err(|errors| {
            let first = errors.iter().flat_map(|(_, names)| names).next();
            let first = first.map(|(name, kind)| format!("undefined {} `{name}`", kind.as_str()));
            first.unwrap_or_default()
        })
    }

    /// All results, as a JSON array.
    pub(super) fn run(&self, input: &[u8]) -> Result<Vec<u8>, String> {
        let input = jaq_json::read::parse_single(input);
        let input = input.map_err(|error| format!("the input is not JSON: {error}"))?;
        let context = Ctx::<JustLut<Val>>::new(&self.0.lut, Vars::new([]));
        let mut out = String::from("[");
        for result in self.0.id.run((context, input)) {
            let value = match result.map_err(Exn::get_err) {
                Ok(value) => value,
                Err(Ok(error)) => return Err(error.to_string()),
                Err(Err(exception)) => match exception.get_halt() {
                    Ok(0) => break,
                    Ok(BAD_REGEX) => return Err(BAD_REGEX_MESSAGE.to_owned()),
                    _ => return Err("the program halted with an error".to_owned()),
                },
            };
            write(&mut out, &value, 1)?;
            out.push(',');
        }
        close(&mut out, ']');
        Ok(out.into_bytes())
    }
}

/// These come before `jaq`'s functions of the same names.
fn own_functions() -> [Fun<JustLut<Val>>; 3] {
    let to_json = Native::<JustLut<Val>>::new(|(_, value)| {
        let mut json = String::new();
        let written = write(&mut json, &value, 0).map_err(Error::str);
        bome(written.map(|()| Val::from(json)))
    });
    let find = Native::<JustLut<Val>>::new(|(mut context, value)| {
        let (flags, pattern) = (context.pop_var(), context.pop_var());
        let (Some(value), Some(pattern), Some(flags)) =
            (text(&value), text(&pattern), text(&flags))
        else {
            let message = format!("{value} cannot be matched with {pattern}");
            return bome(Err(Error::str(message)));
        };
        box_once(matches(value, pattern, flags).ok_or_else(|| Exn::halt(BAD_REGEX)))
    });
    // `jaq` reads a superset of JSON.
    let is_json = Native::<JustLut<Val>>::new(|(_, value)| {
        let parsed = text(&value).map(serde_json::from_str::<IgnoredAny>);
        bome(Ok(Val::from(matches!(parsed, Some(Ok(_))))))
    });
    [
        ("tojson", v(0), to_json),
        ("__matches", v(2), find),
        ("__is_json", v(0), is_json),
    ]
}

fn text(value: &Val) -> Option<&str> {
    let Val::TStr(bytes) = value else {
        return None;
    };
    str::from_utf8(bytes).ok()
}

/// Why `code` is not a term. A valid program that is none has a module directive.
fn diagnose(code: &str) -> String {
    let arena = Arena::default();
    let loaded = Loader::new(Vec::new()).load(&arena, File { code, path: () });
    let errors = loaded.err().unwrap_or_default();
    let first = errors.first().and_then(|(_, error)| syntax_error(error));
    first.unwrap_or_else(|| "modules and files cannot be imported".to_owned())
}

fn syntax_error(error: &load::Error<&str>) -> Option<String> {
    let (expected, found) = match error {
        load::Error::Io(_) => return None,
        load::Error::Lex(all) => all.first().map(|(what, at)| (what.as_str(), *at))?,
        load::Error::Parse(all) => all.first().map(|(what, at)| (what.as_str(), *at))?,
    };
    Some(match found {
        "" => format!("expected {expected}, found the end of the program"),
        _ => format!("expected {expected}, found `{found:.20}`"),
    })
}

/// Appends `value` as jq prints it, which is always JSON.
fn write(out: &mut String, value: &Val, depth: usize) -> Result<(), String> {
    if depth >= JSON_DEPTH_MAX && matches!(value, Val::Arr(_) | Val::Obj(_)) {
        return Err(format!(
            "the results are nested more than {JSON_DEPTH_MAX} levels deep"
        ));
    }
    match value {
        Val::Num(Num::Float(number)) => out.push_str(&float(*number)),
        Val::Num(Num::Dec(text)) => out.push_str(&float(text.parse().unwrap_or(f64::NAN))),
        Val::Null | Val::Bool(_) | Val::Num(_) => out.push_str(&value.to_string()),
        Val::BStr(bytes) | Val::TStr(bytes) => {
            let text = str::from_utf8(bytes).or(Err("a result is not UTF-8 text"))?;
            let json = serde_json::Value::from(text).to_string();
            out.push_str(&json.replace('\x7f', r"\u007f"));
        }
        Val::Arr(items) => {
            out.push('[');
            for item in items.iter() {
                write(out, item, depth + 1)?;
                out.push(',');
            }
            close(out, ']');
        }
        Val::Obj(members) => {
            out.push('{');
            for (key, member) in members.iter() {
                if !matches!(key, Val::BStr(_) | Val::TStr(_)) {
                    return Err(format!("the object key {key} is not a string"));
                }
                write(out, key, depth + 1)?;
                out.push(':');
                write(out, member, depth + 1)?;
                out.push(',');
            }
            close(out, '}');
        }
    }
    if out.len() >= JSON_BYTES_MAX {
        return Err(format!(
            "the results are larger than {JSON_BYTES_MAX} bytes"
        ));
    }
    Ok(())
}

/// jq has one type of number, so a whole one has no fraction. It has an exponent in place of 5 leading or 16 trailing zeros.
fn float(number: f64) -> String {
    if number.is_nan() {
        return "null".to_owned();
    }
    let number = number.clamp(f64::MIN, f64::MAX);
    let plain = number.to_string();
    let is_small = plain.trim_start_matches('-').starts_with("0.0000");
    if !is_small && !plain.ends_with("0000000000000000") {
        return plain;
    }
    let scientific = format!("{number:e}");
    let (digits, exponent) = scientific.split_once('e').unwrap_or_default();
    let sign = if is_small { '-' } else { '+' };
    format!("{digits}e{sign}{:0>2}", exponent.trim_start_matches('-'))
}

fn close(out: &mut String, bracket: char) {
    if out.ends_with(',') {
        out.pop();
    }
    out.push(bracket);
}
