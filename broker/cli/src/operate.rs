//! Commands that ask how a running broker is and was.

mod alarms;
mod audit;
mod authenticators;
mod dashboard;
mod history;
mod level;
mod metrics;
mod slow;
mod status;
mod top;
mod topics;
mod trace;
mod why;

use std::io::{self, Write};

use crate::broker::{Broker, Undone, outcome};
use crate::{BrokerArguments, DashboardCommand, OperateCommand, Outcome};

/// A time as the API tells it, up to its second.
fn to_second(time: &str) -> String {
    time.get(..19).unwrap_or_default().replace('T', " ")
}

/// Does what was asked for.
///
/// # Errors
///
/// Only if a stream fails.
pub fn operate(
    command: &OperateCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let done = match command {
        OperateCommand::Alarms { past, broker } => {
            let json = broker.json;
            let broker = Broker::of(broker, environment);
            let alarms = broker.and_then(|broker| alarms::alarms(&broker, *past, json, out));
            match alarms {
                Ok(count) if count > 0 && !past => return Ok(Outcome::Refused),
                alarms => alarms.map(drop),
            }
        }
        OperateCommand::Audit { limit, broker } => ask(broker, environment, |asked| {
            audit::audit(asked, *limit, broker.json, out)
        }),
        OperateCommand::Authenticators { broker } => ask(broker, environment, |asked| {
            authenticators::authenticators(asked, broker.json, out)
        }),
        OperateCommand::Dashboard(DashboardCommand::Login { broker }) => {
            ask(broker, environment, |asked| {
                dashboard::login(asked, broker.json, out)
            })
        }
        OperateCommand::History { last, broker } => ask(broker, environment, |asked| {
            history::history(asked, last.0, broker.json, out)
        }),
        OperateCommand::Log { level, broker } => ask(broker, environment, |asked| {
            level::level(asked, level.as_deref(), out)
        }),
        OperateCommand::Metrics { part, broker } => ask(broker, environment, |asked| {
            metrics::metrics(asked, part.as_deref(), broker.json, out)
        }),
        OperateCommand::Slow {
            longer_than,
            limit,
            broker,
        } => ask(broker, environment, |asked| {
            slow::slow(
                asked,
                (longer_than.map(|it| it.0), *limit),
                broker.json,
                out,
            )
        }),
        OperateCommand::Status { broker } => {
            let json = broker.json;
            let broker = Broker::of(broker, environment);
            match broker.and_then(|broker| status::status(&broker, json, out)) {
                Ok(false) => return Ok(Outcome::Refused),
                status => status.map(drop),
            }
        }
        OperateCommand::Top(arguments) => ask(&arguments.broker, environment, |asked| {
            top::top(asked, arguments, out)
        }),
        OperateCommand::Topics(arguments) => topics::topics(arguments, environment, out),
        OperateCommand::Trace(command) => trace::trace(command, environment, out),
        OperateCommand::Why {
            client,
            topic,
            broker,
        } => ask(broker, environment, |asked| {
            why::why(asked, (client, topic.as_deref()), broker.json, out)
        }),
    };
    outcome(done, errors)
}

/// Finds the broker that is meant and asks it.
fn ask(
    broker: &BrokerArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    question: impl FnOnce(&Broker) -> Result<(), Undone>,
) -> Result<(), Undone> {
    question(&Broker::of(broker, environment)?)
}
