//! One backend: its threads, what waits for them, and what is remembered of its answers.

use core::fmt;
use core::num::NonZeroUsize;
use core::time::Duration;
use std::io;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Instant;

use broker_access::{Answer, Breaker, Request};
use ring::rand::{self, SystemRandom};
use shard_table::Recent;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tracing::{info, warn};
use wire_message::Seed;

use crate::failure::Failure;
use crate::figures::Tally;
use crate::jwks::Jwks;
use crate::line::Line;
use crate::service::Service;

pub use crate::figures::BackendFigures;

/// Questions that wait for a thread. Full: the next has no answer.
const WAITING_MAX: usize = 4096;

/// Questions of those who can wait, and wait before they ask if there are as many: fewer than [`WAITING_MAX`], so that
/// nothing is refused because many come at once.
const PLACES_MAX: usize = 1024;

/// Time between two complaints about answers that can't be used: clients may be able to cause them.
const COMPLAINT_INTERVAL: Duration = Duration::from_mins(1);

/// How a backend is asked.
#[derive(Clone, Debug)]
pub struct BackendSettings {
    /// What it is called in the log and in figures.
    pub name: Box<str>,
    /// Questions that may be out at once.
    pub questions_max: NonZeroUsize,
    /// Time in which it has to answer.
    pub timeout: Duration,
    /// Answers that are remembered at the most.
    pub cache_max: usize,
    /// For how long; zero: not at all. Those that allow something until a certain time never are.
    pub cache_ttl: Duration,
    /// Whether those are remembered that allow nothing.
    pub remembers_denials: bool,
    /// Where it is, and what it speaks.
    pub service: Service,
}

/// What happens with an answer; `None`: there is none. Called once, maybe before [`Backend::ask`] returns; it
/// must not wait.
pub type Then = Box<dyn FnOnce(Option<Answer>) + Send>;

/// Something to ask.
pub struct Question {
    /// What.
    pub request: Request,
    /// After that nobody wants to know.
    pub deadline: Instant,
    /// And then.
    pub then: Then,
}

/// The right to ask, see [`Backend::place`].
#[derive(Debug, Default)]
pub struct Place {
    _permit: Option<OwnedSemaphorePermit>,
}

/// One backend.
pub struct Backend {
    waiting: SyncSender<Asked>,
    /// One for each backend, so that a slow one keeps nobody from asking others.
    places: Arc<Semaphore>,
    desk: Arc<Desk>,
}

/// A question, and under what its answer is remembered.
type Asked = (Question, [u8; 32]);

/// What the threads have in common.
struct Desk {
    settings: BackendSettings,
    questions: Mutex<Receiver<Asked>>,
    /// Answers and when they came.
    answers: Mutex<Recent<[u8; 32], (Instant, Answer)>>,
    /// How often they were forgotten: an answer that was on its way then is not remembered.
    clearances: AtomicU64,
    /// The keys that it publishes, if it is a JWKS endpoint.
    keys: Mutex<Jwks>,
    breaker: Mutex<Breaker>,
    /// Held by the thread that looks whether somebody is there.
    checking: Mutex<()>,
    /// When somebody last complained of an answer.
    complained: Mutex<Option<Instant>>,
    /// The start of the breaker's clock.
    opened: Instant,
    tally: Tally,
}

impl Backend {
    /// Starts the threads. Nothing is sent yet.
    ///
    /// # Errors
    ///
    /// If there are too many threads, or no randomness.
    pub fn open(settings: BackendSettings) -> io::Result<Self> {
        let (waiting, questions) = sync_channel(WAITING_MAX);
        let secret = rand::generate::<[u8; 8]>(&SystemRandom::new());
        let secret =
            secret.map_err(|_| io::Error::other("the system's random number generator failed"))?;
        let seed = Seed(u64::from_ne_bytes(secret.expose()));
        let threads = settings.questions_max.get();
        let lines = Line::all(&settings.service, threads, settings.timeout)?;
        let desk = Arc::new(Desk {
            questions: Mutex::new(questions),
            complained: Mutex::default(),
            keys: Mutex::default(),
            answers: Mutex::new(Recent::new(settings.cache_max, seed)),
            breaker: Mutex::default(),
            clearances: AtomicU64::default(),
            checking: Mutex::default(),
            opened: Instant::now(),
            tally: Tally::default(),
            settings,
        });
        for (number, line) in lines.into_iter().enumerate() {
            let desk = Arc::clone(&desk);
            std::thread::Builder::new()
                .name(format!("backend-{number}"))
                .spawn(move || desk.serve(line))?;
        }
        let places = Arc::new(Semaphore::new(PLACES_MAX));
        Ok(Self {
            waiting,
            places,
            desk,
        })
    }

