//! External authorization: queries to backends and hooks for requests that a shard cannot decide.

use core::time::Duration;
use std::time::Instant;

use broker_access::{AuthzStep, Progress};
use broker_backends::BackendRequest;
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

/// Runs authorization jobs.
///
/// Each backend limits its concurrent requests. Further jobs wait here, within the same timeout, and their clients' packets
/// stay unread.
pub(crate) struct ExternalAuthorizer {
    replies: mpsc::Sender<(ShardId, ControlInput)>,
    /// Time limit for the backend queries of a job. A query that exceeds it counts as unanswered.
    timeout: Duration,
}

/// The requests of one client that need external authorization.
#[derive(Clone, Debug)]
pub(crate) struct AuthzJob {
    pub(crate) principal: OwnedPrincipal,
    pub(crate) requests: Vec<AclRequest>,
    /// The cause of the check.
    pub(crate) trigger: AclTrigger,
}

impl ExternalAuthorizer {
    pub(crate) const fn new(
        replies: mpsc::Sender<(ShardId, ControlInput)>,
        timeout: Duration,
    ) -> Self {
        Self { replies, timeout }
    }

    /// Waits for the verdict of a publish hook, which has its own time limit; the answer goes to the client's shard.
    pub(crate) fn await_verdict(
        &self,
        (shard, connection): (ShardId, ConnectionKey),
        pending: PendingVerdict,
    ) {
        let replies = self.replies.clone();
        tokio::spawn(async move {
            let answer = ControlInput::Hooked {
                connection,
                verdict: pending.0.await,
            };
            // Fails only during shutdown.
            _ = replies.send((shard, answer)).await;
        });
    }

    /// Authorizes the requests of `job` in a task, and sends the verdicts to the client's shard.
    pub(crate) fn authorize(
        &self,
        access: AccessChain,
        (shard, connection): (ShardId, ConnectionKey),
        job: AuthzJob,
    ) {
        let AuthzJob {
            principal,
            requests,
            trigger,
        } = job;
        let (mut time_left, replies) = (self.timeout, self.replies.clone());
        let timeout = self.timeout;
        tokio::spawn(async move {
            let mut verdicts = Vec::with_capacity(requests.len());
            let mut cache_ttl = access.acl_cache_ttl;
            for acl_request in &requests {
                let (verdict, is_certain) =
                    verdict(&access, &principal, acl_request, &mut time_left).await;
                // The reply has one cache TTL for all requests of a packet.
                cache_ttl = cache_ttl.min(access.cache_ttl(&principal, acl_request));
                // Only a certain denial is final. In a recheck even an uncertain "allow" stays undecided, or it would
                // never be checked again.
                let is_certain = is_certain && verdict != Permission::Undecided;
                let is_undecided =
                    !is_certain && (verdict != Permission::Allow || trigger == AclTrigger::Recheck);
                verdicts.push(if is_undecided {
                    Permission::Undecided
                } else {
                    verdict
                });
                if trigger == AclTrigger::Recheck {
                    // A recheck blocks no client and may be long, so each request gets the full timeout. After a backend
                    // failure, the rest is retried later.
                    if is_undecided {
                        break;
                    }
                    time_left = timeout;
                } else if !is_certain {
                    cache_ttl = Duration::ZERO;
                }
            }
            let answer = ControlInput::Authorized {
                connection,
                trigger,
                verdicts,
                ttl: cache_ttl,
            };
            // Fails only during shutdown.
            _ = replies.send((shard, answer)).await;
        });
    }
}

/// Returns the permission for one request, and whether it is certain because every source answered.
///
/// The time spent on backends, including the wait for a request slot, is subtracted from `time_left`. Getting no slot in time
/// counts as no answer.
async fn verdict(
    access: &AccessChain,
    principal: &OwnedPrincipal,
    acl_request: &AclRequest,
    time_left: &mut Duration,
) -> (Permission, bool) {
    let (mut progress, policy) = (Progress::default(), &access.policy);
    if access.hooks.is_some() && is_unmatched(policy, &principal.principal(), &acl_request.intent())
    {
        let permission = policy.permit(&principal.principal(), &acl_request.intent());
        return call_hooks(access, (principal, acl_request), (permission, true)).await;
    }
    loop {
        let (backend, request) = match access.policy.advance(principal, acl_request, &mut progress)
        {
            AuthzStep::Done(permission) => {
                access.record_authorization(&progress, permission);
                let verdict = (permission, !progress.is_inconclusive());
                if policy.is_unmatched(&progress) {
                    return call_hooks(access, (principal, acl_request), verdict).await;
                }
                return verdict;
            }
            AuthzStep::Ask(backend, request) => (backend, request),
        };
        let started = Instant::now();
        let slot = timeout(*time_left, access.backends.acquire_permit(backend)).await;
        let answer = match slot {
            Ok(_slot) => {
                let (sender, response) = oneshot::channel();
                let query = BackendRequest {
                    request,
                    deadline: started + *time_left,
                    // The receiver may have been dropped.
                    callback: Box::new(move |answer| _ = sender.send(answer)),
                };
                access.backends.submit(backend, query);
                response.await.ok().flatten()
            }
            Err(_) => None,
        };
        progress.set_answer(answer);
        *time_left = time_left.saturating_sub(started.elapsed());
    }
}

