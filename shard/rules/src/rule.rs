//! A compiled rule.

use crate::plan::{Plan, compile};
use crate::{Diagnostic, Formats, Inputs, Selector, Statement};

/// A statement with its columns and functions resolved. It is immutable, and shards can share it.
#[derive(Debug)]
pub struct Rule {
    id: Box<str>,
    inputs: Inputs,
    is_foreach: bool,
    selector: Option<Selector>,
    warnings: Vec<Diagnostic>,
    pub(crate) plan: Plan,
}

impl Rule {
    /// Compiles `source`. The statement can read `id` as `metadata.rule_id`.
    ///
    /// # Errors
    ///
    /// The first of: bad syntax, a bad item in `FROM`, an unknown function, a wrong number of
    /// arguments, a bad constant regular expression, an exceeded [limit](crate::limits).
    pub fn compile(id: &str, source: &str) -> Result<Self, Diagnostic> {
        let statement = Statement::parse(source)?;
        let mut inputs = Inputs::default();
        for item in &statement.from {
            let at_item = |message| Diagnostic::new(source, item.offset, message);
            inputs.add(&item.text).map_err(at_item)?;
        }
        let (plan, warnings) = compile(source, &statement, inputs.events())?;
        Ok(Self {
            id: id.into(),
            inputs,
            is_foreach: statement.each.is_some(),
            selector: Selector::of(&statement),
            warnings,
            plan,
        })
    }

    /// Its identifier.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// What it selects from.
    #[must_use]
    pub const fn inputs(&self) -> &Inputs {
        &self.inputs
    }

    /// Whether its outputs can have the top-level field `name`.
    #[must_use]
    pub fn selects(&self, name: &str) -> bool {
        self.plan.output.iter().any(|(key, _)| key == name)
    }

    /// Whether it is a `FOREACH` statement.
    #[must_use]
    pub const fn is_foreach(&self) -> bool {
        self.is_foreach
    }

    /// The comparison with a string by which it can be told from similar rules, if it has one.
    #[must_use]
    pub const fn selector(&self) -> Option<&Selector> {
        self.selector.as_ref()
    }

    /// Whether it calls `jq`, which blocks, so that it must not run on a shard.
    #[must_use]
    pub const fn needs_worker(&self) -> bool {
        self.plan.uses.jq
    }

    /// Whether it decodes Sparkplug B. Aliases are resolved only if the birth certificate was
    /// decoded with the same [`Scratch`](crate::Scratch), by this or another rule.
    #[must_use]
    pub const fn uses_sparkplug(&self) -> bool {
        self.plan.uses.sparkplug
    }

    /// The distinct constant schema names that it refers to.
    #[must_use]
    pub fn schemas(&self) -> &[String] {
        &self.plan.uses.schemas
    }

    /// Compiles its constant jq programs. It blocks for a few milliseconds for each.
    ///
    /// # Errors
    ///
    /// Why the first program that does not compile is refused.
    pub fn check_jq(&self, formats: &dyn Formats) -> Result<(), Diagnostic> {
        let mut programs = self.plan.uses.programs.iter();
        programs.try_for_each(|(program, position)| {
            formats.check_jq(program).map_err(|problem| Diagnostic {
                message: format!("jq: {problem}"),
                ..*position
            })
        })
    }

    /// The names that are neither a column nor an alias. They are legal, and always undefined.
    #[must_use]
    pub fn warnings(&self) -> &[Diagnostic] {
        &self.warnings
    }
}
