//! What clients may do where their shards can't tell: backends are asked.

use core::time::Duration;
use std::time::Instant;

use broker_access::{AuthzStep, Progress};
use broker_backends::Question;
use shard_engine::{
    Access as _, AclRequest, AclRules as _, AclTrigger, ConnectionKey, ControlInput,
    OwnedPrincipal, Permission,
};
use shard_rules::PendingVerdict;
use tokio::sync::{mpsc, oneshot};
use tokio::time::timeout;
use wire_message::ShardId;

use super::chain::AccessChain;
use super::hooks::{HookOutcome, is_unmatched};

/// Those who ask. Each backend has places for so many: others wait here, with their packets unread, for as long as they would for an
/// answer.
pub(crate) struct ExternalAuthorizer {
    answers: mpsc::Sender<(ShardId, ControlInput)>,
    /// Time in which a client gets an answer from those whom it has come to ask; then it may not.
    timeout: Duration,
}

/// What a client wants.
#[derive(Clone, Debug)]
pub(crate) struct AuthzJob {
    pub(crate) asker: OwnedPrincipal,
    pub(crate) wishes: Vec<AclRequest>,
    /// Why it is asked. What it has already it must not lose because somebody is silent.
    pub(crate) occasion: AclTrigger,
}

impl ExternalAuthorizer {
    pub(crate) const fn new(
        answers: mpsc::Sender<(ShardId, ControlInput)>,
        timeout: Duration,
    ) -> Self {
        Self { answers, timeout }
    }

    /// Waits for the verdict of a publish hook, which has its own time limit; the answer goes to the client's shard.
    pub(crate) fn await_verdict(
        &self,
        (shard, connection): (ShardId, ConnectionKey),
        pending: PendingVerdict,
    ) {
        let answers = self.answers.clone();
        tokio::spawn(async move {
            let answer = ControlInput::Hooked {
                connection,
                verdict: pending.0.await,
            };
            // Fails only when the process ends.
            _ = answers.send((shard, answer)).await;
        });
    }

    /// Has a client's wishes judged; the answer goes to its shard.
    pub(crate) fn judge(
        &self,
        access: AccessChain,
        (shard, connection): (ShardId, ConnectionKey),
        job: AuthzJob,
    ) {
        let AuthzJob {
            asker,
            wishes,
            occasion,
        } = job;
        let (mut left, answers) = (self.timeout, self.answers.clone());
        let timeout = self.timeout;
        tokio::spawn(async move {
            let mut verdicts = Vec::with_capacity(wishes.len());
            let mut lasts = access.rights_last;
            for acl_request in &wishes {
                let (verdict, is_sure) = verdict(&access, &asker, acl_request, &mut left).await;
                // One time is told for all of a packet.
                lasts = lasts.min(access.lasts(&asker, acl_request));
                let is_open = !is_sure
                    && match occasion {
                        AclTrigger::Packet => false,
                        AclTrigger::Return => verdict != Permission::Allow,
                        // Nobody would ask again about what counts as allowed.
                        AclTrigger::Review => true,
                    };
                verdicts.push(if is_open {
                    Permission::Undecided
                } else {
                    verdict
                });
                if occasion == AclTrigger::Review {
                    // Nobody waits for it, and there may be much to ask about. Whoever is silent is asked about the rest later.
                    if is_open {
                        break;
                    }
                    left = timeout;
                } else if !is_sure {
                    lasts = Duration::ZERO;
                }
            }
            let answer = ControlInput::Authorized {
                connection,
                occasion,
                verdicts,
                lasts,
            };
            // Fails only when the process ends.
            _ = answers.send((shard, answer)).await;
        });
    }
}

/// Whether the client may, and whether everybody has said so who should have. What that takes is taken from what is
/// `left`, also the time for which others stand before it: who finds no place in time has no answer.
async fn verdict(
    access: &AccessChain,
    asker: &OwnedPrincipal,
    acl_request: &AclRequest,
    left: &mut Duration,
) -> (Permission, bool) {
    let (mut progress, policy) = (Progress::default(), &access.policy);
    if access.hooks.is_some() && is_unmatched(policy, &asker.who(), &acl_request.intent()) {
        let permission = policy.permit(&asker.who(), &acl_request.intent());
        return ask_hooks(access, (asker, acl_request), (permission, true)).await;
    }
    loop {
        let (backend, request) = match access.policy.go_on(asker, acl_request, &mut progress) {
            AuthzStep::Known(permission) => {
                access.note_wish(&progress, permission);
                let verdict = (permission, !progress.is_doubtful());
                if policy.has_passed_all(&progress) {
                    return ask_hooks(access, (asker, acl_request), verdict).await;
                }
                return verdict;
            }
            AuthzStep::Ask(backend, request) => (backend, request),
        };
        let begun = Instant::now();
        let place = timeout(*left, access.backends.place(backend)).await;
        let answer = match place {
            Ok(_place) => {
                let (tell, told) = oneshot::channel();
                let question = Question {
                    request,
                    deadline: begun + *left,
                    // Whoever asked may be gone.
                    then: Box::new(move |answer| _ = tell.send(answer)),
                };
                access.backends.ask(backend, question);
                told.await.ok().flatten()
            }
            Err(_) => None,
        };
        progress.hear(answer);
        *left = left.saturating_sub(begun.elapsed());
    }
}

