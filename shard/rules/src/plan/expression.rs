//! Compiles expressions, and resolves their functions.

use super::compiler::{Compiled, Compiler, PAYLOAD};
use super::{Expr, Root, Step, Variable};
use crate::Diagnostic;
use crate::functions::{self, Pattern};
use crate::limits::PATTERNS_MAX;
use crate::syntax::{self, Expr as Source, Literal, Name, Path};

impl Compiler<'_> {
    pub(super) fn expression(&mut self, source: &Source) -> Compiled<Expr> {
        Ok(match source {
            Source::Literal(literal) => Expr::Literal(literal.clone()),
            Source::Path(path) => self.path(path)?,
            Source::Array(items) => Expr::Array(self.expressions(items)?),
            Source::Range(first, last) => Expr::Range(*first, *last),
            Source::Call(name, arguments) => self.call(name, arguments)?,
            Source::Negate(inner) => Expr::Negate(self.boxed(inner)?),
            Source::Arithmetic(first, rest) => {
                let first = self.boxed(first)?;
                let rest = rest
                    .iter()
                    .map(|(sign, next)| Ok((*sign, self.expression(next)?)));
                Expr::Arithmetic(first, rest.collect::<Compiled<_>>()?)
            }
            Source::Compare(operator, sides) => {
                let sides = [self.expression(&sides[0])?, self.expression(&sides[1])?];
                Expr::Compare(*operator, Box::new(sides))
            }
            Source::In {
                value,
                choices,
                negated,
            } => match Expr::In(self.boxed(value)?, self.expressions(choices)?) {
                test if *negated => Expr::Not(Box::new(test)),
                test => test,
            },
            Source::Not(inner) => Expr::Not(self.boxed(inner)?),
            Source::And(operands) => Expr::And(self.expressions(operands)?),
            Source::Or(operands) => Expr::Or(self.expressions(operands)?),
            Source::Case {
                subject,
                branches,
                otherwise,
            } => Expr::Case {
                subject: self.optional(subject.as_deref())?.map(Box::new),
                branches: branches
                    .iter()
                    .map(|(test, result)| Ok((self.expression(test)?, self.expression(result)?)))
                    .collect::<Compiled<_>>()?,
                otherwise: self.optional(otherwise.as_deref())?.map(Box::new),
            },
        })
    }

    pub(super) fn optional(&mut self, source: Option<&Source>) -> Compiled<Option<Expr>> {
        source.map(|source| self.expression(source)).transpose()
    }

    pub(super) fn steps(&mut self, source: &[syntax::Step]) -> Compiled<Vec<Step>> {
        let zero = Source::Literal(Literal::Integer(0));
        let step = |step: &syntax::Step| match step {
            syntax::Step::Key(key) => Ok(Step::Key(key.clone())),
            syntax::Step::Index(Source::Negate(inner)) if **inner == zero => Ok(Step::End),
            syntax::Step::Index(index) => self.expression(index).map(Step::Index),
        };
        source.iter().map(step).collect()
    }

    fn path(&mut self, path: &Path) -> Compiled<Expr> {
        let variable = Variable {
            roots: self.resolve(&path.root),
            is_strict: path.root.text == PAYLOAD && !path.steps.is_empty(),
            steps: self.steps(&path.steps)?,
            range: path.range,
        };
        let is_column = matches!(variable.roots[..], [Root::Column(_)]);
        if !is_column || path.steps.is_empty() || path.range.is_some() {
            return Ok(Expr::Variable(variable));
        }
        let mut names = vec![path.root.text.clone()];
        for step in &path.steps {
            match step {
                syntax::Step::Key(key) => names.push(key.clone()),
                syntax::Step::Index(_) => return Ok(Expr::Variable(variable)),
            }
        }
        let next = self.paths.len();
        Ok(Expr::Cached(
            *self.paths.entry(names).or_insert(next),
            variable,
        ))
    }

    fn boxed(&mut self, source: &Source) -> Compiled<Box<Expr>> {
        self.expression(source).map(Box::new)
    }

    fn expressions(&mut self, sources: &[Source]) -> Compiled<Vec<Expr>> {
        sources.iter().map(|one| self.expression(one)).collect()
    }

    fn call(&mut self, name: &Name, arguments: &[Source]) -> Compiled<Expr> {
        let source = self.source;
        let error = |message| Diagnostic::new(source, name.offset, message);
        let function = functions::find(&name.text, arguments.len()).map_err(error)?;
        self.note_use(name, arguments.first());
        let mut pattern = None;
        if let Some(position) = function.pattern_position()
            && let Source::Literal(Literal::String(text)) = &arguments[position]
        {
            self.patterns += 1;
            if self.patterns > PATTERNS_MAX {
                return Err(error(format!(
                    "the statement has more than {PATTERNS_MAX} regular expressions"
                )));
            }
            pattern = Some(Box::new(Pattern::new(text).map_err(error)?));
        }
        Ok(Expr::Call {
            function,
            arguments: self.expressions(arguments)?,
            pattern,
        })
    }

    /// Records a call of jq, Sparkplug B or a schema function. `first` is its first argument.
    fn note_use(&mut self, name: &Name, first: Option<&Source>) {
        let constant = match first {
            Some(Source::Literal(Literal::String(text))) => Some(text),
            _ => None,
        };
        let uses = &mut self.uses;
        match name.text.as_str() {
            "jq" => {
                uses.jq = true;
                let position = Diagnostic::new(self.source, name.offset, "");
                let program = constant.map(|program| (program.clone(), position));
                uses.programs.extend(program);
            }
            "spb_decode" | "sparkplug_decode" => uses.sparkplug = true,
            "schema_decode" | "schema_encode" | "schema_check" => {
                let new = constant.filter(|schema| !uses.schemas.contains(schema));
                uses.schemas.extend(new.cloned());
            }
            _ => {}
        }
    }
}
