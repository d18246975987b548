//! Clients that have to prove who they are: checked on threads of their own.
//!
//! Passwords are slow to check on purpose. Whoever waits for that keeps nobody else waiting: shards go
//! on, and so does this side: see `authenticate/hasher.rs`. Who brings something else, such as a token, does not stand in line with them.
//! Backends are asked on threads of theirs, and a client that waits for one has none of ours. What can't be checked in time is told to
//! come again, and so is who has guessed too often.

mod backoff;
mod counters;
mod hasher;
mod hooks;
mod queues;

use core::cell::Cell;
use core::num::NonZeroUsize;
use core::time::Duration;
use std::io;
use std::sync::mpsc::{Receiver, SyncSender, TrySendError};
use std::sync::{Arc, Mutex};
use std::time::Instant;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use broker_access::{AuthContext, BackoffSettings, LoginBackoff, Progress, Refusal, Step};
use broker_backends::Question;
use shard_engine::{ClientAttributes, ConnectionKey, ControlInput, Credentials, Grant};
use tokio::runtime::Handle;
use tokio::sync::mpsc;
use tracing::error;
use wire_message::{Seed, ShardId};
use wire_mqtt::ReasonCode;

use super::chain::{AccessChain, auth_request};
use super::denials::{Denials, refused};
use crate::clock::wall_time;
use crate::rng::random_bytes;
use crate::sync::locked;

pub(crate) use counters::AuthCounters;
pub use counters::AuthStats;
use hasher::Hasher;
use hooks::HookProgress;
use queues::Queues;

/// Longest password that is looked at, and longest user name, bytes: a token may be long. More: it is wrong.
const SECRET_BYTES_MAX: usize = 16 << 10;

/// How clients are checked.
#[derive(Clone, Debug)]
pub struct AuthSettings {
    /// Threads that hash passwords, and as many for all that takes less.
    pub threads: NonZeroUsize,
    /// Time in which a client gets an answer.
    pub timeout: Duration,
    /// What wrong passwords cost.
    pub backoff: BackoffSettings,
}

/// Where clients are checked.
pub(crate) struct AuthWorkers {
    queues: Queues,
    counters: Arc<AuthCounters>,
    access: AccessChain,
    denials: Denials,
    timeout: Duration,
}

/// A client that waits.
struct AuthJob {
    shard: ShardId,
    connection: ConnectionKey,
    credentials: Credentials,
    /// What can be said of it before it has proved anything, once somebody has looked.
    attributes: Option<ClientAttributes>,
    access: AccessChain,
    progress: Progress,
    hooks: HookProgress,
    /// Where hooks are asked.
    runtime: Option<Handle>,
    /// Where it waits again when a backend has answered, or a password has to be hashed.
    queues: Queues,
    /// After that it has waited too long.
    deadline: Instant,
}

/// Who has to look at a client before its next step.
enum Delegate {
    Hasher,
    Hooks,
}

type Answers = mpsc::Sender<(ShardId, ControlInput)>;

/// What the threads have in common.
struct Worker {
    answers: Answers,
    denials: Denials,
    backoff: Mutex<LoginBackoff>,
    /// The start of the back-off's clock.
    opened: Instant,
    /// Chance that stays the same: as long as there is a data folder, if there is one.
    secret: [u8; 32],
    counters: Arc<AuthCounters>,
}

impl AuthWorkers {
    /// Starts the threads; they end when this is dropped.
    pub(crate) fn open(
        settings: AuthSettings,
        access: AccessChain,
        answers: &Answers,
        denials: Denials,
    ) -> io::Result<Self> {
        let (queues, [jobs, passwords]) = Queues::new();
        let counters = Arc::new(AuthCounters::default());
        // Clients choose what is looked up.
        let seed = Seed(u64::from_ne_bytes(random_bytes()?));
        let secret = access.dynamic.secret.0;
        let worker = Arc::new(Worker {
            answers: answers.clone(),
            denials: denials.clone(),
            backoff: Mutex::new(LoginBackoff::new(settings.backoff, seed)),
            opened: Instant::now(),
            secret: match secret {
                Some(secret) => secret,
                None => random_bytes()?,
            },
            counters: Arc::clone(&counters),
        });
        for number in 0..settings.threads.get() {
            let hasher = Hasher::start(number)?;
            for (name, queue, hasher) in [
                ("access", &jobs, None),
                ("password", &passwords, Some(hasher)),
            ] {
                let (worker, queue) = (Arc::clone(&worker), Arc::clone(queue));
                std::thread::Builder::new()
                    .name(format!("{name}-{number}"))
                    .spawn(move || worker.serve(&queue, hasher.as_ref()))?;
            }
        }
        Ok(Self {
            queues,
            counters,
            access,
            denials,
            timeout: settings.timeout,
        })
    }

