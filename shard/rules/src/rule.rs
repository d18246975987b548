//! A compiled rule.

use crate::plan::{Plan, compile};
use crate::{Diagnostic, Inputs, Statement};

/// A statement with its columns and functions resolved. It is immutable, and shards can share it.
#[derive(Debug)]
pub struct Rule {
    id: Box<str>,
    inputs: Inputs,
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

    /// The names that are neither a column nor an alias. They are legal, and always undefined.
    #[must_use]
    pub fn warnings(&self) -> &[Diagnostic] {
        &self.warnings
    }
}
