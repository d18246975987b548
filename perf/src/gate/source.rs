//! Sources: measurements that each yield one or more figures.

use std::collections::BTreeMap;

use anyhow::Result;
use clap::ValueEnum;

use super::allocated;
use super::callgrind::{self, Operations};
use super::figure::{Figure, Kind};
use super::memory::{self, Held};
use super::pairs::Traffic;
use super::{stored, system_calls};
use crate::build::{Program, Programs};
use crate::interrupt::Interrupt;

/// What a counted program is told to do too much of, so that the gate can be seen to fail.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum InjectedCost {
    /// One more allocation for each operation
    Allocation,
    /// A hundred turns of a loop for each operation
    Work,
}

/// One measurement.
#[derive(Clone, Debug)]
pub(crate) struct Source {
    /// The prefix of its figures' names.
    pub(crate) name: &'static str,
    /// The denominator of the unit, such as `message`.
    pub(crate) thing: &'static str,
    pub(crate) method: Method,
}

/// How it is measured.
#[derive(Clone, Debug)]
pub(crate) enum Method {
    /// Allocated bytes, as counted by the program.
    Allocated {
        program: Program,
        /// The item count is appended.
        arguments: &'static [&'static str],
        things: u32,
    },
    /// Instructions and allocations under callgrind.
    Counted {
        program: Program,
        /// The operation count is appended.
        arguments: &'static [&'static str],
        operations: Operations,
        /// Restricts counting to these functions and their callees. Programs that use
        /// [`callgrind::COUNTED`] support `--plant`.
        inside: Option<&'static str>,
    },
    /// Resident bytes of the broker.
    Memory { broker: Program, held: Held },
    /// System calls and log bytes for messages to an offline session.
    Stored { broker: Program },
    /// Log bytes for one message to many offline sessions.
    StoredForMany { broker: Program },
    /// System calls of the broker.
    SystemCalls { broker: Program, traffic: Traffic },
}

impl Source {
    /// The figures that it yields.
    pub(crate) fn figures(&self) -> Vec<Figure> {
        let kinds: &[Kind] = match self.method {
            Method::Counted { .. } => &[Kind::Instructions, Kind::Allocations],
            Method::Allocated { .. } | Method::Memory { .. } => &[Kind::Bytes],
            Method::Stored { .. } => &[Kind::SystemCalls, Kind::LogBytes],
            Method::StoredForMany { .. } => &[Kind::LogBytes],
            Method::SystemCalls { .. } => &[Kind::SystemCalls],
        };
        let figure = |kind: &Kind| Figure::new(self.name, *kind, self.thing);
        kinds.iter().map(figure).collect()
    }

    /// What must be built for it.
    pub(crate) const fn program(&self) -> Program {
        match self.method {
            Method::Allocated { program, .. } | Method::Counted { program, .. } => program,
            Method::Memory { broker, .. }
            | Method::Stored { broker }
            | Method::StoredForMany { broker }
            | Method::SystemCalls { broker, .. } => broker,
        }
    }

    /// Values by the names of their figures.
    ///
    /// # Errors
    ///
    /// If something cannot be measured; says what.
    pub(crate) fn measure(
        &self,
        programs: &Programs,
        plant: Option<InjectedCost>,
        interrupt: &Interrupt,
    ) -> Result<BTreeMap<String, f64>> {
        let path = programs.path(self.program())?;
        let values = match &self.method {
            Method::Allocated {
                arguments, things, ..
            } => {
                let bytes = allocated::measure(path, arguments, *things, interrupt)?;
                vec![(Kind::Bytes, bytes)]
            }
            Method::Counted {
                arguments,
                operations,
                inside,
                ..
            } => {
                let is_marked = *inside == Some(callgrind::COUNTED);
                let planted = match plant.filter(|_| is_marked) {
                    Some(InjectedCost::Allocation) => &["--plant", "1"][..],
                    Some(InjectedCost::Work) => &["--plant", "2"],
                    None => &[],
                };
                let arguments = [planted, arguments].concat();
                let costs = callgrind::measure(path, &arguments, *operations, *inside, interrupt)?;
                vec![
                    (Kind::Instructions, costs.instructions),
                    (Kind::Allocations, costs.allocations),
                ]
            }
            Method::Memory { held, .. } => {
                vec![(Kind::Bytes, memory::measure(path, *held, interrupt)?)]
            }
            Method::Stored { .. } => {
                let costs = stored::measure(path, interrupt)?;
                vec![
                    (Kind::SystemCalls, costs.system_calls),
                    (Kind::LogBytes, costs.log_bytes),
                ]
            }
            Method::StoredForMany { .. } => {
                let bytes = stored::measure_for_many(path, interrupt)?;
                vec![(Kind::LogBytes, bytes)]
            }
            Method::SystemCalls { traffic, .. } => {
                let calls = system_calls::measure(path, *traffic, interrupt)?;
                vec![(Kind::SystemCalls, calls)]
            }
        };
        let named = |(kind, value)| (Figure::new(self.name, kind, self.thing).name, value);
        Ok(values.into_iter().map(named).collect())
    }
}
