//! The mutable state that a shard needs to run rules, and the outputs that borrow from it.

use core::cell::{Cell, RefCell};

use bumpalo::Bump;
use rand::SeedableRng;
use rand::rngs::Xoshiro256PlusPlus;

use crate::buffer::Buffer;
use crate::context::Context;
use crate::evaluate::evaluate;
use crate::json::{Indexes, write_json};
use crate::limits::{BYTES_DEFAULT, RETAINED_BYTES_MAX, STEPS_DEFAULT};
use crate::{Environment, EvalError, Event, Rule, Value};

/// What one run of one rule may use, including the rendering of its outputs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Budget {
    /// Steps. One step is one operator, one element, or 16 bytes read.
    pub steps: usize,
    /// Bytes of all values, including intermediate ones.
    pub bytes: usize,
}

impl Default for Budget {
    fn default() -> Self {
        Self {
            steps: STEPS_DEFAULT,
            bytes: BYTES_DEFAULT,
        }
    }
}

/// The buffers and the random number generator of one shard, reused for all rules and events.
#[derive(Debug)]
pub struct Scratch {
    budget: Budget,
    arena: Bump,
    indexes: Indexes,
    random: RefCell<Xoshiro256PlusPlus>,
}

impl Scratch {
    /// State with the default budget. Each shard needs its own `seed`, or UUIDs repeat.
    #[must_use]
    pub fn new(seed: [u8; 32]) -> Self {
        Self {
            budget: Budget::default(),
            arena: Bump::new(),
            indexes: Indexes::default(),
            random: RefCell::new(Xoshiro256PlusPlus::from_seed(seed)),
        }
    }

    /// Sets the budget of all later runs.
    pub const fn set_budget(&mut self, budget: Budget) {
        self.budget = budget;
    }

    /// Starts on `event`. All rules that run on the result share one index of the payload.
    pub fn begin<'a>(
        &'a mut self,
        event: &'a Event<'a>,
        environment: &'a Environment<'a>,
    ) -> Evaluation<'a> {
        self.indexes.reset();
        Evaluation {
            scratch: self,
            event,
            environment,
        }
    }
}

/// One event, ready for any number of rules.
#[derive(Debug)]
pub struct Evaluation<'a> {
    scratch: &'a mut Scratch,
    event: &'a Event<'a>,
    environment: &'a Environment<'a>,
}

impl Evaluation<'_> {
    /// Runs `rule`, whatever its `FROM` clause says. The outputs are valid until the next run.
    ///
    /// `SELECT` gives one output, or none if `WHERE` does not hold. `FOREACH` gives any number.
    ///
    /// # Errors
    ///
    /// Why the rule failed for this event. It then has no outputs at all.
    pub fn run<'a>(&'a mut self, rule: &'a Rule) -> Result<Outputs<'a>, EvalError> {
        if self.scratch.arena.allocated_bytes() > RETAINED_BYTES_MAX {
            self.scratch.arena = Bump::new();
        }
        self.scratch.arena.reset();
        let scratch = &*self.scratch;
        let context = &*scratch.arena.alloc(Context {
            event: self.event,
            environment: self.environment,
            rule_id: rule.id(),
            indexes: &scratch.indexes,
            random: &scratch.random,
            arena: &scratch.arena,
            steps_left: Cell::new(scratch.budget.steps),
            bytes_left: Cell::new(scratch.budget.bytes),
        });
        let values = evaluate(context, &rule.plan)?.iter();
        Ok(Outputs { context, values })
    }
}

/// The outputs of one run, in order.
#[derive(Clone, Debug)]
pub struct Outputs<'a> {
    context: &'a Context<'a>,
    values: core::slice::Iter<'a, Value<'a>>,
}

impl<'a> Iterator for Outputs<'a> {
    type Item = Output<'a>;

    fn next(&mut self) -> Option<Output<'a>> {
        Some(Output {
            context: self.context,
            value: *self.values.next()?,
        })
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.values.size_hint()
    }
}

impl ExactSizeIterator for Outputs<'_> {}

/// One output of a rule: the input of its actions.
#[derive(Clone, Copy, Debug)]
pub struct Output<'a> {
    pub(crate) context: &'a Context<'a>,
    value: Value<'a>,
}

impl<'a> Output<'a> {
    /// The selected fields as a map, without the undefined ones.
    ///
    /// Its parts can be shared, so walking all of it can take far longer than the budget allows.
    /// [`Output::to_json`] and templates are bounded.
    #[must_use]
    pub const fn value(&self) -> Value<'a> {
        self.value
    }

    /// The output as compact JSON, which is what the console action prints.
    ///
    /// # Errors
    ///
    /// The rest of the rule's budget does not suffice, or the output is nested too deeply.
    pub fn to_json(&self) -> Result<&'a [u8], EvalError> {
        let mut json = Buffer::new(self.context);
        write_json(&mut json, &self.value)?;
        Ok(json.finish())
    }
}
