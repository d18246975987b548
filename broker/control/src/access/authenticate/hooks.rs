//! The last step of a job: asking the hooks about a client that no authenticator knows.

use std::sync::Arc;

use broker_access::{Refusal, Step};
use shard_engine::{Access as _, AuthDecision, Credentials, Grant};
use wire_mqtt::ReasonCode;

use super::{AuthJob, Worker};
use crate::access::chain::{AccessChain, unauthenticated};
use crate::access::hooks::{Decision, HookOutcome};
use crate::clock::wall_time;

/// How far a job has come with the hooks.
#[derive(Debug, Default)]
pub(super) struct HookProgress {
    /// What the policy says without the chain; `None`: the chain is asked.
    pub(super) without_chain: Option<Result<(), ReasonCode>>,
    /// Whether the hooks have answered.
    is_answered: bool,
    decision: Option<Decision>,
}

impl HookProgress {
    /// That of a new job. `is_known`: the policy has accepted the client, and asks only for its attributes.
    pub(super) fn new(access: &AccessChain, credentials: &Credentials, is_known: bool) -> Self {
        let word = || {
            let who = unauthenticated(credentials);
            access.policy.welcome(&who, credentials.proof, wall_time())
        };
        // Without hooks, shards ask only about clients for the chain.
        let is_hooked = access.hooks.is_some() && credentials.known.is_none();
        let without_chain = match is_hooked.then(word) {
            _ if is_known => Some(Ok(())),
            // [v5 4.12.0-1]: nobody is asked who could know the method.
            Some(AuthDecision::Accept) if credentials.step.is_some() => {
                Some(Err(ReasonCode::BadAuthenticationMethod))
            }
            Some(AuthDecision::Accept) => Some(Ok(())),
            Some(AuthDecision::Refuse(reason)) => Some(Err(reason)),
            Some(AuthDecision::Ask) | None => None,
        };
        Self {
            without_chain,
            ..Self::default()
        }
    }

    /// The step that stands for the chain's, if that is not asked.
    pub(super) fn step_without_chain(&self) -> Option<Step> {
        let verdict = self.without_chain?.map(|()| Grant::default());
        Some(Step::Done(verdict.map_err(|reason| Refusal {
            reason,
            is_guess: false,
        })))
    }

    /// Whether nobody has looked at the client's credentials.
    pub(super) const fn is_unchecked(&self) -> bool {
        self.without_chain.is_some() && self.decision.is_none()
    }

    /// Why the client is refused, if the chain does not explain it.
    pub(super) fn why(&self) -> Option<String> {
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
    /// Whether the hooks have to be asked before `step` counts.
    pub(super) fn awaits_hooks(&self, step: &Step) -> bool {
        let is_open = match (self.hooks.without_chain, step) {
            (Some(word), _) => word != Err(ReasonCode::Banned),
            (None, Step::Done(Err(_))) => self.access.chain.name_at(&self.progress).is_none(),
            (None, Step::Done(Ok(_)) | Step::Ask(..) | Step::Challenge(..)) => false,
        };
        let hooks = self.access.authenticating_hooks(&self.credentials);
        is_open && !self.hooks.is_answered && hooks.is_some()
    }

    /// `step`, or what the hooks have decided instead.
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
            HookOutcome::Deny | HookOutcome::Failed => Err(Refusal {
                reason: ReasonCode::NotAuthorized,
                is_guess: outcome == HookOutcome::Deny,
            }),
        })
    }
}

impl Worker {
    /// Asks the hooks, and then has the client wait in line again.
    pub(super) fn ask_hooks(self: &Arc<Self>, mut job: AuthJob) {
        let worker = Arc::clone(self);
        let runtime = job.runtime.clone();
        let asked = async move {
            if let Some(hooks) = job.access.hooks.clone() {
                let is_allowed = job.hooks.without_chain == Some(Ok(()));
                let asked = hooks.authenticate(job.credentials.clone(), is_allowed);
                job.hooks.decision = asked.await;
            }
            job.hooks.is_answered = true;
            worker.pass_on(job).await;
        };
        drop(runtime.map(|runtime| runtime.spawn(asked)));
    }

    /// A full line is answered by a blocking send, which a task must not make.
    async fn pass_on(self: Arc<Self>, job: AuthJob) {
        if let Err(error) = job.queues.quick.clone().try_send(job) {
            let (super::TrySendError::Full(job) | super::TrySendError::Disconnected(job)) = error;
            let refuse = move || self.answer(&job, None, Err(ReasonCode::ServerBusy));
            // It fails only when the process ends.
            _ = tokio::task::spawn_blocking(refuse).await;
        }
    }
}
