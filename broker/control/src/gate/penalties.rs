//! Counting wrong passwords.

use std::borrow::Cow;

use broker_access::{Attempt, Guest, Step};

use super::{Desk, Visit, locked};

impl Desk {
    /// Counts the verdict and a right or wrong password, if `step` is the last.
    pub(super) fn note_attempt(
        &self,
        visit: &Visit,
        (guest, names): (&Guest<'_>, &[Cow<'_, str>]),
        step: &Step,
    ) {
        if visit.hooks.is_unchecked() {
            return;
        }
        if let (Step::Done(verdict), None) = (step, visit.hooks.without_chain) {
            visit.judges.note_client(&visit.progress, verdict.is_ok());
        }
        match step {
            Step::Done(Ok(grant)) => {
                if let Some(name) = visit.judges.chain.proved(guest, &visit.progress, grant) {
                    locked(&self.penalties).note_right(&attempt(guest, &name));
                }
            }
            // Without a password nothing was guessed.
            Step::Done(Err(refusal)) if refusal.is_guess && guest.has_secret() => {
                self.note_guess(guest, names);
            }
            Step::Done(Err(_)) | Step::Ask(..) | Step::Challenge(..) => {}
        }
    }

    /// Whether wrong passwords came before.
    pub(super) fn has_to_wait(&self, guest: &Guest<'_>, names: &[Cow<'_, str>]) -> bool {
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

fn attempt<'a>(guest: &Guest<'_>, name: &'a str) -> Attempt<'a> {
    let address = guest.peer.ip();
    Attempt { name, address }
}
