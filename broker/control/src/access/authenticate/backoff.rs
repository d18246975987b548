//! Counting wrong passwords.

use std::borrow::Cow;

use broker_access::{Attempt, AuthRequest, Step};

use super::{AuthJob, Worker, locked};

impl Worker {
    /// Counts the verdict and a right or wrong password, if `step` is the last.
    pub(super) fn note_attempt(
        &self,
        job: &AuthJob,
        (auth, names): (&AuthRequest<'_>, &[Cow<'_, str>]),
        step: &Step,
    ) {
        if job.hooks.is_unchecked() {
            return;
        }
        if let (Step::Done(verdict), None) = (step, job.hooks.without_chain) {
            job.access.note_client(&job.progress, verdict.is_ok());
        }
        match step {
            Step::Done(Ok(grant)) => {
                if let Some(name) = job.access.chain.proved(auth, &job.progress, grant) {
                    locked(&self.backoff).note_right(&attempt(auth, &name));
                }
            }
            // Without a password nothing was guessed.
            Step::Done(Err(refusal)) if refusal.is_guess && auth.has_secret() => {
                self.note_guess(auth, names);
            }
            Step::Done(Err(_)) | Step::Ask(..) | Step::Challenge(..) => {}
        }
    }

    /// Whether wrong passwords came before.
    pub(super) fn has_to_wait(&self, auth: &AuthRequest<'_>, names: &[Cow<'_, str>]) -> bool {
        let (mut backoff, now) = (locked(&self.backoff), self.now());
        let mut names = names.iter();
        names.any(|name| !backoff.wait(&attempt(auth, name), now).is_zero())
    }

    /// Counts a wrong password for each name that it may have been for.
    fn note_guess(&self, auth: &AuthRequest<'_>, names: &[Cow<'_, str>]) {
        let (mut backoff, now) = (locked(&self.backoff), self.now());
        backoff.note_wrong(&attempt(auth, &names[0]), now);
        for name in &names[1..] {
            backoff.note_also_wrong(&attempt(auth, name), now);
        }
    }

    fn now(&self) -> wire_message::Instant {
        wire_message::Instant::ZERO + self.opened.elapsed()
    }
}

fn attempt<'a>(auth: &AuthRequest<'_>, name: &'a str) -> Attempt<'a> {
    let address = auth.peer.ip();
    Attempt { name, address }
}