    /// Asks, and has the answer told. Never waits.
    pub fn ask(&self, question: Question) {
        let key = question.request.digest();
        if let Some(answer) = self.desk.remembered(&question.request, key) {
            self.desk.tally.remembered();
            return (question.then)(Some(answer));
        }
        if self.desk.breaker().rests(self.desk.now()) {
            return self.desk.leave(question, key);
        }
        match self.waiting.try_send((question, key)) {
            Ok(()) => {}
            Err(
                TrySendError::Full((question, key)) | TrySendError::Disconnected((question, key)),
            ) => self.desk.leave(question, key),
        }
    }

    /// Takes over the published keys that another one knows, for as long as nobody answers. Nothing happens if that one
    /// believes other certificates.
    pub fn inherit_keys(&self, former: &Self) {
        let services = (&self.desk.settings.service, &former.desk.settings.service);
        if let (Service::Http(site), Service::Http(before)) = services
            && site.trust == before.trust
        {
            let known = locked(&former.desk.keys).clone();
            *locked(&self.desk.keys) = known;
        }
    }

    /// Forgets what it has said about rights.
    pub fn forget_rights(&self) {
        // Others remember yes only, and are asked for something else.
        if self.desk.settings.remembers_denials {
            let mut answers = locked(&self.desk.answers);
            self.desk.clearances.fetch_add(1, Ordering::Relaxed);
            answers.clear();
        }
    }

    /// Waits until few enough are asking who can wait. Whoever has a place keeps it until he is answered.
    pub async fn place(&self) -> Place {
        // Nobody closes it.
        let permit = Arc::clone(&self.places).acquire_owned().await.ok();
        Place { _permit: permit }
    }

    /// What it is called.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.desk.settings.name
    }

    /// What has come of all questions.
    #[must_use]
    pub fn figures(&self) -> BackendFigures {
        self.desk.tally.figures(!self.desk.breaker().is_open())
    }
}

impl Desk {
    /// The work of one thread.
    fn serve(&self, mut line: Line) {
        loop {
            // Held while nothing comes: who gets it next is the next to work.
            let asked = {
                let questions = locked(&self.questions);
                let patience = self.breaker().check_after(self.now());
                questions.recv_timeout(patience)
            };
            let (question, key) = match asked {
                Ok(asked) => asked,
                Err(RecvTimeoutError::Timeout) => {
                    self.check(&mut line);
                    continue;
                }
                Err(RecvTimeoutError::Disconnected) => return,
            };
            // Somebody may have asked the same meanwhile.
            if let Some(answer) = self.remembered(&question.request, key) {
                self.tally.remembered();
                (question.then)(Some(answer));
                continue;
            }
            let clearances = self.clearances.load(Ordering::Relaxed);
            let mut answer = self.answer(&question, &mut line);
            if let (Request::Keys(_, is_refetch), Some(Answer::Keys(keys))) =
                (&question.request, &mut answer)
            {
                let (name, fetched) = (&self.settings.name, Arc::clone(keys));
                *keys = locked(&self.keys).update(name, key, fetched, *is_refetch);
            }
            if let Some(answer) = &answer {
                self.remember(key, answer, clearances);
            }
            (question.then)(answer.or_else(|| self.outdated(&question.request, key)));
        }
    }

    /// Looks whether somebody is there, so that it need not be a client that finds out.
    fn check(&self, line: &mut Line) {
        // One that hangs keeps one thread busy with that, and no more.
        let Ok(_alone) = self.checking.try_lock() else {
            return;
        };
        // The first question after a pause is a client's: its answer counts for more.
        if !self.breaker().rests(self.now()) {
            let failure = line.check(self.settings.timeout).err();
            let failure = failure.filter(|failure| !failure.is_answer());
            self.note_by(failure.as_ref(), Breaker::note_check);
        }
    }

