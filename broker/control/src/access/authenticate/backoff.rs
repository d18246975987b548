//! Login back-off: recording attempts and blocking repeated failures.

use std::borrow::Cow;

use broker_access::{Attempt, AuthRequest, Step};

use super::{AuthJob, Worker, locked};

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
                    locked(&self.backoff).record_success(&attempt(auth, &name));
                }
            }
            // An attempt without a password is not a guess.
            Step::Done(Err(refusal)) if refusal.is_password_guess && auth.has_secret() => {
                self.record_failure(auth, names);
            }
            Step::Done(Err(_)) | Step::Ask(..) | Step::Challenge(..) => {}
        }
    }

    /// Whether earlier failed logins still block this attempt.
    pub(super) fn is_backing_off(&self, auth: &AuthRequest<'_>, names: &[Cow<'_, str>]) -> bool {
        let (mut backoff, now) = (locked(&self.backoff), self.now());
        let mut names = names.iter();
        names.any(|name| !backoff.wait(&attempt(auth, name), now).is_zero())
    }

    /// Records a failed login for every account name that the password may have been checked against.
    fn record_failure(&self, auth: &AuthRequest<'_>, names: &[Cow<'_, str>]) {
        let (mut backoff, now) = (locked(&self.backoff), self.now());
        backoff.record_failure(&attempt(auth, &names[0]), now);
        for name in &names[1..] {
            backoff.record_additional_failure(&attempt(auth, name), now);
        }
    }

    fn now(&self) -> wire_message::Instant {
        wire_message::Instant::ZERO + self.started.elapsed()
    }
}

fn attempt<'a>(auth: &AuthRequest<'_>, name: &'a str) -> Attempt<'a> {
    let address = auth.peer.ip();
    Attempt { name, address }
}
