//! An application that sends commands through the API, follows them, and withdraws some.

use core::pin::Pin;
use core::task::{Context, Poll, Waker};

use shard_engine::Receipt;
use store_memory::Rng;
use store_model::UnixMillis;
use wire_message::{Instant, Qos, Serial};

use super::admin::{Admin, Unavailable};
use super::after;
use super::api::{Description, Request};
use super::roles::Role;
use crate::client::Recorder;
use crate::history::{
    ClientNumber, Command, CommandState, Published, Report, Seq, Transmission, mount_of,
};
use crate::links::LinkId;
use crate::property::check_receipt;
use crate::violation::{Checked, ensure};

/// Concurrent requests. Full: no further one begins.
const REQUESTS_MAX: usize = 32;

/// Among how many of the latest commands one is followed or withdrawn: those that are under way, or those from before a failover.
const RECENT: [usize; 3] = [4, 4, 30];

/// Commands are concurrent, so each counts as a publisher of its own, from this number on.
const FIRST_PUBLISHER: usize = 1000;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Method {
    Send,
    Follow,
    Withdraw,
}

/// The state, unless the request was to send the command.
type Response = Result<Option<CommandState>, Unavailable>;

struct Pending {
    command: usize,
    requested: Seq,
    response: Pin<Box<dyn Future<Output = Response>>>,
}

pub(super) struct Commander {
    admin: Admin,
    partitions: Option<u16>,
    /// In the order of the history's commands.
    commands: Vec<Description>,
    pending: Vec<Pending>,
    act_at: Instant,
}

impl Commander {
    pub(super) const fn new(admin: Admin, partitions: Option<u16>) -> Self {
        Self {
            admin,
            partitions,
            commands: Vec::new(),
            pending: Vec::new(),
            act_at: Instant::ZERO,
        }
    }

    /// Whether it is time for another request.
    pub(super) fn is_due(&self, now: Instant) -> bool {
        now >= self.act_at && self.pending.len() < REQUESTS_MAX
    }

    /// Sends a command to one of `devices`, or asks about a recent one.
    pub(super) fn act_at_random(&mut self, devices: &[Role], rng: &mut Rng, to: &mut Recorder<'_>) {
        self.act_at = after(to.now, 100, rng);
        let method = rng.pick(&[
            Method::Send,
            Method::Follow,
            Method::Follow,
            Method::Withdraw,
        ]);
        if method != Method::Send {
            let among = rng.pick(&RECENT);
            let recent = self.commands.len().checked_sub(1 + rng.below(among));
            let is_accepted = |it: &usize| {
                let message = to.history.message(to.history.commands[*it].message);
                message.acknowledged.is_some()
            };
            if let Some(command) = recent.filter(is_accepted) {
                self.begin(method, command, to, rng);
            }
        } else if let Some(process) = self.admin.processes_from(0).first()
            && !devices.is_empty()
        {
            self.add(rng.pick(devices), process.time, rng, to);
            self.begin(method, self.commands.len() - 1, to, rng);
        }
    }

    /// Asks about the accepted commands until each has a report from `since` on that says it has left its queue.
    pub(super) fn follow_all(
        &mut self,
        since: Seq,
        rng: &mut Rng,
        to: &mut Recorder<'_>,
    ) -> Checked {
        let is_final = |it: &Report| {
            it.requested > since && !matches!(it.state, CommandState::Queued | CommandState::Sent)
        };
        let mut unfinished = None;
        for index in 0..self.commands.len() {
            let command = &to.history.commands[index];
            if to.history.message(command.message).acknowledged.is_some()
                && !command.reports.last().is_some_and(is_final)
            {
                unfinished = Some((command.message, command.reports.last().copied()));
                if self.pending.len() < REQUESTS_MAX
                    && self.pending.iter().all(|it| it.command != index)
                {
                    self.begin(Method::Follow, index, to, rng);
                }
            }
        }
        ensure(
            unfinished.is_none() && self.pending.is_empty(),
            "commands",
            || format!("a command to a connected device does not finish: {unfinished:?}"),
        )
    }

    /// Advances the requests, and records their responses.
    pub(super) fn poll(&mut self, to: &mut Recorder<'_>) -> Checked {
        let mut context = Context::from_waker(Waker::noop());
        for position in (0..self.pending.len()).rev() {
            let Poll::Ready(response) = self.pending[position].response.as_mut().poll(&mut context)
            else {
                continue;
            };
            let Pending {
                command, requested, ..
            } = self.pending.remove(position);
            let (received, id) = (to.history.next(), to.history.commands[command].message);
            to.trace
                .line(to.now, format_args!("API: {id} {response:?}"));
            match response {
                Ok(None) => to.history.published[id.0].acknowledged = Some(received),
                Ok(Some(state)) => {
                    to.history.commands[command].reports.push(Report {
                        requested,
                        received,
                        at: to.now,
                        state,
                    });
                    check_receipt(to.history, &to.history.commands[command])?;
                }
                Err(Unavailable) => {}
            }
        }
        Ok(())
    }

    fn add(&mut self, device: Role, time: UnixMillis, rng: &mut Rng, to: &mut Recorder<'_>) {
        let (id, topic) = (to.history.next_message(), device.command_topic());
        let serial = Serial::new(id.0 as u64 + 1);
        let (qos, expiry_s) = (
            rng.pick(&[Qos::AtLeastOnce, Qos::ExactlyOnce]),
            rng.pick(&[1, 3600, 3600]),
        );
        // An MQTT 3.1.1 device has one response topic for all commands.
        let response_topic = if rng.chance(300) {
            format!("devices/{}/replies", device.id)
        } else {
            format!("{topic}/reply/{id}")
        };
        let transmission = Transmission {
            sent: to.history.next(),
            at: to.now,
            // It has no MQTT connection, and no other message has its publisher.
            link: LinkId(0),
        };
        let message = Published {
            publisher: ClientNumber(FIRST_PUBLISHER + id.0),
            since: to.now,
            expiry_s: Some(expiry_s),
            correlation_data: Some(Receipt::correlation_data(serial).into()),
            transmissions: vec![transmission],
            ..Published::new(mount_of(device.tenant) + &topic, qos, 24)
        };
        self.commands.push(Description {
            serial,
            tenant: device.tenant.expect("a device has a tenant"),
            device: device.id,
            topic,
            response_topic,
            payload: message.payload(id),
            qos,
            expiry_s,
            created_at: time,
        });
        to.history.publish(message);
        to.history.commands.push(Command {
            message: id,
            addressee: device.number,
            may_be_withdrawn: false,
            reports: Vec::new(),
        });
    }

    fn begin(&mut self, method: Method, command: usize, to: &mut Recorder<'_>, rng: &mut Rng) {
        let request = Request {
            admin: self.admin.clone(),
            node: rng.below(1 << 16),
            partitions: self.partitions,
            command: self.commands[command].clone(),
        };
        let record = &mut to.history.commands[command];
        record.may_be_withdrawn |= method == Method::Withdraw;
        let (id, Description { tenant, device, .. }) = (record.message, &request.command);
        to.trace.line(
            to.now,
            format_args!("API: {method:?} {id} for {device} of {tenant}"),
        );
        self.pending.push(Pending {
            command,
            requested: to.history.next(),
            response: Box::pin(async move {
                match method {
                    Method::Send => request.send().await.map(|()| None),
                    Method::Follow => request.follow().await.map(Some),
                    Method::Withdraw => request.withdraw().await.map(Some),
                }
            }),
        });
    }
}
