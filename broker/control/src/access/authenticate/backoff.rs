//! Login back-off: recording attempts and blocking repeated failures.

use std::borrow::Cow;
use std::sync::{Condvar, Mutex};
use std::time::Instant;

use broker_access::{Attempt, AuthRequest, Fingerprint, LoginBackoff, Reservation, Step};

use super::{AuthJob, Worker};
use crate::sync::locked;

/// The login back-off that all workers share.
pub(super) struct SharedBackoff {
    backoff: Mutex<LoginBackoff>,
    /// Notified when a [`Turn`] ends.
    released: Condvar,
    /// The origin of the back-off's clock.
    started: Instant,
}

/// A running password check, which ends when this is dropped.
pub(super) struct Turn<'a> {
    shared: &'a SharedBackoff,
    reservation: Reservation,
}

impl Worker {
    /// If `step` is a verdict, records it in the provider counters and the login back-off.
    pub(super) fn record_attempt(
        &self,
        job: &AuthJob,
        (auth, names): (&AuthRequest<'_>, &[Cow<'_, str>]),
        step: &Step,
    ) {
        if job.hooks.is_unchecked() {
            return;
        }
        if let (Step::Done(verdict), None) = (step, job.hooks.without_chain) {
            job.access
                .record_authentication(&job.progress, verdict.is_ok());
        }
        match step {
            Step::Done(Ok(grant)) => {
                if let Some(name) = job.access.chain.verified_name(auth, &job.progress, grant) {
                    locked(&self.backoff.backoff).record_success(&attempt(auth, &name));
                }
            }
            // An attempt without a password is not a guess.
            Step::Done(Err(refusal)) if refusal.is_password_guess && auth.has_secret() => {
                self.backoff
                    .record_failure(auth, names, self.guess(job, auth));
            }
            Step::Done(Err(_)) | Step::Ask(..) | Step::Challenge(..) => {}
        }
    }

    /// Identifies what a failed login has tested. `None` if every failure counts: SCRAM proofs differ each time, and a hook
    /// or a backend that judges the password may accept it later, as with one-time codes.
    fn guess(&self, job: &AuthJob, auth: &AuthRequest<'_>) -> Option<Fingerprint> {
        if job.hooks.is_answered {
            return None;
        }
        let password = auth.password.filter(|_| auth.step.is_none())?;
        let name = auth.name();
        let accounts = job.access.chain.backend_accounts(auth, &job.progress)?;
        let mut fields = vec![name.as_bytes(), password, &accounts[..]];
        fields.extend(job.mismatches.iter().map(|check| &check.0[..]));
        Some(self.fingerprints.of(&fields))
    }
}

impl SharedBackoff {
    pub(super) fn new(backoff: LoginBackoff) -> Self {
        Self {
            backoff: Mutex::new(backoff),
            released: Condvar::new(),
            started: Instant::now(),
        }
    }

    /// Blocks while the checks on other threads could start a delay for this login; `None` after `deadline`.
    pub(super) fn wait_for_turn(
        &self,
        auth: &AuthRequest<'_>,
        names: &[Cow<'_, str>],
        deadline: Instant,
    ) -> Option<Turn<'_>> {
        let attempts: Vec<_> = names.iter().map(|name| attempt(auth, name)).collect();
        let mut backoff = locked(&self.backoff);
        loop {
            if let Some(reservation) = backoff.reserve(&attempts, self.now()) {
                return Some(Turn {
                    shared: self,
                    reservation,
                });
            }
            let left = deadline.checked_duration_since(Instant::now())?;
            backoff = self.released.wait_timeout(backoff, left).ok()?.0;
        }
    }

    /// Whether earlier failed logins still block this attempt.
    pub(super) fn is_backing_off(&self, auth: &AuthRequest<'_>, names: &[Cow<'_, str>]) -> bool {
        let (mut backoff, now) = (locked(&self.backoff), self.now());
        let mut names = names.iter();
        names.any(|name| !backoff.wait(&attempt(auth, name), now).is_zero())
    }

    /// Records a failed login for every account name that the password may have been checked against.
    fn record_failure(
        &self,
        auth: &AuthRequest<'_>,
        names: &[Cow<'_, str>],
        guess: Option<Fingerprint>,
    ) {
        let (mut backoff, now) = (locked(&self.backoff), self.now());
        if guess.is_some_and(|guess| !backoff.is_new_guess(guess, now)) {
            return;
        }
        backoff.record_failure(&attempt(auth, &names[0]), now);
        for name in &names[1..] {
            backoff.record_additional_failure(&attempt(auth, name), now);
        }
    }

    fn now(&self) -> wire_message::Instant {
        wire_message::Instant::ZERO + self.started.elapsed()
    }
}

impl Drop for Turn<'_> {
    fn drop(&mut self) {
        locked(&self.shared.backoff).release(core::mem::take(&mut self.reservation));
        self.shared.released.notify_all();
    }
}

fn attempt<'a>(auth: &AuthRequest<'_>, name: &'a str) -> Attempt<'a> {
    let address = auth.peer.ip();
    Attempt { name, address }
}
