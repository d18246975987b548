//! The mutable state that a shard needs to run rules, and the outputs that borrow from it.

use core::cell::{Cell, RefCell};

use bumpalo::Bump;
use rand::SeedableRng;
use rand::rngs::Xoshiro256PlusPlus;

use crate::aliases::Aliases;
use crate::context::Context;
use crate::encoding::{Record, decode_value, encode_event, encode_output, split_output};
use crate::evaluate::{evaluate, select};
use crate::input::{read, with_properties};
use crate::json::{Indexes, to_lossy_json};
use crate::limits::{BYTES_DEFAULT, RETAINED_BYTES_MAX, STEPS_DEFAULT};
use crate::{Buffer, Environment, EvalError, Event, Rule, Selection, Value};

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

/// The buffers, the random number generator and the Sparkplug B aliases of one shard.
#[derive(Debug)]
pub struct Scratch {
    budget: Budget,
    arena: Bump,
    indexes: Indexes,
    random: RefCell<Xoshiro256PlusPlus>,
    aliases: RefCell<Aliases>,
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
            aliases: RefCell::default(),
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

    /// The output that [`Output::encode`] gave `encoded` for, with a fresh budget for rendering.
    ///
    /// # Errors
    ///
    /// The bytes are not an encoded output of a known version.
    pub fn restore<'a>(
        &'a mut self,
        encoded: &'a [u8],
        environment: &'a Environment<'a>,
    ) -> Result<Output<'a>, EvalError> {
        self.indexes.reset();
        self.reset_arena();
        let (properties, value) = split_output(encoded)?;
        let context = self.context(with_properties(&self.arena, properties), environment, "");
        // The length bounds the decoding, and whatever was encoded must be restored.
        context.bytes_left.set(usize::MAX);
        let value @ Value::Map(_) = decode_value(context, value)? else {
            return Err(EvalError::invalid("restore", "the output is not a map"));
        };
        context.bytes_left.set(self.budget.bytes);
        Ok(Output { context, value })
    }

    /// Checks that `columns` can be read as an [`Event::Recorded`].
    ///
    /// # Errors
    ///
    /// The bytes are not a recorded event of a known version.
    pub fn validate_recorded(&mut self, columns: &[u8]) -> Result<(), EvalError> {
        self.reset_arena();
        let (event, environment) = (Event::Recorded { columns }, Environment::default());
        let context = self.context(&event, &environment, "");
        context.bytes_left.set(usize::MAX);
        Record::validate(context, columns)
    }

    fn reset_arena(&mut self) {
        if self.arena.allocated_bytes() > RETAINED_BYTES_MAX {
            self.arena = Bump::new();
        }
        self.arena.reset();
    }

    fn context<'a>(
        &'a self,
        event: &'a Event<'a>,
        environment: &'a Environment<'a>,
        rule_id: &'a str,
    ) -> &'a Context<'a> {
        self.arena.alloc(Context {
            event,
            environment,
            rule_id,
            indexes: &self.indexes,
            random: &self.random,
            aliases: &self.aliases,
            arena: &self.arena,
            steps_left: Cell::new(self.budget.steps),
            bytes_left: Cell::new(self.budget.bytes),
        })
    }
}

/// One event, ready for any number of rules.
#[derive(Debug)]
pub struct Evaluation<'a> {
    scratch: &'a mut Scratch,
    event: &'a Event<'a>,
    environment: &'a Environment<'a>,
}

impl<'e> Evaluation<'e> {
    /// Its event.
    #[must_use]
    pub const fn event(&self) -> &'e Event<'e> {
        self.event
    }

    /// Runs `rule`, whatever its `FROM` clause says. The outputs are valid until the next run.
    ///
    /// `SELECT` gives one output, or none if `WHERE` does not hold. `FOREACH` gives any number.
    ///
    /// # Errors
    ///
    /// Why the rule failed for this event. It then has no outputs at all.
    pub fn run<'a>(&'a mut self, rule: &'a Rule) -> Result<Outputs<'a>, EvalError> {
        let context = self.context(rule.id());
        let values = evaluate(context, &rule.plan)?.iter();
        Ok(Outputs { context, values })
    }

    /// Finds out which rules with the [selector](Rule::selector) shape of `rule` must run.
    pub fn select<'a>(&'a mut self, rule: &'a Rule) -> Selection<'a> {
        if rule.selector().is_none() {
            return Selection::All;
        }
        // Each rule reports its own error.
        select(self.context(rule.id()), &rule.plan).unwrap_or(Selection::All)
    }

    /// A copy of the event for [`Event::Recorded`], in a stable, versioned encoding.
    ///
    /// # Errors
    ///
    /// The columns other than the payload exceed the budget.
    pub fn record(&mut self) -> Result<&[u8], EvalError> {
        let context = self.context("");
        let payload = context.event.payload().unwrap_or_default();
        let bytes = context.bytes_left.get().saturating_add(payload.len());
        context.bytes_left.set(bytes);
        encode_event(context)
    }

    /// All columns of the event but `metadata`, as a JSON object for display, like
    /// [`Output::to_json`].
    ///
    /// # Errors
    ///
    /// They exceed the budget.
    pub fn columns_json(&mut self) -> Result<&[u8], EvalError> {
        self.columns()?.to_json()
    }

    /// All columns of the event but `metadata`, as the output of `SELECT *` has them.
    ///
    /// # Errors
    ///
    /// They exceed the budget.
    pub fn columns(&mut self) -> Result<Output<'_>, EvalError> {
        let context = self.context("");
        let mut entries = Buffer::new(context);
        for column in context.event.kind().own_columns() {
            entries.push((column.name().as_bytes(), read(context, column)?))?;
        }
        let value = Value::map(entries.finish());
        Ok(Output { context, value })
    }

    fn context<'a>(&'a mut self, rule_id: &'a str) -> &'a Context<'a> {
        self.scratch.reset_arena();
        self.scratch.context(self.event, self.environment, rule_id)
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
    /// It is for display: bytes that are not UTF-8 become U+FFFD. For data use
    /// [`Output::to_exact_json`].
    ///
    /// # Errors
    ///
    /// The rest of the rule's budget does not suffice, or the output is nested too deeply.
    pub fn to_json(&self) -> Result<&'a [u8], EvalError> {
        to_lossy_json(self.context, &self.value)
    }

    /// The output as compact JSON, as the template `${.}` gives it.
    ///
    /// # Errors
    ///
    /// As for [`Output::to_json`], or a string in it is not UTF-8.
    pub fn to_exact_json(&self) -> Result<&'a [u8], EvalError> {
        self.context.to_json(&self.value)
    }

    /// The output and the original's properties in a stable binary encoding that keeps all
    /// types, for [`Scratch::restore`]. The first byte is the version.
    ///
    /// # Errors
    ///
    /// As for [`Output::to_json`].
    pub fn encode(&self) -> Result<&'a [u8], EvalError> {
        encode_output(self.context, &self.value)
    }
}
