//! The last step of authentication: calling the hooks for a client that no authenticator recognizes.

use std::sync::Arc;

use broker_access::{Refusal, Step};
use shard_engine::{Access as _, AuthDecision, Credentials, Grant};
use wire_mqtt::ReasonCode;

use super::{AuthJob, Worker};
use crate::access::chain::{AccessChain, unauthenticated};
use crate::access::hooks::{Decision, HookOutcome};
use crate::clock::wall_time;

/// The hook-related state of a job.
#[derive(Debug, Default)]
pub(super) struct HookProgress {
    /// The policy's verdict if the authenticator chain is skipped; `None` if the chain runs.
    pub(super) without_chain: Option<Result<(), ReasonCode>>,
    /// Whether the hooks have answered.
    pub(super) is_answered: bool,
    decision: Option<Decision>,
}

impl HookProgress {
    /// The state of a new job. `is_accepted` means that the policy has accepted the client, and the shard needs only its
    /// attributes.
    pub(super) fn new(access: &AccessChain, credentials: &Credentials, is_accepted: bool) -> Self {
        let verdict = || {
            let principal = unauthenticated(credentials);
            access
                .policy
                .authenticate(&principal, credentials.kind, wall_time())
        };
        // Without hooks, every other job that a shard submits needs the chain.
        let is_hooked = access.hooks.is_some() && credentials.reauth_attributes.is_none();
        let without_chain = match is_hooked.then(verdict) {
            _ if is_accepted => Some(Ok(())),
            // [v5 4.12.0-1]: no authenticator runs, so the method is unsupported.
            Some(AuthDecision::Accept) if credentials.step.is_some() => {
                Some(Err(ReasonCode::BadAuthenticationMethod))
            }
            Some(AuthDecision::Accept) => Some(Ok(())),
            Some(AuthDecision::Refuse(reason)) => Some(Err(reason)),
            Some(AuthDecision::Defer) | None => None,
        };
        Self {
            without_chain,
            ..Self::default()
        }
    }

    /// The policy's verdict as a final step, if the chain is skipped.
    pub(super) fn step_without_chain(&self) -> Option<Step> {
        let verdict = self.without_chain?.map(|()| Grant::default());
        Some(Step::Done(verdict.map_err(|reason| Refusal {
            reason,
            is_password_guess: false,
        })))
    }

    /// Whether neither the chain nor a hook has checked the credentials.
    pub(super) const fn is_unchecked(&self) -> bool {
        self.without_chain.is_some() && self.decision.is_none()
    }

    /// The reason for a denial that did not come from the chain.
    pub(super) fn deny_reason(&self) -> Option<String> {
        match &self.decision {
            Some(Decision { by, outcome }) if *outcome == HookOutcome::Deny => {
                Some(format!("{by} refuses it"))
            }
            Some(Decision { by, outcome }) if *outcome == HookOutcome::Failed => {
                Some(format!("{by} has failed"))
            }
            Some(_) => None,
            None => matches!(self.without_chain, Some(Err(_)))
                .then(|| "no authenticator, plugin or ExHook server accepts it".to_owned()),
        }
    }
}

impl AuthJob {
    /// Whether the hooks must be called before `step` takes effect.
    pub(super) fn awaits_hooks(&self, step: &Step) -> bool {
        let is_undecided = match (self.hooks.without_chain, step) {
            (Some(verdict), _) => verdict != Err(ReasonCode::Banned),
            (None, Step::Done(Err(_))) => self.access.chain.name_at(&self.progress).is_none(),
            (None, Step::Done(Ok(_)) | Step::Ask(..) | Step::Challenge(..)) => false,
        };
        let hooks = self.access.authenticating_hooks(&self.credentials);
        is_undecided && !self.hooks.is_answered && hooks.is_some()
    }

    /// Replaces `step` with the hooks' decision, if there is one.
    pub(super) fn after_hooks(&self, step: Step) -> Step {
        let Some(Decision { outcome, .. }) = self.hooks.decision else {
            return step;
        };
        Step::Done(match outcome {
            HookOutcome::Allow | HookOutcome::Superuser => Ok(Grant {
                is_user: self.credentials.username.is_some(),
                superuser: outcome == HookOutcome::Superuser,
                ..Grant::default()
            }),
            HookOutcome::Deny => Err(Refusal {
                reason: ReasonCode::NotAuthorized,
                is_password_guess: true,
            }),
            HookOutcome::Failed => Err(Refusal::without_guess(ReasonCode::ServerUnavailable)),
        })
    }
}

impl Worker {
    /// Calls the hooks in a task, then requeues the job.
    pub(super) fn call_hooks(self: &Arc<Self>, mut job: AuthJob) {
        let worker = Arc::clone(self);
        let runtime = job.runtime.clone();
        let task = async move {
            if let Some(hooks) = job.access.hooks.clone() {
                let is_allowed = job.hooks.without_chain == Some(Ok(()));
                let decision = hooks.authenticate(job.credentials.clone(), is_allowed);
                job.hooks.decision = decision.await;
            }
            job.hooks.is_answered = true;
            worker.enqueue(job, |queues| &queues.fast);
        };
        drop(runtime.map(|runtime| runtime.spawn(task)));
    }
}
