//! Bounds on a configuration, checked on its syntax tree before any substitution is resolved.
//!
//! The resolver recurses and copies without bounds of its own, and opens included files as UTF-8.
//! So [`LimitCheck`] reads every included file first, and inlines it if it needs decoding, or if that keeps its
//! meaning, so that its fields can be grouped.

use std::collections::{BTreeMap, BTreeSet};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use hocon::parser::{AstField, AstNode};

use crate::document::{self, Source};
use crate::grouping::are_disjoint;
use crate::{Finding, Origin, read};

/// Bytes of a file with all that it includes, of one variable, or of all runtime changes. Full: the configuration is refused.
pub(crate) const BYTES_MAX: usize = 1 << 20;

/// Keys written in a file with its includes, or changed at runtime. Full: the configuration is refused.
pub const KEYS_MAX: usize = 5000;

/// Parts of a key's full path, counting enclosing objects and lists. Full: the configuration is refused.
pub(crate) const DEPTH_MAX: usize = 10;

/// Included files. Full: the configuration is refused.
const INCLUDES_MAX: usize = 100;

/// Uses of `+=`, each of which nests the value one level deeper. Full: the configuration is refused.
const APPENDS_MAX: usize = 100;

/// Substitutions. Full: the configuration is refused.
const SUBSTITUTIONS_MAX: usize = 1000;

/// Length of a chain of substitutions. Full: the configuration is refused.
const CHAIN_MAX: usize = 16;

/// Bytes that all substitutions may copy, by a conservative estimate. Full: the configuration is refused.
const EXPANDED_BYTES_MAX: usize = 4 << 20;

/// Bytes that the estimate counts at least for each key and value.
const NODE_BYTES_MIN: usize = 8;

/// Walks a configuration and counts it against the limits.
#[derive(Default)]
pub(crate) struct LimitCheck {
    bytes: usize,
    keys: usize,
    appends: usize,
    includes: usize,
    /// Whether the text comes from elsewhere, and so must not reach the files of this machine.
    refuses_includes: bool,
    /// The files that are being walked, innermost last.
    open: Vec<PathBuf>,
    /// The path of the current value; an empty part stands for an item of a list.
    path: Vec<String>,
    /// The length of `path` where the innermost file is included.
    root: usize,
    /// The estimated size of what is written directly at each path.
    sizes: BTreeMap<Vec<String>, usize>,
    substitutions: Vec<Substitution>,
    /// The names in substitutions that are not optional.
    required: Vec<String>,
    /// The paths of the lists that the text only appends to.
    appended: BTreeSet<Vec<String>>,
}

struct Substitution {
    /// The path of the key whose value contains the substitution.
    owner: Vec<String>,
    /// The paths that it may refer to: relative to where its file is included, and absolute.
    targets: [Vec<String>; 2],
    origin: Origin,
}

pub(crate) fn too_large() -> String {
    format!("the configuration is larger than {BYTES_MAX} bytes")
}

pub(crate) fn too_deep() -> String {
    format!("keys, objects and lists are nested more than {DEPTH_MAX} levels deep")
}

pub(crate) fn too_many(count: usize, limit: usize, what: &str) -> Result<(), String> {
    if count > limit {
        return Err(format!("the configuration has more than {limit} {what}"));
    }
    Ok(())
}

impl LimitCheck {
    /// The syntax tree of `text`, if it is within all bounds. Includes are relative to `folder`.
    pub(crate) fn parse(
        text: &str,
        (origin, folder): (&Origin, &Path),
        environment: &BTreeMap<String, String>,
    ) -> Result<AstNode, Finding> {
        let mut check = Self::default();
        let (tree, _) = check.document(text, origin, folder)?;
        check.check_expansion(environment)?;
        Ok(tree)
    }

    /// Refuses a text that includes a file, without opening that file.
    pub(crate) fn refuse_includes(text: &str, origin: &Origin) -> Result<(), Finding> {
        let mut check = Self {
            refuses_includes: true,
            ..Self::default()
        };
        check.document(text, origin, Path::new("")).map(drop)
    }

    /// The environment variables that `text` and its includes need, unless they are keys of the configuration.
    pub(crate) fn required_names(
        text: &str,
        (origin, folder): (&Origin, &Path),
    ) -> Result<Vec<String>, Finding> {
        let mut check = Self::default();
        check.document(text, origin, folder)?;
        Ok(check.required)
    }

    /// The paths of the lists that `text` and its includes append to with `+=`, and never assign.
    pub(crate) fn appended_lists(
        text: &str,
        (origin, folder): (&Origin, &Path),
    ) -> Result<BTreeSet<Vec<String>>, Finding> {
        let mut check = Self::default();
        check.document(text, origin, folder)?;
        Ok(check.appended)
    }

