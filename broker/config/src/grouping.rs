//! Groups the fields of a syntax tree by their sections, so that resolving it takes linear time.
//!
//! The resolver copies a section each time that a field names it again. So `a.b = 1, a.c = 2` is rewritten to
//! `a { b = 1, c = 2 }`. A field that overrides a value stays apart, because its result depends on what precedes it.

use core::mem;
use std::collections::BTreeMap;

use hocon::parser::{AstField, AstNode};

/// The keys that the fields so far have defined. `None` stands for any value but a literal object.
#[derive(Default)]
struct DefinedKeys(BTreeMap<String, Option<Self>>);

/// Groups the fields of `node` and of the objects in it.
pub(crate) fn group_fields(node: &mut AstNode) {
    let AstNode::Object { fields, .. } = node else {
        return;
    };
    // For each section, the index of the field that further ones can join.
    let (mut defined, mut groups) = (DefinedKeys::default(), BTreeMap::new());
    for mut field in mem::take(fields) {
        let is_new = defined.add(&field.key, &field);
        field = nested(field);
        match (field.key.first(), &mut field.value) {
            (Some(name), AstNode::Object { fields: more, .. }) if is_new && !field.append => {
                let index = *groups.entry(name.clone()).or_insert(fields.len());
                if let Some(group) = fields.get_mut(index)
                    && let AstNode::Object { fields: group, .. } = &mut group.value
                {
                    group.append(more);
                    continue;
                }
            }
            (Some(name), _) => _ = groups.remove(name),
            // An include may define any key.
            (None, _) => groups.clear(),
        }
        fields.push(field);
    }
    for field in fields {
        group_fields(&mut field.value);
    }
}

/// Whether no field overrides a value of an earlier one. Only then does it not matter whether they are merged into an object one
/// by one or together.
pub(crate) fn are_disjoint(fields: &[AstField]) -> bool {
    let mut defined = DefinedKeys::default();
    fields.iter().all(|field| defined.add(&field.key, field))
}

impl DefinedKeys {
    /// Adds what `field` defines at `key`, the rest of its path. Returns whether it overrides nothing.
    fn add(&mut self, key: &[String], field: &AstField) -> bool {
        let Some((name, rest)) = key.split_first() else {
            return false;
        };
        let inner: &[AstField] = match &field.value {
            _ if !rest.is_empty() => &[],
            AstNode::Object { fields, .. } if !field.append => fields,
            AstNode::Array { .. }
            | AstNode::Concat { .. }
            | AstNode::Include { .. }
            | AstNode::Object { .. }
            | AstNode::Scalar { .. }
            | AstNode::Substitution { .. } => return self.0.insert(name.clone(), None).is_none(),
        };
        let slot = self.0.entry(name.clone());
        let slot = slot.or_insert_with(|| Some(Self::default()));
        let mut is_new = slot.is_some();
        let below = slot.get_or_insert_default();
        if !rest.is_empty() {
            is_new &= below.add(rest, field);
        }
        for field in inner {
            is_new &= below.add(&field.key, field);
        }
        is_new
    }
}

/// Turns `a.b.c = 1` into `a { b.c = 1 }`.
fn nested(mut field: AstField) -> AstField {
    if field.key.len() < 2 {
        return field;
    }
    let (key, pos) = (vec![field.key.remove(0)], field.pos.clone());
    AstField {
        key,
        pos: pos.clone(),
        value: AstNode::Object {
            fields: vec![field],
            pos,
        },
        append: false,
    }
}

#[cfg(test)]
mod tests {
    use std::path::Path;

    use hocon::resolver::{InternalResolveOptions, resolve};

    use super::*;
    use crate::Origin;
    use crate::limits::LimitCheck;

    fn parse(text: &str, folder: &Path) -> AstNode {
        LimitCheck::parse(text, (&Origin::Default, folder), &BTreeMap::new()).unwrap()
    }

    /// The fields that name a key again, for each of which the resolver copies its value.
    fn repeats(node: &AstNode) -> usize {
        let AstNode::Object { fields, .. } = node else {
            return 0;
        };
        let names: BTreeMap<_, _> = fields.iter().map(|it| (it.key.first(), it)).collect();
        let inner: usize = fields.iter().map(|it| repeats(&it.value)).sum();
        fields.len() - names.len() + inner
    }

    #[test]
    fn no_section_is_copied_for_rules_with_dotted_keys() {
        let rule = |id| {
            format!(
                "rule_engine.rules.r{id} {{ sql = ${{sql}} }}\n\
                 actions.http.a{id}.connector = c\n\
                 rule_engine {{ rules.r{id}.enable = false }}\n"
            )
        };
        let text: String = (0..500).map(rule).collect();
        let mut tree = parse(&format!("rule_engine.rules {{}}\n{text}"), Path::new(""));
        assert_eq!(repeats(&tree), 1499);
        group_fields(&mut tree);
        assert_eq!(repeats(&tree), 0);
    }

    #[test]
    fn the_fields_of_an_included_file_are_grouped_too() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("more.conf"), "a.c = 1\na.d = 1").unwrap();
        let mut tree = parse("a.b = 1\ninclude \"more.conf\"\na.e = 1", folder.path());
        assert_eq!(repeats(&tree), 3);
        group_fields(&mut tree);
        assert_eq!(repeats(&tree), 0);
    }

    #[test]
    fn an_included_file_that_overrides_its_own_values_is_merged_as_a_whole() {
        let folder = tempfile::tempdir().unwrap();
        std::fs::write(folder.path().join("more.conf"), "a = null\na.c = 1").unwrap();
        let options = InternalResolveOptions::new([].into());
        let [found, expected] = ["a.b = 1\ninclude \"more.conf\"", "a { b = 1, c = 1 }"]
            .map(|text| resolve(parse(text, folder.path()), &options).unwrap());
        assert_eq!(found, expected);
    }

    #[test]
    fn grouping_changes_no_value() {
        let lines = [
            "a.b.x = 1",
            "a.b.y = 2",
            "a.b = null",
            "a.b = ${c}",
            "a { b { x = 3 }, z = 4 }",
            "a.list += 5",
            "a.list = [6]",
            "a.v = ${c.w}",
        ];
        let options = InternalResolveOptions::new([].into());
        for choice in 0..lines.len().pow(4) {
            let chosen = [0, 1, 2, 3].map(|it| lines[choice / lines.len().pow(it) % lines.len()]);
            let text = format!("c.w = 7\n{}", chosen.join("\n"));
            let tree = parse(&text, Path::new(""));
            let mut grouped = tree.clone();
            group_fields(&mut grouped);
            let [expected, found] = [tree, grouped].map(|it| resolve(it, &options).ok());
            assert_eq!(found, expected, "{text}");
        }
    }
}
