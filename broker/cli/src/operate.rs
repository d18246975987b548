//! Monitoring and diagnostic commands.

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
mod webhooks;
mod why;

use std::io::{self, Write};

use crate::broker::{Broker, CliError, outcome};
use crate::{AlarmsCommand, BrokerArguments, DashboardCommand, OperateCommand, Outcome};

/// Shortens an RFC 3339 timestamp to `YYYY-MM-DD hh:mm:ss`.
pub(crate) fn to_second(time: &str) -> String {
    time.get(..19).unwrap_or_default().replace('T', " ")
}

/// Runs a monitoring or diagnostic command.
///
/// # Errors
///
/// If an I/O stream fails. Other failures are reported as an [`Outcome`].
pub fn operate(
    command: &OperateCommand,
    environment: impl IntoIterator<Item = (String, String)>,
    out: &mut dyn Write,
    errors: &mut dyn Write,
) -> io::Result<Outcome> {
    let done = match command {
        OperateCommand::Alarms {
            command: Some(AlarmsCommand::Webhook(command)),
            ..
        } => webhooks::webhooks(command, environment, out),
        OperateCommand::Alarms { past, broker, .. } => {
            let json = broker.json;
            let broker = Broker::of(broker, environment);
            let alarms = broker.and_then(|broker| alarms::alarms(&broker, *past, json, out));
            match alarms {
                Ok(count) if count > 0 && !past => return Ok(Outcome::Refused),
                alarms => alarms.map(drop),
            }
        }
        OperateCommand::Audit(it) => {
            with_api(&it.broker, environment, |api| audit::audit(api, it, out))
        }
        OperateCommand::Authenticators { broker } => with_api(broker, environment, |api| {
            authenticators::authenticators(api, broker.json, out)
        }),
        OperateCommand::Dashboard(DashboardCommand::Login { broker }) => {
            with_api(broker, environment, |api| {
                dashboard::login(api, broker.json, out)
            })
        }
        OperateCommand::History { last, broker } => with_api(broker, environment, |api| {
            history::history(api, last.0, broker.json, out)
        }),
        OperateCommand::Log { level, broker } => with_api(broker, environment, |api| {
            level::level(api, level.as_deref(), out)
        }),
        OperateCommand::Metrics { part, broker } => with_api(broker, environment, |api| {
            metrics::metrics(api, part.as_deref(), broker.json, out)
        }),
        OperateCommand::Slow {
            longer_than,
            limit,
            broker,
        } => with_api(broker, environment, |api| {
            slow::slow(api, (longer_than.map(|it| it.0), *limit), broker.json, out)
        }),
        OperateCommand::Status { broker } => {
            let json = broker.json;
            let broker = Broker::of(broker, environment);
            match broker.and_then(|broker| status::status(&broker, json, out)) {
                Ok(false) => return Ok(Outcome::Refused),
                status => status.map(drop),
            }
        }
        OperateCommand::Top(arguments) => with_api(&arguments.broker, environment, |api| {
            top::top(api, arguments, out)
        }),
        OperateCommand::Topics(arguments) => topics::topics(arguments, environment, out),
        OperateCommand::Trace(command) => trace::trace(command, environment, out),
        OperateCommand::Why {
            client,
            topic,
            broker,
        } => with_api(broker, environment, |api| {
            why::why(api, (client, topic.as_deref()), broker.json, out)
        }),
    };
    outcome(done, errors)
}

/// Locates the broker and runs `action` against it.
fn with_api(
    broker: &BrokerArguments,
    environment: impl IntoIterator<Item = (String, String)>,
    action: impl FnOnce(&Broker) -> Result<(), CliError>,
) -> Result<(), CliError> {
    action(&Broker::of(broker, environment)?)
}