    /// Does not ask. What was known before may do.
    fn leave(&self, question: Question, key: [u8; 32]) {
        self.tally.unasked();
        (question.then)(self.outdated(&question.request, key));
    }

    fn answer(&self, question: &Question, line: &mut Line) -> Option<Answer> {
        let left = question.deadline.saturating_duration_since(Instant::now());
        if left.is_zero() || !self.breaker().permits(self.now()) {
            self.tally.unasked();
            return None;
        }
        let begun = Instant::now();
        let answer = line.ask(&question.request, left.min(self.settings.timeout));
        self.tally.asked(begun.elapsed(), answer.is_ok());
        match answer {
            Ok(answer) => {
                self.note(None);
                Some(answer)
            }
            Err(failure) if failure.is_answer() => {
                self.note(None);
                self.complain(&failure);
                Some(Answer::Unusable)
            }
            // It had less time than it may take.
            Err(Failure::Timeout) if left < self.settings.timeout => None,
            Err(failure) => {
                self.note(Some(&failure));
                None
            }
        }
    }

    /// Keeps in mind whether there was an answer, and tells when that changes.
    fn note(&self, failure: Option<&Failure>) {
        self.note_by(failure, Breaker::note);
    }

    fn note_by(
        &self,
        failure: Option<&Failure>,
        note: fn(&mut Breaker, bool, wire_message::Instant),
    ) {
        let (before, after) = {
            let mut breaker = self.breaker();
            let before = breaker.is_open();
            note(&mut breaker, failure.is_none(), self.now());
            (before, breaker.is_open())
        };
        let backend = &*self.settings.name;
        match failure {
            Some(reason) if after && !before => {
                warn!(code = "backend_down", backend, %reason, "A backend does not answer; requests to it are reduced");
            }
            None if before && !after => {
                info!(code = "backend_up", backend, "A backend has recovered");
            }
            Some(_) | None => {}
        }
    }

    /// Tells that answers can't be used, now and then.
    fn complain(&self, reason: &Failure) {
        let mut complained = locked(&self.complained);
        if complained.is_none_or(|last| last.elapsed() >= COMPLAINT_INTERVAL) {
            *complained = Some(Instant::now());
            let backend = &*self.settings.name;
            warn!(code = "backend_unusable", backend, %reason, "A backend's response is unusable, so a client is refused");
        }
    }

    fn remembered(&self, request: &Request, key: [u8; 32]) -> Option<Answer> {
        if matches!(request, Request::Keys(_, true)) && locked(&self.keys).may_refetch() {
            return None;
        }
        let mut answers = locked(&self.answers);
        let (since, answer) = answers.find(key)?;
        (since.elapsed() < self.settings.cache_ttl).then(|| answer.clone())
    }

    /// Keys that were good before are better than none.
    fn outdated(&self, request: &Request, key: [u8; 32]) -> Option<Answer> {
        if !matches!(request, Request::Keys(..)) {
            return None;
        }
        locked(&self.keys).known(key).map(Answer::Keys)
    }

    /// `clearances`: as many as there were when it was asked.
    fn remember(&self, key: [u8; 32], answer: &Answer, clearances: u64) {
        let lasts = match answer {
            Answer::Allow(grant) | Answer::Kept(_, grant) => grant.expires_at.is_none(),
            Answer::Keys(_) | Answer::Rules(_) | Answer::User(_) => true,
            Answer::Deny | Answer::Ignore => self.settings.remembers_denials,
            Answer::Unusable => false,
        };
        if lasts && !self.settings.cache_ttl.is_zero() {
            let mut answers = locked(&self.answers);
            if self.clearances.load(Ordering::Relaxed) == clearances {
                answers.insert(key, (Instant::now(), answer.clone()));
            }
        }
    }

    fn breaker(&self) -> MutexGuard<'_, Breaker> {
        locked(&self.breaker)
    }

    fn now(&self) -> wire_message::Instant {
        wire_message::Instant::ZERO + self.opened.elapsed()
    }
}

/// What a lock guards is whole at all times.
fn locked<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}

impl fmt::Debug for Backend {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut backend = f.debug_struct("Backend");
        backend.field("settings", &self.desk.settings);
        backend.finish_non_exhaustive()
    }
}
