//! Clients that have to prove who they are: checked on threads of their own.
//!
//! Passwords are slow to check on purpose. Whoever waits for that keeps nobody else waiting: shards go
//! on, and so does this side: see `gate/hasher.rs`. Who brings something else, such as a token, does not stand in line with them.
//! Backends are asked on threads of theirs, and a client that waits for one has none of ours. What can't be checked in time is told to
//! come again, and so is who has guessed too often.

mod hasher;
mod lines;
mod tally;

use core::cell::Cell;
use core::num::NonZeroUsize;
use core::time::Duration;
use std::borrow::Cow;
use std::io;
use std::sync::mpsc::{Receiver, SyncSender, TrySendError};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use broker_access::{Attempt, Guest, Moment, Penalties, PenaltySettings, Progress, Refusal, Step};
use broker_backends::Question;
use shard_engine::{ClientAttributes, ConnectionKey, ControlInput, Credentials, Grant};
use tokio::sync::mpsc;
use tracing::error;
use wire_message::{Seed, ShardId};
use wire_mqtt::ReasonCode;

use crate::denials::{Denials, refused};
use crate::judges::{guest, wall_time};
use crate::{Judges, chance};

use hasher::Hasher;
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
    /// Where it waits again when a backend has answered, or a password has to be hashed.
    lines: Lines,
    /// After that it has waited too long.
    deadline: Instant,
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
        if let Some(verdict) = self.judges.welcome(&credentials) {
            return Some(self.answer(connection, &credentials, verdict));
        }
        let visit = Visit {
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
            let Some(step) = self.step(&mut visit, hasher) else {
                self.have_wait(visit, |lines| &lines.slow);
                continue;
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
            let event = refused(&visit.judges, &visit.credentials, progress, *reason);
            self.denials.tell(event);
        }
        let answer = ControlInput::Authenticated {
            connection: visit.connection,
            verdict,
        };
        _ = self.answers.blocking_send((visit.shard, answer));
    }

    /// What follows for a client; `None`: somebody with a hasher has to look at it.
    fn step(&self, visit: &mut Visit, hasher: Option<&Hasher>) -> Option<Step> {
        let refuse = |reason| {
            let is_guess = false;
            Some(Step::Done(Err(Refusal { reason, is_guess })))
        };
        if Instant::now() >= visit.deadline {
            return refuse(ReasonCode::ServerBusy);
        }
        let claimed = visit.attributes.get_or_insert_with(|| {
            let (credentials, rules) = (&visit.credentials, &visit.judges.attributes);
            let known = credentials.known.clone();
            known.unwrap_or_else(|| rules.claimed(&guest(credentials, None)))
        });
        let guest = guest(&visit.credentials, Some(claimed));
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
        let chain = &visit.judges.chain;
        let step = chain.go_on(&guest, &mut visit.progress, &moment);
        // What has come of it rests on a password that nobody has looked at.
        if let Some(before) = before.filter(|_| is_slow.get()) {
            visit.progress = before;
            return None;
        }
        // Nobody has guessed wrong whose user could not be looked up.
        if is_unreadable.get() && matches!(step, Step::Done(Err(_))) {
            return refuse(ReasonCode::ServerUnavailable);
        }
        if let Step::Done(verdict) = &step {
            visit.judges.note_client(&visit.progress, verdict.is_ok());
        }
        match &step {
            Step::Done(Ok(grant)) => {
                if let Some(name) = chain.proved(&guest, &visit.progress, grant) {
                    locked(&self.penalties).note_right(&attempt(&guest, &name));
                }
            }
            // Without a password nothing was guessed.
            Step::Done(Err(refusal)) if refusal.is_guess && guest.has_secret() => {
                self.note_guess(&guest, &names);
            }
            Step::Done(Err(_)) | Step::Ask(..) | Step::Challenge(..) => {}
        }
        Some(step)
    }

    /// Whether wrong passwords came before.
    fn has_to_wait(&self, guest: &Guest<'_>, names: &[Cow<'_, str>]) -> bool {
        let (mut penalties, now) = (locked(&self.penalties), self.now());
        let mut names = names.iter();
        names.any(|name| !penalties.wait(&attempt(guest, name), now).is_zero())
    }

    /// Counts a wrong password for each name that it may have been for.
    fn note_guess(&self, guest: &Guest<'_>, names: &[Cow<'_, str>]) {
        let (mut penalties, now) = (locked(&self.penalties), self.now());
        penalties.note_wrong(&attempt(guest, &names[0]), now);
        for name in &names[1..] {
            penalties.note_also_wrong(&attempt(guest, name), now);
        }
    }

    fn now(&self) -> wire_message::Instant {
        wire_message::Instant::ZERO + self.opened.elapsed()
    }
}

/// What a lock guards is whole at all times.
pub(crate) fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

fn attempt<'a>(guest: &Guest<'_>, name: &'a str) -> Attempt<'a> {
    let address = guest.peer.ip();
    Attempt { name, address }
}

#[cfg(test)]
mod tests;
