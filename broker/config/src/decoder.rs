//! State for decoding the tree into typed sections.

use core::cell::LazyCell;
use std::collections::BTreeMap;

use crate::check::segment;
use crate::files::{is_misplaced_content, takes_pem};
use crate::node::{Content, Node};
use crate::secrets::{is_quotable, masked_content};
use crate::suggest::{TYPO_EDITS, nearest, same_name_elsewhere};
use crate::value::{Value, literal};
use crate::warnings::missing_unit;
use crate::{Effective, Finding, Key, Origin, REDACTED, removed};

/// The current key path, and the effective values and errors collected so far.
pub(crate) struct Decoder {
    path: Vec<String>,
    known: LazyCell<Vec<Key>>,
    pub(crate) findings: Vec<Finding>,
    pub(crate) values: Vec<Effective>,
    pub(crate) warnings: Vec<Finding>,
}

impl Decoder {
    /// Starts at the root; `known` lists all declared keys, which only the error about an unknown one needs.
    pub(crate) fn new(known: fn() -> Vec<Key>) -> Self {
        Self {
            path: Vec::new(),
            known: LazyCell::new(known),
            findings: Vec::new(),
            values: Vec::new(),
            warnings: Vec::new(),
        }
    }

    /// Runs `read` with `name` appended to the current path.
    pub(crate) fn at<R>(&mut self, name: &str, read: impl FnOnce(&mut Self) -> R) -> R {
        self.path.push(segment(name));
        let result = read(self);
        self.path.pop();
        result
    }

    /// Runs `read` with a list index appended to the current path.
    pub(crate) fn at_item<R>(&mut self, index: usize, read: impl FnOnce(&mut Self) -> R) -> R {
        self.path.push(format!("[{index}]"));
        let result = read(self);
        self.path.pop();
        result
    }

    /// The current path in dotted form.
    pub(crate) fn path(&self) -> String {
        let mut path = String::new();
        for segment in &self.path {
            if !path.is_empty() && !segment.starts_with('[') {
                path.push('.');
            }
            path.push_str(segment);
        }
        path
    }

    /// Records the effective value at the current path.
    pub(crate) fn accept(&mut self, value: &impl Value, origin: &Origin) {
        let (path, text) = (self.path(), value.to_string());
        let name = self.name();
        let problem = if text == REDACTED && takes_pem(name) {
            Some("`******` stands for hidden PEM text; give the text itself")
        } else {
            is_misplaced_content(&path, &text)
                .then_some("expected a path, not the content of a file")
        };
        let text = masked_content(name, &text).unwrap_or(text);
        let finding = |problem| Finding::new(origin, format!("`{path}`: {problem}"));
        self.findings.extend(problem.map(finding));
        self.accept_text(literal(&text), origin);
    }

    /// Warns if the duration at the current path has no unit.
    pub(crate) fn check_unit(&mut self, node: &Node) {
        let Content::Scalar(scalar) = &node.content else {
            return;
        };
        let warning = |path: &str| missing_unit(path, &scalar.raw, &node.origin);
        // A zone inherits global values, whose warnings need not be repeated.
        let global = self.path.get(2..).filter(|_| self.path[0] == "zones");
        let global = global.and_then(|path| warning(&path.join(".")));
        if global.is_none_or(|it| !self.warnings.contains(&it)) {
            let own = warning(&self.path());
            self.warnings.extend(own);
        }
    }

    /// The last segment of the current path.
    pub(crate) fn name(&self) -> &str {
        self.path.last().map_or("", String::as_str)
    }

    /// Records an effective value that is already formatted as HOCON.
    pub(crate) fn accept_text(&mut self, text: String, origin: &Origin) {
        self.values.push(Effective {
            path: self.path(),
            text,
            origin: origin.clone(),
        });
    }

    /// Records a type or range error at the current path.
    pub(crate) fn refuse(&mut self, node: &Node, expected: &str) {
        let found = match &node.content {
            // It may be the URL of a webhook, at the wrong key.
            Content::Scalar(scalar)
                if self.path().starts_with("alarms") && scalar.raw.contains('/') =>
            {
                "text".to_owned()
            }
            Content::Scalar(scalar) if !is_quotable(self.name(), &scalar.raw) => "text".to_owned(),
            Content::List(_) | Content::Object(_) | Content::Scalar(_) => node.describe(),
        };
        let message = format!("`{}` must be {expected}, not {found}", self.path());
        self.findings.push(Finding::new(&node.origin, message));
    }

    /// The fields of an object. Records an error and returns none if `node` is not an object.
    pub(crate) fn fields(&mut self, node: Option<Node>) -> BTreeMap<String, Node> {
        let Some(node) = node else {
            return BTreeMap::new();
        };
        if !matches!(node.content, Content::Object(_)) {
            self.refuse(&node, "an object");
        }
        match node.content {
            Content::Object(fields) => fields,
            Content::List(_) | Content::Scalar(_) => BTreeMap::new(),
        }
    }

    /// Records an error, with a suggestion, for each undeclared field.
    pub(crate) fn refuse_unknown(
        &mut self,
        unknown: BTreeMap<String, Node>,
        names: &[&'static str],
    ) {
        for (name, node) in unknown {
            let suggestion = self.suggest(&name, names);
            let path = self.at(&name, |decoder| decoder.path());
            let message = match (removed::reason(&path), suggestion) {
                (Some(why), _) => {
                    format!("`{path}` has been removed, because {why}; do not set it")
                }
                (None, Some(other)) => format!("unknown key `{path}`, did you mean `{other}`?"),
                (None, None) => format!("unknown key `{path}`"),
            };
            self.findings.push(Finding::new(&node.origin, message));
        }
    }

    /// Suggests a key for the unknown `name`: a similar sibling, or the same name in another
    /// section.
    fn suggest(&mut self, name: &str, names: &[&'static str]) -> Option<String> {
        let sibling = nearest(name, names.iter().copied());
        let is_typo = sibling.is_some_and(|(edits, _)| edits <= TYPO_EDITS);
        if let Some(key) = same_name_elsewhere(name, &self.path, &self.known).filter(|_| !is_typo) {
            return Some(key.to_owned());
        }
        sibling.map(|(_, sibling)| self.at(sibling, |decoder| decoder.path()))
    }
}