/// Lets the hooks override the verdict on a request that no rule matches.
async fn call_hooks(
    access: &AccessChain,
    (principal, acl_request): (&OwnedPrincipal, &AclRequest),
    (permission, is_certain): (Permission, bool),
) -> (Permission, bool) {
    let Some(hooks) = access.hooks.as_ref().filter(|hooks| hooks.authorizes()) else {
        return (permission, is_certain);
    };
    let mut principal = principal.clone();
    // If authentication is enabled, an unverified user name must not get that user's permissions.
    let has_chain =
        access.policy.authenticates_usernames() || access.policy.has_own_chain(&principal.listener);
    if !principal.is_user && (hooks.authenticates() || has_chain) {
        principal.username = None;
    }
    let decision = hooks.authorize(
        principal,
        acl_request.clone(),
        permission == Permission::Allow,
    );
    match decision.await.map(|decision| decision.outcome) {
        None => (permission, is_certain),
        Some(HookOutcome::Allow | HookOutcome::Superuser) => (Permission::Allow, is_certain),
        Some(HookOutcome::Deny) => (access.policy.deny(), is_certain),
        Some(HookOutcome::Failed) => (Permission::Undecided, false),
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
        PolicySettings, Purpose, QueryTemplate, RequestSettings, RequestTemplate, Source,
    };
    use broker_backends::{Backend, BackendSettings, Backends, HttpServer, Service};
    use wire_message::{ClientId, Qos};

    use super::*;
    use crate::access::providers::{Provider, Providers};

    /// An HTTP server that either allows every request or never responds.
    fn server(responds: bool) -> SocketAddr {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a free port");
        let address = listener.local_addr().expect("bound");
        std::thread::spawn(move || {
            let mut unanswered = Vec::new();
            for mut stream in listener.incoming().flatten() {
                if responds {
                    _ = stream.read(&mut [0; 4096]);
                    let yes = b"HTTP/1.1 204 Yes\r\nconnection: close\r\n\r\n";
                    _ = stream.write_all(yes);
                } else {
                    unanswered.push(stream);
                }
            }
        });
        address
    }

    fn source(backend: usize, address: SocketAddr) -> Source {
        let form = RequestSettings {
            method: Method::Get,
            url: format!("http://{address}/"),
            ..RequestSettings::default()
        };
        let template = RequestTemplate::new(&form, Purpose::Authorization).expect("valid");
        Source::Backend(BackendQuery {
            backend: BackendId(backend),
            template: QueryTemplate::Http(template),
            on_timeout: OnTimeout::Deny,
            config_text: Box::default(),
        })
    }

    /// Backends with a timeout of five minutes.
    fn backends<const COUNT: usize>() -> Arc<Backends> {
        let settings = BackendSettings {
            name: "test".into(),
            pool_size: NonZeroUsize::MIN,
            timeout: Duration::from_mins(5),
            cache_max: 1,
            cache_ttl: Duration::ZERO,
            caches_denials: false,
            sql_query: None,
            service: Service::Http(HttpServer::default()),
        };
        let open = |_| Backend::open(settings.clone()).expect("startup succeeds");
        Arc::new(Backends((0..COUNT).map(open).collect()))
    }

    fn subscribe(filter: &str) -> AclRequest {
        let (filter, qos) = (filter.into(), Qos::AtMostOnce);
        AclRequest::Subscribe { filter, qos }
    }

    /// Extracts the connection, the verdicts and the cache TTL from a reply.
    fn authorized(
        response: Option<(ShardId, ControlInput)>,
    ) -> (ConnectionKey, Vec<Permission>, Duration) {
        let (_, input) = response.expect("a reply arrives");
        let ControlInput::Authorized {
            connection,
            verdicts,
            ttl: lasts,
            ..
        } = input
        else {
            panic!("{input:?}");
        };
        (connection, verdicts, lasts)
    }

    fn job(trigger: AclTrigger) -> AuthzJob {
        let principal = OwnedPrincipal {
            client: ClientId::new("c"),
            username: None,
            is_user: false,
            peer: ([192, 0, 2, 1], 5).into(),
            listener: "tcp:default".into(),
            zone: "".into(),
            grant: None,
        };
        AuthzJob {
            principal,
            requests: vec![subscribe("a"); 2],
            trigger,
        }
    }

    #[tokio::test]
    async fn a_backend_failure_denies_nothing() {
        let closed = scripts_testkit::Port::reserve().keep();
        let access = AccessChain {
            policy: Arc::new(Policy::new(PolicySettings {
                sources: vec![source(0, closed)],
                deny_disconnects: true,
                ..PolicySettings::default()
            })),
            backends: backends::<1>(),
            acl_cache_ttl: Duration::from_mins(1),
            ..AccessChain::default()
        };
        let (replies, mut receiver) = mpsc::channel(1);
        let authorizer = ExternalAuthorizer::new(replies, Duration::from_mins(5));
        let undecided = Permission::Undecided;
        let (zero, minute) = (Duration::ZERO, Duration::from_mins(1));
        for (trigger, expected, expected_ttl) in [
            (AclTrigger::Resume, vec![undecided; 2], zero),
            (AclTrigger::Packet, vec![undecided; 2], zero),
            // The recheck stops at the first failure, and earlier verdicts stay cacheable.
            (AclTrigger::Recheck, vec![undecided], minute),
        ] {
            let scope = (ShardId(0), ConnectionKey::from_bits(1));
            authorizer.authorize(access.clone(), scope, job(trigger));
            let (_, verdicts, lasts) = authorized(receiver.recv().await);
            assert_eq!((verdicts, lasts), (expected, expected_ttl));
        }
    }

    /// The clock is paused, so timeouts expire immediately.
    #[tokio::test(start_paused = true)]
    async fn a_request_that_gets_no_slot_in_time_is_undecided() {
        let access = AccessChain {
            policy: Arc::new(Policy::new(PolicySettings {
                sources: vec![source(0, server(true))],
                ..PolicySettings::default()
            })),
            backends: backends::<1>(),
            ..AccessChain::default()
        };
        let (second, mut slots) = (Duration::from_secs(1), Vec::new());
        while let Ok(slot) = timeout(second, access.backends.acquire_permit(BackendId(0))).await {
            slots.push(slot);
        }
        assert!(!slots.is_empty());
        let (replies, mut receiver) = mpsc::channel(1);
        let scope = (ShardId(0), ConnectionKey::from_bits(1));
        ExternalAuthorizer::new(replies, second).authorize(access, scope, job(AclTrigger::Packet));
        let (_, verdicts, _) = authorized(receiver.recv().await);
        assert_eq!(verdicts, [Permission::Undecided; 2]);
    }

    #[test]
    fn excluded_topics_are_not_cached() {
        let access = AccessChain {
            acl_cache_ttl: Duration::from_mins(1),
            acl_cache_excludes: Some(Arc::new(AclRule {
                effect: Effect::Deny,
                conditions: Vec::new(),
                actions: Actions::ALL,
                topics: vec![Pattern::parse("pay/#").expect("valid")],
                origin: None,
            })),
            ..AccessChain::default()
        };
        let principal = job(AclTrigger::Packet).principal;
        for (filter, is_cached) in [("a", true), ("pay/x", false), ("#", false), ("+", false)] {
            let lasts = access.cache_ttl(&principal, &subscribe(filter));
            assert_eq!(!lasts.is_zero(), is_cached, "{filter}");
        }
    }

    #[tokio::test]
    async fn a_slow_backend_does_not_block_another() {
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
        let (replies, mut receiver) = mpsc::channel(1);
        let authorizer = ExternalAuthorizer::new(replies, Duration::from_mins(5));
        let ask = |access: &AccessChain, number| {
            let scope = (ShardId(0), ConnectionKey::from_bits(number));
            authorizer.authorize(access.clone(), scope, job(AclTrigger::Packet));
        };
        let (silent, responsive) = (access(0, server(false)), access(1, server(true)));
        (0..5000).for_each(|number| ask(&silent, number));
        ask(&responsive, 5000);
        let response = timeout(Duration::from_mins(1), receiver.recv()).await;
        let (connection, verdicts, _) = authorized(response.expect("in time"));
        assert_eq!(connection, ConnectionKey::from_bits(5000));
        assert_eq!(verdicts, [Permission::Allow; 2]);
        let stats = providers
            .of(Purpose::Authorization)
            .next()
            .map(Provider::stats);
        assert_eq!(
            stats.map(|stats| (stats.allowed, stats.denied)),
            Some((2, 0))
        );
    }
}
