//! Handles commands from the coordinator and credits (delivery confirmations) from other workers.

use loadgen_work::Input;
use wire_message::Instant;

use super::Worker;
use crate::clock;
use crate::limits::MAIL_PER_TURN_MAX;
use crate::mailbox::Mail;
use crate::message::{Command, Notice, Sampled, WorkerTotals};

impl Worker {
    pub(super) fn take_mail(&mut self) {
        for _ in 0..MAIL_PER_TURN_MAX {
            match self.mailbox.take() {
                None => return,
                Some(Mail::Credits(credits)) => self.dispatch(Input::Credits(&credits)),
                Some(Mail::Command(command)) => self.take_command(command),
            }
        }
    }

    fn take_command(&mut self, command: Command) {
        match command {
            Command::Totals(uncertain) => {
                let refusals = self.pool.refusals();
                let mut errors = self.state.errors.list();
                errors.extend(refusals.map(|(refusal, times)| (refusal.to_string(), times)));
                let worker_totals = WorkerTotals {
                    totals: self.pool.totals(&uncertain, self.state.now),
                    errors,
                    opened: self.state.opened,
                };
                self.notify_coordinator(Notice::WorkerTotals(Box::new(worker_totals)));
            }
            Command::Begin { at_ns, .. } | Command::Sample { at_ns } => {
                let at = Instant::from_nanos(at_ns);
                self.state.planned.push_back((at, command));
            }
            Command::End => self.state.is_stopped = true,
            Command::Progress => self.notify_coordinator(Notice::Progressed(self.pool.progress())),
            Command::Uncertain => self.notify_coordinator(Notice::Uncertain(self.pool.uncertain())),
        }
    }

    /// Executes the scheduled commands that are due.
    pub(super) fn run_planned(&mut self) {
        let now = self.state.now;
        while let Some((at, command)) = self.state.planned.pop_front_if(|(at, _)| *at <= now) {
            if let Command::Begin { stage, .. } = command {
                self.state.unsettled = self.settles(stage).then_some(stage);
                let out = &mut self.state.out;
                self.pool.handle_input(Input::Begin(stage.into()), at, out);
                self.perform();
            } else {
                self.sample();
            }
        }
    }

    /// Sends the measurements since the last sample to the coordinator.
    fn sample(&mut self) {
        let mut sample = self.pool.sample();
        core::mem::swap(&mut sample.tally.turn, &mut self.state.turns);
        self.state.transport.fill(&mut sample.tally);
        if let Some(datagrams) = &mut self.state.datagrams {
            datagrams.fill(&mut sample.tally);
        }
        let (cpu_ns, waited_ns) = (clock::thread_cpu_ns(), clock::thread_waited_ns());
        let sampled = Sampled {
            worker: self.id.index,
            sample,
            cpu_ns: cpu_ns - self.state.cpu_ns,
            waited_ns: waited_ns.saturating_sub(self.state.waited_ns),
        };
        (self.state.cpu_ns, self.state.waited_ns) = (cpu_ns, waited_ns);
        self.notify_coordinator(Notice::Sampled(Box::new(sampled)));
    }
}