/// What the hooks make of the verdict on a wish that no rule matches.
async fn ask_hooks(
    access: &AccessChain,
    (asker, acl_request): (&OwnedPrincipal, &AclRequest),
    (permission, is_sure): (Permission, bool),
) -> (Permission, bool) {
    let Some(hooks) = access.hooks.as_ref().filter(|hooks| hooks.authorizes()) else {
        return (permission, is_sure);
    };
    let mut asker = asker.clone();
    // Where clients prove their names, one that is only claimed must not earn the rights of its user.
    let has_chain = access.policy.proves_names() || access.policy.has_own_chain(&asker.listener);
    if !asker.is_user && (hooks.authenticates() || has_chain) {
        asker.username = None;
    }
    let decision = hooks.authorize(asker, acl_request.clone(), permission == Permission::Allow);
    match decision.await.map(|decision| decision.outcome) {
        None => (permission, is_sure),
        Some(HookOutcome::Allow | HookOutcome::Superuser) => (Permission::Allow, is_sure),
        Some(HookOutcome::Deny) => (access.policy.deny(), is_sure),
        Some(HookOutcome::Failed) => (access.policy.deny(), false),
    }
}

#[cfg(test)]
mod tests {
    use core::num::NonZeroUsize;
    use std::io::{Read as _, Write as _};
    use std::net::{SocketAddr, TcpListener};
    use std::sync::Arc;

    use broker_access::{
        AclRule, Actions, BackendId, BackendQuery, Effect, Method, OnTimeout, Pattern, Policy,
        PolicySettings, Purpose, QueryTemplate, RequestForm, RequestTemplate, Source,
    };
    use broker_backends::{Backend, BackendSettings, Backends, Service, Site};
    use wire_message::{ClientId, Qos};

    use super::*;
    use crate::access::providers::{Provider, Providers};