    /// Those to whom clients prove themselves now.
    pub(crate) const fn access_chain(&self) -> &AccessChain {
        &self.access
    }

    /// What has come of all jobs.
    pub(crate) fn counters(&self) -> Arc<AuthCounters> {
        Arc::clone(&self.counters)
    }

    /// Has others prove themselves to these from now on.
    pub(crate) fn change(&mut self, access: AccessChain) {
        self.access = access;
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
            let verdict = self.counters.count(Err(ReasonCode::BadUserNameOrPassword));
            return Some(self.answer(connection, &credentials, verdict));
        }
        let (access, known) = (&self.access, self.access.welcome(&credentials));
        let is_hooked = access.authenticating_hooks(&credentials).is_some();
        if let Some(known) = known.filter(|known| known.is_err() || !is_hooked) {
            let describe =
                |()| access.describe(&credentials, &Progress::default(), Grant::default());
            return Some(self.answer(connection, &credentials, known.and_then(describe)));
        }
        let job = AuthJob {
            hooks: HookProgress::new(access, &credentials, known.is_some()),
            runtime: Handle::try_current().ok(),
            shard,
            connection,
            credentials,
            attributes: None,
            access: self.access.clone(),
            progress: Progress::default(),
            queues: self.queues.clone(),
            deadline: Instant::now() + self.timeout,
        };
        let (TrySendError::Full(job) | TrySendError::Disconnected(job)) =
            self.queues.quick.try_send(job).err()?;
        let verdict = self.counters.count(Err(ReasonCode::ServerBusy));
        Some(self.answer(connection, &job.credentials, verdict))
    }

    /// An answer that is due at once.
    fn answer(
        &self,
        connection: ConnectionKey,
        credentials: &Credentials,
        verdict: Result<Grant, ReasonCode>,
    ) -> ControlInput {
        if let Err(reason) = &verdict {
            let event = refused(&self.access, credentials, None, *reason);
            self.denials.tell(event);
        }
        ControlInput::Authenticated {
            connection,
            verdict,
        }
    }
}

