//! Authentication and authorization by plugins, and then by ExHook servers.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use broker_control::{AccessHooks, Decision, HookOutcome};
use shard_engine::{AclRequest, Credentials, OwnedPrincipal};
use shard_plugins::{Access, Login, Plugin, Request};
use shard_rules::{Client, HookContext};
use tokio::time::Instant;

use crate::executor::now_ms;
use crate::exhook::{self, Point};
use crate::extensions::are_same;
use crate::limits::ACCESS_WAIT;
use crate::plugins::Node;
use crate::{Extensions, Server};

/// The plugins and servers of one hook point, in call order.
#[derive(Debug)]
struct HookList {
    plugins: Vec<Arc<Plugin>>,
    servers: Vec<Arc<Server>>,
    node: Arc<Node>,
}

/// The access hooks of a node.
#[derive(Debug)]
pub(crate) struct Chain {
    authentication: Arc<HookList>,
    authorization: Arc<HookList>,
    ports: BTreeMap<String, u16>,
}

impl Chain {
    pub(crate) fn new(extensions: &Extensions, node: &Arc<Node>) -> Self {
        let hooks = |point, has: fn(&Plugin) -> bool| {
            let servers = extensions.enabled_servers();
            let servers = servers.filter(|server| server.registration().has(point));
            Arc::new(HookList {
                plugins: extensions.running().filter(|it| has(it)).cloned().collect(),
                servers: servers.cloned().collect(),
                node: Arc::clone(node),
            })
        };
        Self {
            authentication: hooks(Point::Authenticate, |it| it.settings().authenticates),
            authorization: hooks(Point::Authorize, |it| it.settings().authorizes),
            ports: extensions.ports.clone(),
        }
    }

    pub(crate) fn is_empty(&self) -> bool {
        !self.authenticates() && !self.authorizes()
    }

    pub(crate) fn is_equivalent(&self, other: &Self) -> bool {
        self.authentication.is_equivalent(&other.authentication)
            && self.authorization.is_equivalent(&other.authorization)
            && (self.is_empty() || self.ports == other.ports)
    }
}

#[async_trait]
impl AccessHooks for Chain {
    fn authenticates(&self) -> bool {
        !self.authentication.is_empty()
    }

    fn authorizes(&self) -> bool {
        !self.authorization.is_empty()
    }

    async fn authenticate(&self, credentials: Credentials, is_allowed: bool) -> Option<Decision> {
        let port = self.ports.get(&*credentials.listener).copied();
        let request = exhook::authentication(&self.authentication.node, &credentials, port);
        let call = move |plugin: &Plugin, cx: &mut HookContext| {
            let certificate = credentials.certificate.as_deref();
            let login = Login {
                client: Client {
                    id: credentials.client.as_str(),
                    username: credentials.username.as_deref(),
                    peer: Some(credentials.peer),
                    attributes: &[],
                },
                password: credentials.password.as_deref(),
                listener: &credentials.listener,
                common_name: certificate.map(|certificate| &*certificate.common_name),
            };
            plugin.authenticate(cx, &login)
        };
        self.authentication.decide(call, request, is_allowed).await
    }

    async fn authorize(
        &self,
        principal: OwnedPrincipal,
        acl_request: AclRequest,
        is_allowed: bool,
    ) -> Option<Decision> {
        let port = self.ports.get(&*principal.listener).copied();
        let request =
            exhook::authorization(&self.authorization.node, (&principal, port), &acl_request);
        let call = move |plugin: &Plugin, cx: &mut HookContext| {
            let (action, topic, qos, retain) = match &acl_request {
                AclRequest::Publish { topic, qos, retain } => ("publish", topic, *qos, *retain),
                AclRequest::Subscribe { filter, qos } => ("subscribe", filter, *qos, false),
            };
            let request = Request {
                client: Client {
                    id: principal.principal().client,
                    username: principal.username.as_deref(),
                    peer: Some(principal.peer),
                    attributes: &[],
                },
                action,
                topic,
                qos,
                retain,
            };
            plugin.authorize(cx, &request)
        };
        self.authorization.decide(call, request, is_allowed).await
    }
}

impl HookList {
    const fn is_empty(&self) -> bool {
        self.plugins.is_empty() && self.servers.is_empty()
    }

    fn is_equivalent(&self, other: &Self) -> bool {
        are_same(&self.plugins, &other.plugins) && are_same(&self.servers, &other.servers)
    }

    /// The first plugin that does not continue decides. After the last, the servers get `request`.
    async fn decide(
        self: &Arc<Self>,
        call: impl Fn(&Plugin, &mut HookContext) -> Access + Send + 'static,
        request: exhook::AccessRequest,
        is_allowed: bool,
    ) -> Option<Decision> {
        let (hooks, queued_at) = (Arc::clone(self), Instant::now());
        let decided = self.node.executor.spawn(async move {
            let mut cx = HookContext {
                thread: usize::MAX,
                now_ms: now_ms(),
                ..HookContext::default()
            };
            let decision = hooks.plugins.iter().find_map(|plugin| {
                let is_late = queued_at.elapsed() > ACCESS_WAIT;
                let outcome = match if is_late {
                    Access::Failed
                } else {
                    call(plugin, &mut cx)
                } {
                    Access::Continue => return None,
                    Access::Allow => HookOutcome::Allow,
                    Access::Superuser => HookOutcome::Superuser,
                    Access::Deny => HookOutcome::Deny,
                    Access::Failed => HookOutcome::Failed,
                };
                let by = format!("the plugin `{}`", plugin.settings().name);
                Some(Decision { by, outcome })
            });
            hooks.node.publish(cx.publications).await;
            match decision {
                None => request.decide(&hooks.servers, is_allowed).await,
                decided => decided,
            }
        });
        decided.await.unwrap_or_else(|_| {
            let (by, outcome) = ("the chain of hooks".to_owned(), HookOutcome::Failed);
            Some(Decision { by, outcome })
        })
    }
}
