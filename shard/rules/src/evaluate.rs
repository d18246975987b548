//! Runs a plan.

use core::cell::OnceCell;

use crate::buffer::Buffer;
use crate::context::Context;
use crate::error::Result;
use crate::operators::{identical, negate};
use crate::path::{Cursor, Place, put, slice};
use crate::plan::{Expr, Field, Plan, Root, Step, Target, Variable};
use crate::syntax::Literal;
use crate::value::Entry;
use crate::{Budget, EvalError, Selection, Value, input};

/// The outputs of `plan`, each of which is a map.
///
/// As in EMQX, the fields are computed before `WHERE`, so an error in one of them fails the rule
/// even if the condition does not hold.
pub(crate) fn evaluate<'a>(cx: &'a Context<'a>, plan: &'a Plan) -> Result<&'a [Value<'a>]> {
    let slots = cx.allocate(plan.slots)?;
    // The size of the statement bounds the cache.
    let paths = cx.arena.alloc_slice_fill_default(plan.paths);
    let mut machine = Machine { cx, slots, paths };
    let last = machine.select(&plan.fields)?;
    if !machine.passes(plan.condition.as_ref())? {
        return Ok(&[]);
    }
    let Some(each) = &plan.each else {
        return Ok(cx.copy(&[machine.output(plan)?])?);
    };
    let Value::Array(items) = last else {
        return Ok(&[]);
    };
    let mut outputs = Buffer::new(cx);
    for &item in items {
        cx.step(1)?;
        machine.slots[each.item] = item;
        if machine.passes(each.condition.as_ref())? {
            machine.slots[each.item + 1..].fill(Value::Undefined);
            machine.select(&each.fields)?;
            outputs.push(machine.output(plan)?)?;
        }
    }
    Ok(outputs.finish())
}

/// Runs a plan that has a [`crate::Selector`] up to its comparison.
pub(crate) fn select<'a>(cx: &'a Context<'a>, plan: &'a Plan) -> Result<Selection<'a>> {
    let test = match &plan.condition {
        Some(Expr::And(operands)) => operands.first(),
        other => other.as_ref(),
    };
    let Some(Expr::Compare(_, sides)) = test else {
        return Ok(Selection::All);
    };
    let slots = cx.allocate(plan.slots)?;
    let paths = cx.arena.alloc_slice_fill_default(plan.paths);
    let mut machine = Machine { cx, slots, paths };
    machine.select(&plan.fields)?;
    let tested = machine.value(&sides[0])?;
    // The budget must also suffice for `AND`, the comparison and its constant.
    cx.step(3)?;
    if let Value::String(text) = tested {
        cx.read(text.len())?;
        Ok(Selection::Only(text))
    } else if tested.is_defined() {
        // A comparison with another type converts it, and may fail.
        Ok(Selection::All)
    } else {
        Ok(Selection::Nothing)
    }
}

/// The interpreter state for one evaluation of a plan.
struct Machine<'a> {
    cx: &'a Context<'a>,
    slots: &'a mut [Value<'a>],
    /// The value of each cached path that has been read, and what reading it was charged.
    paths: &'a [OnceCell<(Value<'a>, Budget)>],
}

