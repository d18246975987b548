//! Clients that have to prove who they are: checked on threads of their own.
//!
//! Passwords are slow to check on purpose. Whoever waits for that keeps nobody else waiting: shards go
//! on, and so does this side: see `gate/hasher.rs`. Who brings something else, such as a token, does not stand in line with them.
//! Backends are asked on threads of theirs, and a client that waits for one has none of ours. What can't be checked in time is told to
//! come again, and so is who has guessed too often.

mod hasher;
mod hooks;
mod lines;
mod penalties;
mod tally;

use core::cell::Cell;
use core::num::NonZeroUsize;
use core::time::Duration;
use std::io;
use std::sync::mpsc::{Receiver, SyncSender, TrySendError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use broker_access::{Moment, Penalties, PenaltySettings, Progress, Refusal, Step};
use broker_backends::Question;
use shard_engine::{ClientAttributes, ConnectionKey, ControlInput, Credentials, Grant};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tracing::error;
use wire_message::{Seed, ShardId};
use wire_mqtt::ReasonCode;

use crate::denials::{Denials, refused};
use crate::judges::{guest, wall_time};
use crate::{Judges, chance};

use hasher::Hasher;
use hooks::HookProgress;
use lines::Lines;
pub(crate) use tally::Tally;
pub use tally::VisitFigures;

/// Longest password that is looked at, and longest user name, bytes: a token may be long. More: it is wrong.
const SECRET_BYTES_MAX: usize = 16 << 10;

/// How clients are checked.
#[derive(Clone, Debug)]
pub struct GateSettings {
    /// Threads that hash passwords, and as many for all that takes less.
    pub threads: NonZeroUsize,
    /// Time in which a client gets an answer.
    pub timeout: Duration,
    /// What wrong passwords cost.
    pub penalties: PenaltySettings,
}

/// Where clients are checked.
pub(crate) struct Gate {
    lines: Lines,
    tally: Arc<Tally>,
    judges: Judges,
    denials: Denials,
    timeout: Duration,
}

/// A client that waits.
struct Visit {
    shard: ShardId,
    connection: ConnectionKey,
    credentials: Credentials,
    /// What can be said of it before it has proved anything, once somebody has looked.
    attributes: Option<ClientAttributes>,
    judges: Judges,
    progress: Progress,
    hooks: HookProgress,
    /// Where hooks are asked.
    runtime: Option<Handle>,
    /// Where it waits again when a backend has answered, or a password has to be hashed.
    lines: Lines,
    /// After that it has waited too long.
    deadline: Instant,
}

/// Who has to look at a client before its next step.
enum Detour {
    Hasher,
    Hooks,
}

type Answers = mpsc::Sender<(ShardId, ControlInput)>;

/// What the threads have in common.
struct Desk {
    answers: Answers,
    denials: Denials,
    penalties: Mutex<Penalties>,
    /// The start of the penalties' clock.
    opened: Instant,
    /// Chance that stays the same: as long as there is a data folder, if there is one.
    secret: [u8; 32],
    tally: Arc<Tally>,
}

impl Gate {
    /// Starts the threads; they end with the gate.
    pub(crate) fn open(
        settings: GateSettings,
        judges: Judges,
        answers: &Answers,
        denials: Denials,
    ) -> io::Result<Self> {
        let (lines, [visits, passwords]) = Lines::new();
        let tally = Arc::new(Tally::default());
        // Clients choose what is looked up.
        let seed = Seed(u64::from_ne_bytes(chance()?));
        let secret = judges.managed.secret.0;
        let desk = Arc::new(Desk {
            answers: answers.clone(),
            denials: denials.clone(),
            penalties: Mutex::new(Penalties::new(settings.penalties, seed)),
            opened: Instant::now(),
            secret: match secret {
                Some(secret) => secret,
                None => chance()?,
            },
            tally: Arc::clone(&tally),
        });
        for number in 0..settings.threads.get() {
            let hasher = Hasher::start(number)?;
            for (name, line, hasher) in [
                ("access", &visits, None),
                ("password", &passwords, Some(hasher)),
            ] {
                let (desk, line) = (Arc::clone(&desk), Arc::clone(line));
                std::thread::Builder::new()
                    .name(format!("{name}-{number}"))
                    .spawn(move || desk.serve(&line, hasher.as_ref()))?;
            }
        }
        Ok(Self {
            lines,
            tally,
            judges,
            denials,
            timeout: settings.timeout,
        })
    }

    /// Those to whom clients prove themselves now.
    pub(crate) const fn judges(&self) -> &Judges {
        &self.judges
    }

    /// What has come of all visits.
    pub(crate) fn tally(&self) -> Arc<Tally> {
        Arc::clone(&self.tally)
    }

    /// Has others prove themselves to these from now on.
    pub(crate) fn change(&mut self, judges: Judges) {
        self.judges = judges;
    }

    /// Has a client checked; the answer goes to its shard. An answer that is due at once comes back.
    pub(crate) fn check(
        &self,
        shard: ShardId,
        connection: ConnectionKey,
        credentials: Credentials,
    ) -> Option<ControlInput> {
        let username = credentials.username.as_deref().unwrap_or("");
        let password = credentials.password.as_deref().unwrap_or(&[]);
        let said = credentials.step.as_ref().map_or(0, |step| step.data.len());
        if username.len().max(password.len()).max(said) > SECRET_BYTES_MAX {
            let verdict = self.tally.count(Err(ReasonCode::BadUserNameOrPassword));
            return Some(self.answer(connection, &credentials, verdict));
        }
        let (judges, known) = (&self.judges, self.judges.welcome(&credentials));
        let is_hooked = judges.authenticating_hooks(&credentials).is_some();
        if let Some(known) = known.filter(|known| known.is_err() || !is_hooked) {
            let describe =
                |()| judges.describe(&credentials, &Progress::default(), Grant::default());
            return Some(self.answer(connection, &credentials, known.and_then(describe)));
        }
        let visit = Visit {
            hooks: HookProgress::new(judges, &credentials, known.is_some()),
            runtime: Handle::try_current().ok(),
            shard,
            connection,
            credentials,
            attributes: None,
            judges: self.judges.clone(),
            progress: Progress::default(),
            lines: self.lines.clone(),
            deadline: Instant::now() + self.timeout,
        };
        let (TrySendError::Full(visit) | TrySendError::Disconnected(visit)) =
            self.lines.quick.try_send(visit).err()?;
        let verdict = self.tally.count(Err(ReasonCode::ServerBusy));
        Some(self.answer(connection, &visit.credentials, verdict))
    }

    /// An answer that is due at once.
    fn answer(
        &self,
        connection: ConnectionKey,
        credentials: &Credentials,
        verdict: Result<Grant, ReasonCode>,
    ) -> ControlInput {
        if let Err(reason) = &verdict {
            let event = refused(&self.judges, credentials, None, *reason);
            self.denials.tell(event);
        }
        ControlInput::Authenticated {
            connection,
            verdict,
        }
    }
}

impl Desk {
    /// The work of one thread, for those who wait in a line.
    fn serve(self: &Arc<Self>, line: &Mutex<Receiver<Visit>>, hasher: Option<&Hasher>) {
        loop {
            // Held while nothing comes: who gets it next is the next to work.
            let visit = locked(line).recv();
            let Ok(mut visit) = visit else { return };
            let step = match self.step(&mut visit, hasher) {
                Ok(step) => step,
                Err(Detour::Hasher) => {
                    self.have_wait(visit, |lines| &lines.slow);
                    continue;
                }
                Err(Detour::Hooks) => {
                    self.ask_hooks(visit);
                    continue;
                }
            };
            match step {
                Step::Done(Ok(grant)) => {
                    let Visit {
                        judges,
                        credentials,
                        progress,
                        ..
                    } = &visit;
                    let verdict = judges.describe(credentials, progress, grant);
                    self.answer(&visit, None, verdict);
                }
                Step::Done(Err(refusal)) => {
                    self.answer(&visit, Some(&visit.progress), Err(refusal.reason));
                }
                Step::Challenge(data, memory) => {
                    let challenge = ControlInput::Challenge {
                        connection: visit.connection,
                        data,
                        memory,
                    };
                    // Nobody hears it when the process ends.
                    _ = self.answers.blocking_send((visit.shard, challenge));
                }
                Step::Ask(backend, request) => {
                    let backends = Arc::clone(&visit.judges.backends);
                    let (desk, deadline) = (Arc::clone(self), visit.deadline);
                    let then = Box::new(move |answer| {
                        visit.progress.hear(answer);
                        desk.have_wait(visit, |lines| &lines.quick);
                    });
                    let question = Question {
                        request,
                        deadline,
                        then,
                    };
                    backends.ask(backend, question);
                }
            }
        }
    }

    /// Has a client wait in another line.
    fn have_wait(&self, visit: Visit, line: fn(&Lines) -> &SyncSender<Visit>) {
        let line = line(&visit.lines).clone();
        if let Err(TrySendError::Full(visit) | TrySendError::Disconnected(visit)) =
            line.try_send(visit)
        {
            self.answer(&visit, Some(&visit.progress), Err(ReasonCode::ServerBusy));
        }
    }

    /// Tells the client's shard. Nobody hears it when the process ends. Without progress nobody had anything against what the
    /// client brings.
    fn answer(
        &self,
        visit: &Visit,
        progress: Option<&Progress>,
        verdict: Result<Grant, ReasonCode>,
    ) {
        let verdict = self.tally.count(verdict);
        if let Err(reason) = &verdict {
            let mut event = refused(&visit.judges, &visit.credentials, progress, *reason);
            event.why = visit.hooks.why().map_or(event.why, Into::into);
            self.denials.tell(event);
        }
        let answer = ControlInput::Authenticated {
            connection: visit.connection,
            verdict,
        };
        _ = self.answers.blocking_send((visit.shard, answer));
    }

    /// What follows for a client.
    fn step(&self, visit: &mut Visit, hasher: Option<&Hasher>) -> Result<Step, Detour> {
        let refuse = |reason| {
            let is_guess = false;
            Ok(Step::Done(Err(Refusal { reason, is_guess })))
        };
        if Instant::now() >= visit.deadline {
            return refuse(ReasonCode::ServerBusy);
        }
        visit.attributes.get_or_insert_with(|| {
            let (credentials, rules) = (&visit.credentials, &visit.judges.attributes);
            let known = credentials.known.clone();
            known.unwrap_or_else(|| rules.claimed(&guest(credentials, None)))
        });
        let guest = guest(&visit.credentials, visit.attributes.as_ref());
        let names = visit.judges.chain.names(&guest);
        // Also if a backend has answered: whoever guesses at many passwords at once learns nothing from that.
        if self.has_to_wait(&guest, &names) {
            return refuse(ReasonCode::ConnectionRateExceeded);
        }
        let nonce = match guest.step.map(|_| chance::<18>()) {
            None => String::new(),
            Some(Ok(chance)) => STANDARD_NO_PAD.encode(chance),
            // What everybody could foresee would prove nothing.
            Some(Err(_)) => return refuse(ReasonCode::ServerUnavailable),
        };
        let users = &visit.judges.managed.users;
        let (is_unreadable, is_slow) = (Cell::new(false), Cell::new(false));
        let before = hasher.is_none().then(|| visit.progress.clone());
        let moment = Moment {
            now: wall_time(),
            nonce: &nonce,
            secret: &self.secret,
            managed: &|name: &str| {
                users.find(name).unwrap_or_else(|error| {
                    error!(code = "users_unreadable", %error, "Could not read the built-in user database");
                    is_unreadable.set(true);
                    None
                })
            },
            kept: visit.judges.kept,
            compare: &|kept, password| match hasher {
                Some(hasher) => hasher.compare(kept, password),
                None if kept.is_slow() => {
                    is_slow.set(true);
                    false
                }
                None => kept.is(password),
            },
        };
        let ask_chain = || {
            visit
                .judges
                .chain
                .go_on(&guest, &mut visit.progress, &moment)
        };
        let step = visit.hooks.step_without_chain().unwrap_or_else(ask_chain);
        // What has come of it rests on a password that nobody has looked at.
        if let Some(before) = before.filter(|_| is_slow.get()) {
            visit.progress = before;
            return Err(Detour::Hasher);
        }
        // Nobody has guessed wrong whose user could not be looked up.
        if is_unreadable.get() && matches!(step, Step::Done(Err(_))) {
            return refuse(ReasonCode::ServerUnavailable);
        }
        if visit.awaits_hooks(&step) {
            return Err(Detour::Hooks);
        }
        let step = visit.after_hooks(step);
        self.note_attempt(visit, (&guest, &names), &step);
        Ok(step)
    }
}

/// What a lock guards is whole at all times.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

#[cfg(test)]
mod tests;
