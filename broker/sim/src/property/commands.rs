//! A command's state is true: each response of the API agrees with what the command's device has got and sent.
//!
//! | State | Clause |
//! | --- | --- |
//! | `queued` | The device had not got it before the request. |
//! | `delivered` | The device has acknowledged it. |
//! | `answered` | The reply is the device's. No other state follows the acknowledgement of that reply. |
//! | `withdrawn`, `expired`, `dropped` | The device never gets it. It has been withdrawn, is old enough, or has met a limit or a denial. |
//!
//! An accepted command is never unknown, and in the end none is `queued` or `sent`.
//!
//! Source: guide/commands.md, "Commands to sleeping devices".

use core::time::Duration;

use wire_message::Qos;

use super::access::may_withhold;
use super::{Excuses, TenancyOracle};
use crate::history::{Command, CommandState, Delivery, History, Published, Report, Seq, Session};
use crate::known_fault::KnownFault;
use crate::violation::{Checked, ensure};

/// Checks a command's latest report against the acknowledgements so far.
pub(crate) fn check_receipt(history: &History, command: &Command) -> Checked {
    let is_delivered =
        (command.reports.last()).is_some_and(|it| it.state == CommandState::Delivered);
    // On a later connection, the protocol answers a repeated QoS 2 message by itself.
    let may_be_repeated = |it: &Delivery| {
        it.qos == Qos::ExactlyOnce && history.connections[it.link.0].ended.is_some()
    };
    let is_true = !is_delivered
        || arrivals(history, command).any(|it| it.is_acknowledged || may_be_repeated(it));
    ensure(is_true, "commands", || {
        format!(
            "{} is Delivered, but its device has not acknowledged it",
            command.message
        )
    })
}

/// One report, with what the clients know of its command.
struct Claim<'a> {
    command: &'a Command,
    message: &'a Published,
    session: &'a Session,
    arrival: Option<&'a Delivery>,
    report: Report,
    /// Whether a process has crashed or a leader has changed between the command and the report.
    is_interrupted: bool,
    is_limited: bool,
    is_cluster: bool,
}

impl Claim<'_> {
    /// The state at the end of the run.
    fn last_state(&self) -> CommandState {
        self.command.reports.last().unwrap_or(&self.report).state
    }

    /// The known fault by which the API may miss the command's description or its reply.
    fn lost_record(&self) -> Option<KnownFault> {
        if self.is_limited {
            return Some(KnownFault::LimitDropsCommandState);
        }
        let is_corrected = self.last_state() != self.report.state;
        (self.is_cluster && self.is_interrupted && is_corrected)
            .then_some(KnownFault::DeposedLeaderAnswers)
    }

    fn ensure(&self, holds: bool, otherwise: &str) -> Checked {
        ensure(holds, "commands", || {
            let (id, Report { state, at, .. }) = (self.command.message, self.report);
            format!(
                "{id} is {state:?} at {} ms, but {otherwise}",
                at.as_millis()
            )
        })
    }
}

