//! Compiles the clauses of a statement, and resolves names to slots and columns.

use std::collections::{BTreeMap, BTreeSet};

use super::{Each, Expr, Field, Plan, Root, Target, Uses, Variable};
use crate::input::Column;
use crate::limits::{FIELDS_MAX, WARNINGS_MAX};
use crate::suggest::{hint, nearest};
use crate::syntax::{self, Literal, Name, Path, Statement};
use crate::{Diagnostic, EventSet};

pub(super) type Compiled<T> = Result<T, Diagnostic>;

pub(super) const PAYLOAD: &str = "payload";

/// The name of the element of `FOREACH` if its last field has no plain alias.
const ITEM: &str = "item";

/// The plan of `statement` over the columns of `events`, and the warnings about it.
pub(crate) fn compile(
    source: &str,
    statement: &Statement,
    events: EventSet,
) -> Compiled<(Plan, Vec<Diagnostic>)> {
    let mut compiler = Compiler {
        source,
        columns: events.columns().collect(),
        ..Compiler::default()
    };
    let mut fields = compiler.fields(&statement.fields, statement.each.is_some())?;
    let condition = compiler.optional(statement.condition.as_ref())?;
    let each = match &statement.each {
        Some(each) => Some(compiler.each(&statement.fields, each, &mut fields)?),
        None => None,
    };
    let output = compiler.scope.into_iter();
    let plan = Plan {
        slots: compiler.slots,
        paths: compiler.paths.len(),
        fields,
        condition,
        each,
        output: output.map(|(name, bound)| (name, bound.slot)).collect(),
        uses: compiler.uses,
    };
    Ok((plan, compiler.warnings))
}

#[derive(Clone, Copy)]
struct Binding {
    slot: usize,
    /// Whether later expressions see the slot. They do not if it holds only a copy of what the
    /// name means anyway, or of a part of that, as after `SELECT payload.a`.
    is_visible: bool,
}

#[derive(Default)]
pub(super) struct Compiler<'a> {
    pub(super) source: &'a str,
    /// How many constant regular expressions there are so far.
    pub(super) patterns: usize,
    pub(super) uses: Uses,
    /// The index of each cached path, by its column and keys.
    pub(super) paths: BTreeMap<Vec<String>, usize>,
    columns: Vec<Column>,
    /// The names that the current list of fields has defined.
    scope: BTreeMap<String, Binding>,
    /// In `DO` and `INCASE`, the names that the fields after `FOREACH` have defined.
    outer: BTreeMap<String, Binding>,
    /// In `DO` and `INCASE`, the name and slot of the element.
    item: Option<(String, usize)>,
    slots: usize,
    field_count: usize,
    warnings: Vec<Diagnostic>,
}

