//! A jq program, compiled and run by `jaq`. Nothing here bounds its time or its memory.

use jaq_core::data::JustLut;
use jaq_core::load::{self, Arena, File, Loader};
use jaq_core::{Compiler, Ctx, Filter, Vars};
use jaq_json::{Num, Val};
use shard_rules::limits::{JSON_BYTES_MAX, JSON_DEPTH_MAX};

pub(super) struct Program(Filter<JustLut<Val>>);

impl Program {
    pub(super) fn compile(code: &str) -> Result<Self, String> {
        let own = load::parse(include_str!("prelude.jq"), |parser| parser.defs());
        let definitions = jaq_core::defs().chain(jaq_std::defs());
        let definitions = definitions.chain(jaq_json::defs());
        let definitions = definitions.chain(own.expect("the prelude is valid"));
        let functions = jaq_core::funs().chain(jaq_std::funs());
        let arena = Arena::default();
        let modules = Loader::new(definitions).load(&arena, File { code, path: () });
        let modules = modules.map_err(|errors| {
            let first = errors.first().and_then(|(_, error)| syntax_error(error));
            first.unwrap_or_default()
        })?;
        if load::import(&modules, |_| Err(String::new())).is_err() {
            return Err(NO_MODULES.to_owned());
        }
        let compiler = Compiler::default().with_funs(functions.chain(jaq_json::funs()));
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
            let value = match result.map_err(jaq_core::Exn::get_err) {
                Ok(value) => value,
                Err(Ok(error)) => return Err(error.to_string()),
                Err(Err(exception)) => match exception.get_halt() {
                    Ok(0) => break,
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

const NO_MODULES: &str = "modules and files cannot be imported";

fn syntax_error(error: &load::Error<&str>) -> Option<String> {
    let (expected, found) = match error {
        load::Error::Io(_) => return Some(NO_MODULES.to_owned()),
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
            out.push_str(&serde_json::Value::from(text).to_string());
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

/// jq has one type of number, so a whole one has no fraction.
fn float(number: f64) -> String {
    if number.is_nan() {
        "null".to_owned()
    } else if number.abs() < 1e17 && number.fract() == 0.0 {
        format!("{number}")
    } else {
        format!("{:?}", number.clamp(f64::MIN, f64::MAX))
    }
}

fn close(out: &mut String, bracket: char) {
    if out.ends_with(',') {
        out.pop();
    }
    out.push(bracket);
}