impl TenancyOracle<'_> {
    pub(super) fn check_commands(&mut self, excuses: Excuses) -> Checked {
        let history = self.history;
        for command in &history.commands {
            let (message, session) = (
                history.message(command.message),
                session_of(history, command),
            );
            let sent = message.transmissions[0].sent;
            for report in command.reports.iter().copied() {
                let is_between = |it: &Seq| (sent..report.received).contains(it);
                let claim = Claim {
                    command,
                    message,
                    session,
                    arrival: arrivals(history, command).next(),
                    report,
                    is_interrupted: history.interruptions.iter().any(is_between),
                    is_limited: self.scenario.may_drop(session.tenant),
                    is_cluster: excuses.is_cluster,
                };
                self.count(&claim);
                self.check_reply(&claim)?;
                self.check_state(&claim, excuses.clock_error)?;
            }
        }
        Ok(())
    }

    fn check_reply(&mut self, claim: &Claim<'_>) -> Checked {
        let device = claim.command.addressee;
        if let CommandState::Answered(reply) = claim.report.state {
            let is_own = self.history.message(reply).publisher == device;
            let clause = claim.ensure(is_own, "the reply is another client's");
            return self.enforce(clause, Some(KnownFault::AnyClientAnswersCommand));
        }
        let has_replied = self.history.published[claim.command.message.0..]
            .iter()
            .any(|it| {
                (it.publisher, &it.correlation_data) == (device, &claim.message.correlation_data)
                    && it
                        .acknowledged
                        .is_some_and(|at| at < claim.report.requested)
            });
        let clause = claim.ensure(!has_replied, "its device has replied");
        self.enforce(clause, claim.lost_record())
    }

    fn check_state(&mut self, claim: &Claim<'_>, clock_error: Duration) -> Checked {
        let forgotten = claim
            .is_interrupted
            .then_some(KnownFault::CrashForgetsSentCommand);
        match claim.report.state {
            CommandState::Queued => {
                let has_arrived = claim
                    .arrival
                    .is_some_and(|it| it.arrived < claim.report.requested);
                self.enforce(claim.ensure(!has_arrived, "its device has it"), forgotten)
            }
            CommandState::Withdrawn => {
                claim.ensure(claim.command.may_be_withdrawn, "nobody has asked for that")?;
                self.check_gone(claim, forgotten)
            }
            CommandState::Expired => {
                let expiry = Duration::from_secs(claim.message.expiry_s.unwrap_or(u32::MAX).into());
                let is_due = claim.report.at.since(claim.message.since) + clock_error >= expiry;
                claim.ensure(is_due, "its expiry has not passed")?;
                if let Some(arrival) = claim
                    .arrival
                    .filter(|it| it.arrived > claim.report.requested)
                    && arrival.at.since(claim.message.since) < expiry + self.history.clock_step
                    && !self.history.clock_step.is_zero()
                {
                    let clause = claim.ensure(false, "its device gets it afterwards");
                    return self.enforce(clause, Some(KnownFault::ClockStepRevivesCommand));
                }
                self.check_gone(claim, self.lost_receipt(claim).or(forgotten))
            }
            CommandState::Dropped => {
                self.check_gone(claim, self.lost_receipt(claim))?;
                let has_cause = claim.is_limited
                    || claim.arrival.is_some()
                    || may_withhold(
                        self.history,
                        claim.session,
                        claim.message,
                        claim.report.received,
                    );
                let fault = self
                    .lost_receipt(claim)
                    .filter(|_| claim.command.may_be_withdrawn);
                self.enforce(claim.ensure(has_cause, "nothing may drop it"), fault)
            }
            CommandState::Unknown => {
                self.enforce(claim.ensure(false, "it was accepted"), claim.lost_record())
            }
            CommandState::Sent | CommandState::Delivered | CommandState::Answered(_) => Ok(()),
        }
    }

    /// Checks that the device never gets the command. No known fault excuses a delivery on a connection that began after the report.
    fn check_gone(&mut self, claim: &Claim<'_>, fault: Option<KnownFault>) -> Checked {
        let connection = claim.arrival.map(|it| &self.history.connections[it.link.0]);
        let is_later = connection.is_some_and(|it| it.begun > claim.report.received);
        claim.ensure(!is_later, "its device gets it afterwards")?;
        self.enforce(
            claim.ensure(claim.arrival.is_none(), "its device has it"),
            fault,
        )
    }

    /// The known fault by which the API may miss the receipt of a command that has left its queue.
    fn lost_receipt(&self, claim: &Claim<'_>) -> Option<KnownFault> {
        let is_corrected = matches!(
            claim.last_state(),
            CommandState::Delivered | CommandState::Withdrawn
        );
        if claim.is_cluster && is_corrected {
            Some(KnownFault::LateReceiptShowsDropped)
        } else if claim.is_limited {
            Some(KnownFault::LimitDropsCommandState)
        } else if may_withhold(
            self.history,
            claim.session,
            claim.message,
            claim.report.received,
        ) {
            Some(KnownFault::DenialDropsQueue)
        } else {
            claim
                .is_interrupted
                .then_some(KnownFault::CrashLosesReceipt)
        }
    }

    const fn count(&mut self, claim: &Claim<'_>) {
        let stats = &mut *self.stats;
        *match claim.report.state {
            CommandState::Queued => &mut stats.shown_queued,
            CommandState::Sent => &mut stats.shown_sent,
            CommandState::Delivered => &mut stats.shown_delivered,
            CommandState::Answered(_) => &mut stats.shown_answered,
            CommandState::Expired => &mut stats.shown_expired,
            CommandState::Withdrawn => &mut stats.shown_withdrawn,
            CommandState::Dropped | CommandState::Unknown => &mut stats.shown_dropped,
        } += 1;
        stats.shown_after_interruption += claim.is_interrupted as u64;
    }
}

fn session_of<'a>(history: &'a History, command: &Command) -> &'a Session {
    let session = history
        .sessions
        .iter()
        .find(|it| it.client == command.addressee);
    session.expect("only a device with a session gets commands")
}

fn arrivals<'a>(history: &'a History, command: &'a Command) -> impl Iterator<Item = &'a Delivery> {
    let deliveries = session_of(history, command).deliveries.iter();
    deliveries.filter(|it| it.message == Some(command.message))
}