    /// A server that says yes to everything, or nothing to anybody.
    fn server(answers: bool) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").expect("there is a port");
        let address = listener.local_addr().expect("bound");
        std::thread::spawn(move || {
            let mut kept = Vec::new();
            for mut stream in listener.incoming().flatten() {
                if answers {
                    _ = stream.read(&mut [0; 4096]);
                    let yes = b"HTTP/1.1 204 Yes\r\nconnection: close\r\n\r\n";
                    _ = stream.write_all(yes);
                } else {
                    kept.push(stream);
                }
            }
        });
        address
    }

    fn source(backend: usize, address: SocketAddr) -> Source {
        let form = RequestForm {
            method: Method::Get,
            url: format!("http://{address}/"),
            ..RequestForm::default()
        };
        let template = RequestTemplate::new(&form, Purpose::Authorization).expect("valid");
        Source::Backend(BackendQuery {
            backend: BackendId(backend),
            question: QueryTemplate::Http(template),
            on_timeout: OnTimeout::Deny,
            written: Box::default(),
        })
    }

    /// Backends that answer within five minutes, or not at all.
    fn backends<const COUNT: usize>() -> Arc<Backends> {
        let settings = BackendSettings {
            name: "test".into(),
            questions_max: NonZeroUsize::MIN,
            timeout: Duration::from_mins(5),
            cache_max: 1,
            cache_ttl: Duration::ZERO,
            remembers_denials: false,
            service: Service::Http(Site::default()),
        };
        let open = |_| Backend::open(settings.clone()).expect("it starts");
        Arc::new(Backends((0..COUNT).map(open).collect()))
    }

    fn subscribe(filter: &str) -> AclRequest {
        let (filter, qos) = (filter.into(), Qos::AtMostOnce);
        AclRequest::Subscribe { filter, qos }
    }

    /// The connection, the verdicts and the lifetime of an answer.
    fn authorized(
        told: Option<(ShardId, ControlInput)>,
    ) -> (ConnectionKey, Vec<Permission>, Duration) {
        let (_, input) = told.expect("it answers");
        let ControlInput::Authorized {
            connection,
            verdicts,
            lasts,
            ..
        } = input
        else {
            panic!("{input:?}");
        };
        (connection, verdicts, lasts)
    }

    fn job(occasion: AclTrigger) -> AuthzJob {
        let asker = OwnedPrincipal {
            client: ClientId::new("c"),
            username: None,
            is_user: false,
            peer: ([192, 0, 2, 1], 5).into(),
            listener: "tcp:default".into(),
            zone: "".into(),
            grant: None,
        };
        AuthzJob {
            asker,
            wishes: vec![subscribe("a"); 2],
            occasion,
        }
    }

    #[tokio::test]
    async fn nobody_loses_what_he_has_because_somebody_is_silent() {
        let gone = TcpListener::bind("127.0.0.1:0").and_then(|it| it.local_addr());
        let access = AccessChain {
            policy: Arc::new(Policy::new(PolicySettings {
                sources: vec![source(0, gone.expect("there was a port"))],
                deny_disconnects: true,
                ..PolicySettings::default()
            })),
            backends: backends::<1>(),
            rights_last: Duration::from_mins(1),
            ..AccessChain::default()
        };
        let (answers, mut answered) = mpsc::channel(1);
        let authorizer = ExternalAuthorizer::new(answers, Duration::from_mins(5));
        let (open, no) = (Permission::Undecided, Permission::Disconnect);
        let (zero, minute) = (Duration::ZERO, Duration::from_mins(1));
        for (occasion, expected, lasting) in [
            (AclTrigger::Return, vec![open; 2], zero),
            (AclTrigger::Packet, vec![no; 2], zero),
            // What is known holds, and nobody is asked about the rest.
            (AclTrigger::Review, vec![open], minute),
        ] {
            let scope = (ShardId(0), ConnectionKey::from_bits(1));
            authorizer.judge(access.clone(), scope, job(occasion));
            let (_, verdicts, lasts) = authorized(answered.recv().await);
            assert_eq!((verdicts, lasts), (expected, lasting));
        }
    }

    /// The clock jumps to the end of whatever is waited for.
    #[tokio::test(start_paused = true)]
    async fn who_finds_no_place_in_time_has_no_answer() {
        let access = AccessChain {
            policy: Arc::new(Policy::new(PolicySettings {
                sources: vec![source(0, server(true))],
                ..PolicySettings::default()
            })),
            backends: backends::<1>(),
            ..AccessChain::default()
        };
        let (second, mut places) = (Duration::from_secs(1), Vec::new());
        while let Ok(place) = timeout(second, access.backends.place(BackendId(0))).await {
            places.push(place);
        }
        assert!(!places.is_empty());
        let (answers, mut answered) = mpsc::channel(1);
        let scope = (ShardId(0), ConnectionKey::from_bits(1));
        ExternalAuthorizer::new(answers, second).judge(access, scope, job(AclTrigger::Packet));
        let (_, verdicts, _) = authorized(answered.recv().await);
        assert_eq!(verdicts, [Permission::Deny; 2]);
    }

    #[test]
    fn some_topics_are_asked_about_each_time() {
        let access = AccessChain {
            rights_last: Duration::from_mins(1),
            asked_each_time: Some(Arc::new(AclRule {
                effect: Effect::Deny,
                who: Vec::new(),
                actions: Actions::ALL,
                topics: vec![Pattern::parse("pay/#").expect("valid")],
                origin: None,
            })),
            ..AccessChain::default()
        };
        let asker = job(AclTrigger::Packet).asker;
        for (filter, is_kept) in [("a", true), ("pay/x", false), ("#", false), ("+", false)] {
            let lasts = access.lasts(&asker, &subscribe(filter));
            assert_eq!(!lasts.is_zero(), is_kept, "{filter}");
        }
    }

    #[tokio::test]
    async fn a_slow_backend_keeps_nobody_from_asking_another() {
        let backends = backends::<2>();
        let mut providers = Providers::default();
        providers.add(Purpose::Authorization, "http", "test", true);
        let providers = Arc::new(providers);
        let access = |backend, address| AccessChain {
            policy: Arc::new(Policy::new(PolicySettings {
                sources: vec![source(backend, address)],
                ..PolicySettings::default()
            })),
            providers: Arc::clone(&providers),
            backends: Arc::clone(&backends),
            ..AccessChain::default()
        };
        let (answers, mut answered) = mpsc::channel(1);
        let authorizer = ExternalAuthorizer::new(answers, Duration::from_mins(5));
        let ask = |access: &AccessChain, number| {
            let scope = (ShardId(0), ConnectionKey::from_bits(number));
            authorizer.judge(access.clone(), scope, job(AclTrigger::Packet));
        };
        let (silent, kind) = (access(0, server(false)), access(1, server(true)));
        (0..5000).for_each(|number| ask(&silent, number));
        ask(&kind, 5000);
        let told = timeout(Duration::from_mins(1), answered.recv()).await;
        let (connection, verdicts, _) = authorized(told.expect("in time"));
        assert_eq!(connection, ConnectionKey::from_bits(5000));
        assert_eq!(verdicts, [Permission::Allow; 2]);
        let words = providers
            .of(Purpose::Authorization)
            .next()
            .map(Provider::stats);
        assert_eq!(
            words.map(|words| (words.allowed, words.denied)),
            Some((2, 0))
        );
    }
}