    /// Parses and walks one text; also whether it includes a file that must be inlined.
    fn document(
        &mut self,
        text: &str,
        origin: &Origin,
        folder: &Path,
    ) -> Result<(AstNode, bool), Finding> {
        self.bytes += text.len();
        if self.bytes > BYTES_MAX {
            return Err(Finding::new(origin, too_large()));
        }
        let mut tree = document::syntax(text, origin)?;
        let needs_inlining = self.value(&mut tree, origin, folder)?;
        Ok((tree, needs_inlining))
    }

    /// Counts a value against the limits, and returns whether it includes a file that must be inlined.
    fn value(
        &mut self,
        node: &mut AstNode,
        origin: &Origin,
        folder: &Path,
    ) -> Result<bool, Finding> {
        let (mut needs_inlining, mut bytes) = (false, NODE_BYTES_MIN);
        match node {
            AstNode::Array { items, pos } => {
                self.descend(&[String::new()], &origin.at_line(pos.line))?;
                for item in items {
                    needs_inlining |= self.value(item, origin, folder)?;
                }
                self.path.pop();
            }
            AstNode::Concat { nodes, .. } => {
                for node in nodes {
                    needs_inlining |= self.value(node, origin, folder)?;
                }
            }
            AstNode::Include { .. } => {}
            AstNode::Object { fields, .. } => {
                for field in core::mem::take(fields) {
                    needs_inlining |= self.field(field, fields, origin, folder)?;
                }
            }
            AstNode::Scalar { value, .. } => bytes += value.raw.len(),
            AstNode::Substitution {
                segments,
                optional,
                list_suffix,
                pos,
                ..
            } => {
                let origin = origin.at_line(pos.line);
                let count = self.substitutions.len() + 1;
                too_many(count, SUBSTITUTIONS_MAX, "substitutions")
                    .map_err(|why| Finding::new(&origin, why))?;
                let target: Vec<_> = segments.iter().map(|it| it.text.clone()).collect();
                if !*optional {
                    let first_item = if *list_suffix { "_0" } else { "" };
                    self.required.push(target.join(".") + first_item);
                }
                self.substitutions.push(Substitution {
                    owner: self.path.clone(),
                    targets: [[&self.path[..self.root], &target[..]].concat(), target],
                    origin,
                });
            }
        }
        bytes += self.path.last().map_or(0, String::len);
        match self.sizes.get_mut(&self.path) {
            Some(size) => *size += bytes,
            None => _ = self.sizes.insert(self.path.clone(), bytes),
        }
        Ok(needs_inlining)
    }

    fn descend(&mut self, names: &[String], origin: &Origin) -> Result<(), Finding> {
        if self.path.len() + names.len() > DEPTH_MAX {
            return Err(Finding::new(origin, too_deep()));
        }
        self.path.extend_from_slice(names);
        Ok(())
    }

    /// Walks `field` and adds it to `fields`, or the content of the file that it includes.
    fn field(
        &mut self,
        mut field: AstField,
        fields: &mut Vec<AstField>,
        origin: &Origin,
        folder: &Path,
    ) -> Result<bool, Finding> {
        let here = origin.at_line(field.pos.line);
        self.keys += 1;
        self.appends += usize::from(field.append);
        too_many(self.keys, KEYS_MAX, "keys")
            .and_then(|()| too_many(self.appends, APPENDS_MAX, "uses of `+=`"))
            .map_err(|why| Finding::new(&here, why))?;
        let AstNode::Include { path, is_file, .. } = &mut field.value else {
            let outer = self.path.len();
            self.descend(&field.key, &here)?;
            if !field.append {
                self.appended.remove(&self.path);
            } else if !self.sizes.contains_key(&self.path) {
                self.appended.insert(self.path.clone());
            }
            let needs_inlining = self.value(&mut field.value, origin, folder)?;
            self.path.truncate(outer);
            fields.push(field);
            return Ok(needs_inlining);
        };
        if self.refuses_includes {
            let why = "`include` is not allowed here; `skein config apply` resolves it for you";
            return Err(Finding::new(&here, why));
        }
        // From the working directory, so that it is found wherever this field is inlined.
        let named = if *is_file { Path::new("") } else { folder }.join(&*path);
        (*path, *is_file) = (named.display().to_string(), true);
        let substitutions = self.substitutions.len();
        let (mut content, mut needs_inlining, mut can_be_inlined) = (Vec::new(), false, true);
        let files = read::included(&named);
        // The file may hold the ACL, so a forgotten mount must not read like an empty one.
        if files.is_empty() {
            let why = format!("the included file {} is missing", named.display());
            return Err(Finding::new(&here, why));
        }
        for file in files {
            match self.include(&file, &here)? {
                (Some(AstNode::Object { fields, .. }), needs) => {
                    content.extend(fields);
                    needs_inlining |= needs;
                }
                (_, needs) => (needs_inlining, can_be_inlined) = (needs_inlining | needs, false),
            }
        }
        // Inside an object, the substitutions of an included file are relative to that object.
        can_be_inlined &= self.path.is_empty() || self.substitutions.len() == substitutions;
        match (needs_inlining, can_be_inlined) {
            (false, true) if !are_disjoint(&content) => fields.push(field),
            (false, false) => fields.push(field),
            (_, true) => fields.extend(content),
            (true, false) => {
                let why = "to be included here, save it as UTF-8 with LF or CRLF line ends";
                return Err(Finding::new(&here, format!("{}: {why}", named.display())));
            }
        }
        Ok(needs_inlining)
    }