impl<'a> Machine<'a> {
    /// Computes and stores `fields`, and returns the value of the last.
    fn select(&mut self, fields: &'a [Field]) -> Result<Value<'a>> {
        let mut value = Value::Undefined;
        for field in fields {
            value = self.value(&field.value)?;
            match &field.target {
                Target::Slot(slot) => self.slots[*slot] = value,
                Target::SlotIfDefined(slot) if value.is_defined() => self.slots[*slot] = value,
                Target::SlotIfDefined(_) | Target::Nowhere => {}
                Target::Below {
                    slot,
                    is_payload,
                    steps,
                } => {
                    let mut base = self.slots[*slot];
                    if *is_payload {
                        base = Cursor::strict(self.cx, base)?.value(self.cx)?;
                    }
                    self.slots[*slot] = put(self.cx, base, self.places(steps)?, value)?;
                }
            }
        }
        Ok(value)
    }

    /// Evaluates the indexes in a path that is being assigned to.
    fn places(&self, steps: &'a [Step]) -> Result<&'a [Place<'a>]> {
        let places = self.cx.allocate(steps.len())?;
        for (place, step) in places.iter_mut().zip(steps) {
            *place = match step {
                Step::Key(key) => Place::Key(key.as_bytes()),
                Step::Index(index) => Place::Index(self.index(index)?),
                Step::End => Place::Append,
            };
        }
        Ok(places)
    }

    fn output(&self, plan: &'a Plan) -> Result<Value<'a>> {
        let entries = self.cx.allocate::<Entry<'a>>(plan.output.len())?;
        let mut count = 0;
        for (key, slot) in &plan.output {
            entries[count] = (key.as_bytes(), self.slots[*slot]);
            count += usize::from(self.slots[*slot].is_defined());
        }
        Ok(Value::Map(&entries[..count]))
    }

    fn passes(&self, condition: Option<&'a Expr>) -> Result<bool> {
        condition.map_or(Ok(true), |condition| Ok(self.value(condition)?.is_true()))
    }

    fn value(&self, expr: &'a Expr) -> Result<Value<'a>> {
        let cx = self.cx;
        cx.step(1)?;
        match expr {
            Expr::Literal(Literal::Bool(value)) => Ok(Value::Bool(*value)),
            Expr::Literal(Literal::Integer(number)) => Ok(Value::Integer(*number)),
            Expr::Literal(Literal::Float(number)) => Ok(Value::Float(*number)),
            Expr::Literal(Literal::String(text)) => Ok(Value::text(text)),
            Expr::Variable(variable) if let Some(root) = variable.as_root() => self.root(root),
            Expr::Variable(variable) => self.variable(variable),
            Expr::Cached(index, variable) => self.cached(*index, variable),
            Expr::Array(items) => self.values(items).map(Value::Array),
            Expr::Range(first, last) => cx.array((*first..=*last).map(Value::from)),
            Expr::Call {
                function,
                arguments,
                pattern,
            } => function.call(cx, self.values(arguments)?, pattern.as_deref()),
            Expr::Negate(inner) => negate(self.value(inner)?),
            Expr::Arithmetic(first, rest) => {
                let mut rest = rest.iter();
                rest.try_fold(self.value(first)?, |left, (operator, right)| {
                    operator.apply(cx, left, self.value(right)?)
                })
            }
            Expr::Compare(operator, sides) => {
                let (left, right) = (self.value(&sides[0])?, self.value(&sides[1])?);
                operator.apply(cx, left, right).map(Value::Bool)
            }
            Expr::In(value, choices) => {
                let value = self.value(value)?;
                let found = self.find(choices, |choice| identical(cx, &value, &choice))?;
                Ok(Value::Bool(found))
            }
            Expr::Not(inner) => Ok(matches!(self.value(inner)?, Value::Bool(false)).into()),
            Expr::And(operands) => Ok((!self.find(operands, |one| Ok(!one.is_true()))?).into()),
            Expr::Or(operands) => Ok(self.find(operands, |one| Ok(one.is_true()))?.into()),
            Expr::Case {
                subject,
                branches,
                otherwise,
            } => self.case(subject.as_deref(), branches, otherwise.as_deref()),
        }
    }

    fn values(&self, exprs: &'a [Expr]) -> Result<&'a [Value<'a>]> {
        let values = self.cx.allocate(exprs.len())?;
        for (value, expr) in values.iter_mut().zip(exprs) {
            *value = self.value(expr)?;
        }
        Ok(values)
    }

    /// Evaluates `exprs` until one passes `test`, and says whether one did.
    fn find(&self, exprs: &'a [Expr], test: impl Fn(Value<'a>) -> Result<bool>) -> Result<bool> {
        for expr in exprs {
            if test(self.value(expr)?)? {
                return Ok(true);
            }
        }
        Ok(false)
    }

    fn case(
        &self,
        subject: Option<&'a Expr>,
        branches: &'a [(Expr, Expr)],
        otherwise: Option<&'a Expr>,
    ) -> Result<Value<'a>> {
        let subject = subject.map_or(Ok(Value::Bool(true)), |subject| self.value(subject))?;
        for (test, result) in branches {
            if identical(self.cx, &subject, &self.value(test)?)? {
                return self.value(result);
            }
        }
        otherwise.map_or(Ok(Value::Undefined), |otherwise| self.value(otherwise))
    }

    /// Reads a path through the cache. A hit is charged like a miss, so the cache has no effect on
    /// which rules exceed their budget.
    fn cached(&self, index: usize, variable: &'a Variable) -> Result<Value<'a>> {
        let cx = self.cx;
        let (steps, bytes) = (cx.steps_left.get(), cx.bytes_left.get());
        if let Some((value, cost)) = self.paths[index].get()
            && cost.steps <= steps
            && cost.bytes <= bytes
        {
            cx.steps_left.set(steps - cost.steps);
            cx.bytes_left.set(bytes - cost.bytes);
            return Ok(*value);
        }
        let value = self.variable(variable)?;
        let cost = Budget {
            steps: steps - cx.steps_left.get(),
            bytes: bytes - cx.bytes_left.get(),
        };
        _ = self.paths[index].set((value, cost));
        Ok(value)
    }

    fn variable(&self, variable: &'a Variable) -> Result<Value<'a>> {
        let cx = self.cx;
        let mut is_strict = variable.is_strict;
        let mut found = Value::Undefined;
        for root in &variable.roots {
            let root = self.root(*root)?;
            let mut cursor = if is_strict {
                Cursor::strict(cx, root)?
            } else {
                Cursor::Value(root)
            };
            // Once an alias has replaced the payload, the original may be in any format.
            is_strict &= !root.is_defined();
            for step in &variable.steps {
                match step {
                    Step::Key(key) => cursor.key(cx, key.as_bytes())?,
                    Step::Index(index) => cursor.index(cx, self.index(index)?)?,
                    Step::End => cursor = Cursor::Value(Value::Undefined),
                }
            }
            if variable.range.is_some() {
                cursor.open(cx)?;
            }
            found = cursor.value(cx)?;
            if found.is_defined() {
                break;
            }
        }
        variable
            .range
            .map_or(Ok(found), |range| slice(found, range))
    }

    /// The value at which a path starts: a computed field, the `FOREACH` item or an input column.
    fn root(&self, root: Root) -> Result<Value<'a>> {
        match root {
            Root::Slot(slot) => Ok(self.slots[slot]),
            Root::Column(column) => input::read(self.cx, column),
        }
    }

    fn index(&self, expr: &'a Expr) -> Result<i128> {
        match self.value(expr)? {
            Value::Integer(index) => Ok(index),
            _ => Err(EvalError::invalid("index", "an index must be an integer")),
        }
    }
}