impl Compiler<'_> {
    /// Compiles `DO` and `INCASE`. `source` and `compiled` are the fields after `FOREACH`.
    fn each(
        &mut self,
        source: &[syntax::Field],
        each: &syntax::Each,
        compiled: &mut Vec<Field>,
    ) -> Compiled<Each> {
        let Some(syntax::Field::One { value, alias }) = source.last() else {
            unreachable!("the parser requires an expression at the end of FOREACH");
        };
        let fields = match each.fields.as_slice() {
            [] => &[syntax::Field::All],
            fields => fields,
        };
        // Once FOREACH has iterated over a path in the payload, `*` shows the payload decoded.
        let is_in_payload = matches!(value, syntax::Expr::Path(path) if path.root.text == PAYLOAD);
        let is_below = matches!(value, syntax::Expr::Path(path) if !path.steps.is_empty());
        if let Some(Field {
            value: Expr::Variable(array),
            ..
        }) = compiled.last_mut()
        {
            // The payload itself is read as JSON, like a path in it.
            array.is_strict |= is_in_payload;
        }
        let shows_all = fields.contains(&syntax::Field::All);
        if is_in_payload && is_below && shows_all && !self.scope.contains_key(PAYLOAD) {
            let value = Expr::Variable(Variable {
                roots: vec![Root::Column(Column::Payload)],
                is_strict: true,
                ..Variable::default()
            });
            let target = Target::Slot(self.bind(PAYLOAD, false));
            compiled.insert(0, Field { value, target });
        }
        let alias = alias.as_ref().filter(|alias| alias.steps.is_empty());
        let name = alias.map_or(ITEM, |alias| &alias.root.text);
        let item = self.slots;
        self.slots += 1;
        self.item = Some((name.to_owned(), item));
        self.outer = core::mem::take(&mut self.scope);
        Ok(Each {
            item,
            condition: self.optional(each.condition.as_ref())?,
            fields: self.fields(fields, false)?,
        })
    }

    /// The fields after `FOREACH` are not an output, so there only aliases are stored.
    fn fields(&mut self, source: &[syntax::Field], only_aliases: bool) -> Compiled<Vec<Field>> {
        let mut fields = Vec::new();
        for field in source {
            match field {
                syntax::Field::All if only_aliases => {}
                syntax::Field::All => self.all(&mut fields),
                syntax::Field::One { value, alias } => fields.push(Field {
                    value: self.expression(value)?,
                    target: match (alias, value) {
                        (Some(alias), _) => self.target(alias, true)?,
                        _ if only_aliases => Target::Nowhere,
                        (_, syntax::Expr::Path(path)) => self.target(path, false)?,
                        (_, syntax::Expr::Literal(Literal::String(text))) => {
                            Target::Slot(self.bind(text, false))
                        }
                        _ => Target::Slot(self.bind(&value.to_string(), false)),
                    },
                }),
            }
            if self.field_count + fields.len() > FIELDS_MAX {
                let message = format!("the statement has more than {FIELDS_MAX} fields");
                return Err(Diagnostic::new(self.source, 0, message));
            }
        }
        self.field_count += fields.len();
        Ok(fields)
    }

    /// Expands `*`.
    fn all(&mut self, fields: &mut Vec<Field>) {
        let names: BTreeSet<_> = self.inherited_names().map(str::to_owned).collect();
        for name in names {
            let value = Expr::Variable(Variable {
                roots: self.inherited(&name, true),
                ..Variable::default()
            });
            let target = Target::SlotIfDefined(self.bind(&name, false));
            fields.push(Field { value, target });
        }
    }

    fn target(&mut self, path: &Path, is_alias: bool) -> Compiled<Target> {
        let steps = self.steps(&path.steps)?;
        let slot = self.bind(&path.root.text, is_alias);
        if steps.is_empty() {
            return Ok(Target::Slot(slot));
        }
        Ok(Target::Below {
            slot,
            is_payload: path.root.text == PAYLOAD,
            steps,
        })
    }

    /// The slot of `name` in the current scope.
    fn bind(&mut self, name: &str, is_visible: bool) -> usize {
        let slot = self.slots;
        let entry = self.scope.entry(name.to_owned());
        let binding = entry.or_insert(Binding { slot, is_visible });
        binding.is_visible |= is_visible;
        self.slots += usize::from(binding.slot == slot);
        binding.slot
    }

    /// What `name` can mean, innermost first.
    pub(super) fn resolve(&mut self, name: &Name) -> Vec<Root> {
        let own = self.scope.get(&name.text).filter(|own| own.is_visible);
        let mut roots = self.inherited(&name.text, false);
        roots.splice(..0, own.map(|own| Root::Slot(own.slot)));
        if roots.is_empty() && self.warnings.len() < WARNINGS_MAX {
            let aliases = self.scope.iter().filter(|(_, own)| own.is_visible);
            let known = aliases.map(|(name, _)| name.as_str());
            let hint = hint(nearest(&name.text, known.chain(self.inherited_names())));
            let mut message = format!("`{name}` is not a column or an alias{hint}");
            if self.source[name.offset..].starts_with('"') {
                message.push_str(" (double quotes enclose a name; a string needs single quotes)");
            }
            let warning = Diagnostic::new(self.source, name.offset, message);
            if !self.warnings.contains(&warning) {
                self.warnings.push(warning);
            }
        }
        roots
    }

    /// What `name` means outside of the current scope.
    fn inherited(&self, name: &str, with_hidden: bool) -> Vec<Root> {
        if let Some((_, slot)) = self.item.as_ref().filter(|(item, _)| item == name) {
            return vec![Root::Slot(*slot)];
        }
        let outer = self.outer.get(name);
        let outer = outer.filter(|outer| outer.is_visible || with_hidden);
        let column = self.columns.iter().find(|column| column.name() == name);
        let slot = outer.map(|outer| Root::Slot(outer.slot)).into_iter();
        slot.chain(column.copied().map(Root::Column)).collect()
    }

    fn inherited_names(&self) -> impl Iterator<Item = &str> {
        let item = self.item.iter().map(|(name, _)| name);
        let fields = self.outer.keys().chain(item).map(String::as_str);
        fields.chain(self.columns.iter().map(|column| -> &str { column.name() }))
    }
}