impl Worker {
    /// The work of one thread, for those who wait in a line.
    fn serve(self: &Arc<Self>, queue: &Mutex<Receiver<AuthJob>>, hasher: Option<&Hasher>) {
        loop {
            // Held while nothing comes: who gets it next is the next to work.
            let job = locked(queue).recv();
            let Ok(mut job) = job else { return };
            let step = match self.step(&mut job, hasher) {
                Ok(step) => step,
                Err(Delegate::Hasher) => {
                    self.have_wait(job, |queues| &queues.slow);
                    continue;
                }
                Err(Delegate::Hooks) => {
                    self.ask_hooks(job);
                    continue;
                }
            };
            match step {
                Step::Done(Ok(grant)) => {
                    let AuthJob {
                        access,
                        credentials,
                        progress,
                        ..
                    } = &job;
                    let verdict = access.describe(credentials, progress, grant);
                    self.answer(&job, None, verdict);
                }
                Step::Done(Err(refusal)) => {
                    self.answer(&job, Some(&job.progress), Err(refusal.reason));
                }
                Step::Challenge(data, memory) => {
                    let challenge = ControlInput::Challenge {
                        connection: job.connection,
                        data,
                        memory,
                    };
                    // Nobody hears it when the process ends.
                    _ = self.answers.blocking_send((job.shard, challenge));
                }
                Step::Ask(backend, request) => {
                    let backends = Arc::clone(&job.access.backends);
                    let (worker, deadline) = (Arc::clone(self), job.deadline);
                    let then = Box::new(move |answer| {
                        job.progress.hear(answer);
                        worker.have_wait(job, |queues| &queues.quick);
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
    fn have_wait(&self, job: AuthJob, queue: fn(&Queues) -> &SyncSender<AuthJob>) {
        let queue = queue(&job.queues).clone();
        if let Err(TrySendError::Full(job) | TrySendError::Disconnected(job)) = queue.try_send(job)
        {
            self.answer(&job, Some(&job.progress), Err(ReasonCode::ServerBusy));
        }
    }

    /// Tells the client's shard. Nobody hears it when the process ends. Without progress nobody had anything against what the
    /// client brings.
    fn answer(
        &self,
        job: &AuthJob,
        progress: Option<&Progress>,
        verdict: Result<Grant, ReasonCode>,
    ) {
        let verdict = self.counters.count(verdict);
        if let Err(reason) = &verdict {
            let mut event = refused(&job.access, &job.credentials, progress, *reason);
            event.why = job.hooks.why().map_or(event.why, Into::into);
            self.denials.tell(event);
        }
        let answer = ControlInput::Authenticated {
            connection: job.connection,
            verdict,
        };
        _ = self.answers.blocking_send((job.shard, answer));
    }

    /// What follows for a client.
    fn step(&self, job: &mut AuthJob, hasher: Option<&Hasher>) -> Result<Step, Delegate> {
        let refuse = |reason| {
            let is_guess = false;
            Ok(Step::Done(Err(Refusal { reason, is_guess })))
        };
        if Instant::now() >= job.deadline {
            return refuse(ReasonCode::ServerBusy);
        }
        job.attributes.get_or_insert_with(|| {
            let (credentials, rules) = (&job.credentials, &job.access.attributes);
            let known = credentials.known.clone();
            known.unwrap_or_else(|| rules.claimed(&auth_request(credentials, None)))
        });
        let auth = auth_request(&job.credentials, job.attributes.as_ref());
        let names = job.access.chain.names(&auth);
        // Also if a backend has answered: whoever guesses at many passwords at once learns nothing from that.
        if self.has_to_wait(&auth, &names) {
            return refuse(ReasonCode::ConnectionRateExceeded);
        }
        let nonce = match auth.step.map(|_| random_bytes::<18>()) {
            None => String::new(),
            Some(Ok(random)) => STANDARD_NO_PAD.encode(random),
            // What everybody could foresee would prove nothing.
            Some(Err(_)) => return refuse(ReasonCode::ServerUnavailable),
        };
        let users = &job.access.dynamic.users;
        let (is_unreadable, is_slow) = (Cell::new(false), Cell::new(false));
        let before = hasher.is_none().then(|| job.progress.clone());
        let context = AuthContext {
            now: wall_time(),
            nonce: &nonce,
            secret: &self.secret,
            dynamic: &|name: &str| {
                users.find(name).unwrap_or_else(|error| {
                    error!(code = "users_unreadable", %error, "Could not read the built-in user database");
                    is_unreadable.set(true);
                    None
                })
            },
            kept: job.access.kept,
            compare: &|kept, password| match hasher {
                Some(hasher) => hasher.compare(kept, password),
                None if kept.is_slow() => {
                    is_slow.set(true);
                    false
                }
                None => kept.is(password),
            },
        };
        let ask_chain = || job.access.chain.go_on(&auth, &mut job.progress, &context);
        let step = job.hooks.step_without_chain().unwrap_or_else(ask_chain);
        // What has come of it rests on a password that nobody has looked at.
        if let Some(before) = before.filter(|_| is_slow.get()) {
            job.progress = before;
            return Err(Delegate::Hasher);
        }
        // Nobody has guessed wrong whose user could not be looked up.
        if is_unreadable.get() && matches!(step, Step::Done(Err(_))) {
            return refuse(ReasonCode::ServerUnavailable);
        }
        if job.awaits_hooks(&step) {
            return Err(Delegate::Hooks);
        }
        let step = job.after_hooks(step);
        self.note_attempt(job, (&auth, &names), &step);
        Ok(step)
    }
}

#[cfg(test)]
pub(super) mod tests;