    /// The tree of an included file (none for Java properties), and whether it must be inlined.
    fn include(&mut self, file: &Path, from: &Origin) -> Result<(Option<AstNode>, bool), Finding> {
        if self.open.iter().any(|open| open == file) {
            let message = format!("circular include: {}", file.display());
            return Err(Finding::new(from, message));
        }
        self.includes += 1;
        too_many(self.includes, INCLUDES_MAX, "included files")
            .and_then(|()| too_many(self.open.len() + 1, DEPTH_MAX, "levels of includes"))
            .map_err(|why| Finding::new(from, why))?;
        let (Source { text, .. }, is_plain) = read::source(file)?;
        let origin = Origin::File {
            path: Arc::new(file.to_owned()),
            line: None,
        };
        if file.extension().is_some_and(|it| it == "properties") {
            self.properties(&text)
                .map_err(|why| Finding::new(&origin, why))?;
            return Ok((None, !is_plain));
        }
        self.open.push(file.to_owned());
        let outer = core::mem::replace(&mut self.root, self.path.len());
        let (tree, needs_inlining) =
            self.document(&text, &origin, file.parent().unwrap_or(file))?;
        self.root = outer;
        self.open.pop();
        Ok((Some(tree), needs_inlining || !is_plain))
    }

    /// Counts a file of Java properties, which has neither substitutions nor includes.
    fn properties(&mut self, text: &str) -> Result<(), String> {
        self.bytes += text.len();
        *self.sizes.entry(self.path.clone()).or_default() += text.len();
        for (_, line) in wire_text::lines(&text.replace("\\\n", "")) {
            self.keys += 1;
            let key = line.split(['=', ':']).next().unwrap_or(line);
            if self.path.len() + key.split('.').count() > DEPTH_MAX && !line.starts_with('!') {
                return Err(too_deep());
            }
        }
        too_many(self.bytes, BYTES_MAX, "bytes")?;
        too_many(self.keys, KEYS_MAX, "keys")
    }

    /// Follows every substitution, assuming that it copies all that is written at, above or below
    /// its target.
    fn check_expansion(&self, environment: &BTreeMap<String, String>) -> Result<(), Finding> {
        let all = &self.substitutions;
        let expansions = all.iter().enumerate().map(|(index, one)| {
            let touches = |path: &[String]| {
                let mut targets = one.targets.iter();
                targets.any(|target| path.starts_with(target) || target.starts_with(path))
            };
            let written = self.sizes.iter().filter(|(path, _)| touches(path));
            let name = one.targets[1].join(".");
            let variables = environment.iter().filter(|(it, _)| it.starts_with(&name));
            let bytes = written.map(|(_, bytes)| *bytes);
            let bytes = bytes.chain(variables.map(|(_, text)| text.len()));
            // A key that refers to itself sees only its earlier values.
            let visible = if touches(&one.owner) {
                index
            } else {
                all.len()
            };
            let next = (0..visible).filter(|other| touches(&all[*other].owner));
            (bytes.sum(), next.collect())
        });
        let expansions: Vec<_> = expansions.collect();
        let mut bytes = 0;
        for (index, one) in all.iter().enumerate() {
            let followed = follow(&expansions, &mut vec![index], &mut bytes);
            followed.map_err(|why| Finding::new(&one.origin, why))?;
        }
        Ok(())
    }
}

/// Adds to `bytes` what the last substitution of `chain` copies. `expansions` has, for each one,
/// the size of its target and the substitutions in it.
fn follow(
    expansions: &[(usize, Vec<usize>)],
    chain: &mut Vec<usize>,
    bytes: &mut usize,
) -> Result<(), String> {
    let (size, next) = &expansions[chain[chain.len() - 1]];
    *bytes += size;
    too_many(*bytes, EXPANDED_BYTES_MAX, "bytes copied by substitutions")?;
    too_many(chain.len(), CHAIN_MAX, "substitutions in a chain")?;
    for index in next {
        // The resolver reports cycles.
        if !chain.contains(index) {
            chain.push(*index);
            follow(expansions, chain, bytes)?;
            chain.pop();
        }
    }
    Ok(())
}
