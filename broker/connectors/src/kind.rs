//! A kind of bridge with its types erased, so that the runtime is compiled once for all kinds.

use core::any::Any;
use core::convert::Infallible;
use core::marker::PhantomData;
use core::time::Duration;
use std::sync::Arc;

use async_trait::async_trait;
use futures_util::future::BoxFuture;
use serde_json::Value;
use shard_rules::Output;

use crate::contract::{Action, Batching, Connector, Failure, Identity, Inlet, Settings, Source};
use crate::setting::{json_schema, parse, redacted_json};
use crate::{Entry, Error};

/// The `Connection` of some connector.
pub(crate) type AnyConnection = Arc<dyn Any + Send + Sync>;

/// The `Vec<Item>` of some action.
pub(crate) type AnyItems = dyn Any + Send + Sync;

/// What was built, and its settings with defaults and without secrets.
type Built<T> = Result<(Arc<T>, Value), Error>;

/// One value of `type`.
pub(crate) struct Kind {
    pub(crate) name: &'static str,
    pub(crate) title: &'static str,
    pub(crate) connector: Part<BuildConnector>,
    pub(crate) action: Option<Part<Build<dyn AnyAction>>>,
    pub(crate) source: Option<Part<Build<dyn AnySource>>>,
}

type BuildConnector = fn(&Value) -> Built<dyn AnyConnector>;

/// Builds from a name, parameters and a connector.
pub(crate) type Build<T> = fn(&str, &Value, &dyn AnyConnector) -> Built<T>;

/// The connector, the action or the source of a kind.
pub(crate) struct Part<F> {
    pub(crate) build: F,
    pub(crate) schema: fn() -> Value,
}

/// A kind whose connector is `C`, under construction.
pub(crate) struct Builder<C>(Kind, PhantomData<C>);

impl Kind {
    pub(crate) fn of<C: Connector>(name: &'static str, title: &'static str) -> Builder<C> {
        let kind = Self {
            name,
            title,
            connector: Part {
                build: |settings| {
                    let (connector, shown) = build(settings, C::new)?;
                    Ok((Arc::new(connector), shown))
                },
                schema: json_schema::<C::Settings>,
            },
            action: None,
            source: None,
        };
        Builder(kind, PhantomData)
    }
}

impl<C: Connector> Builder<C> {
    pub(crate) fn action<A: Action<Connector = C>>(mut self) -> Self {
        self.0.action = Some(Part {
            build: |name, parameters, connector| {
                let (mut action, shown) = build(parameters, |it| A::new(it, cast(connector)))?;
                action.named(name);
                Ok((Arc::new(action), shown))
            },
            schema: json_schema::<A::Parameters>,
        });
        self
    }

    pub(crate) fn source<S: Source<Connector = C>>(mut self) -> Self {
        self.0.source = Some(Part {
            build: |_, parameters, connector| {
                let (source, shown) = build(parameters, |it| S::new(it, cast(connector)))?;
                Ok((Arc::new(source), shown))
            },
            schema: json_schema::<S::Parameters>,
        });
        self
    }

    pub(crate) fn done(self) -> Kind {
        self.0
    }
}

fn build<S: Settings, T>(
    settings: &Value,
    new: impl FnOnce(S) -> Result<T, Error>,
) -> Result<(T, Value), Error> {
    let mut settings = settings.clone();
    if let Some(members) = settings.as_object_mut() {
        members.retain(|key, _| !S::IGNORED.contains(&key.as_str()));
    }
    let settings = parse::<S>(&settings)?;
    let shown = redacted_json(&settings);
    Ok((new(settings)?, shown))
}

fn cast<T: Any>(value: &dyn Any) -> &T {
    value
        .downcast_ref()
        .expect("a plan pairs only parts of the same kind")
}

/// Any [`Connector`].
#[async_trait]
pub(crate) trait AnyConnector: Any + Send + Sync {
    async fn open(&self, identity: &Identity) -> Result<AnyConnection, String>;
    fn renew_from(&self, fresh: &dyn AnyConnector) -> bool;
    async fn health(&self, connection: &AnyConnection) -> Result<(), String>;
}

#[async_trait]
impl<C: Connector> AnyConnector for C {
    async fn open(&self, identity: &Identity) -> Result<AnyConnection, String> {
        Ok(Arc::new(self.connect(identity).await?))
    }

    fn renew_from(&self, fresh: &dyn AnyConnector) -> bool {
        self.renew(cast(fresh))
    }

    async fn health(&self, connection: &AnyConnection) -> Result<(), String> {
        let connection = cast(&**connection);
        self.check(connection).await
    }
}

/// Any [`Action`].
#[async_trait]
pub(crate) trait AnyAction: Send + Sync {
    fn defaults(&self) -> Batching;
    /// An empty batch, to which `push` adds rendered items.
    fn no_items(&self) -> Box<AnyItems>;
    fn push(&self, items: &mut AnyItems, output: &Output<'_>, entry: &Entry) -> Result<(), String>;
    fn parts(&self, items: &AnyItems, bytes_max: usize) -> Option<Vec<usize>>;
    fn request<'a>(
        &'a self,
        connection: &'a AnyConnection,
        items: &'a AnyItems,
        limit: Duration,
    ) -> BoxFuture<'a, Result<(), Failure>>;
    async fn health(&self, connection: &AnyConnection) -> Result<(), String>;
}

#[async_trait]
impl<A: Action> AnyAction for A {
    fn defaults(&self) -> Batching {
        self.batching()
    }

    fn no_items(&self) -> Box<AnyItems> {
        Box::new(Vec::<A::Item>::new())
    }

    fn push(&self, items: &mut AnyItems, output: &Output<'_>, entry: &Entry) -> Result<(), String> {
        let items = items.downcast_mut::<Vec<A::Item>>();
        let items = items.expect("the items come from `no_items`");
        items.push(self.render(output, entry)?);
        Ok(())
    }

    fn parts(&self, items: &AnyItems, bytes_max: usize) -> Option<Vec<usize>> {
        self.split(cast::<Vec<A::Item>>(items), bytes_max)
    }

    fn request<'a>(
        &'a self,
        connection: &'a AnyConnection,
        items: &'a AnyItems,
        limit: Duration,
    ) -> BoxFuture<'a, Result<(), Failure>> {
        let (connection, items) = (cast(&**connection), cast::<Vec<A::Item>>(items));
        self.send_within(connection, items, limit)
    }

    async fn health(&self, connection: &AnyConnection) -> Result<(), String> {
        let connection = cast(&**connection);
        self.check(connection).await
    }
}

/// Any [`Source`].
#[async_trait]
pub(crate) trait AnySource: Send + Sync {
    async fn consume(
        &self,
        connector: &dyn AnyConnector,
        connection: &AnyConnection,
        inlet: &dyn Inlet,
    ) -> Result<Infallible, String>;
}

#[async_trait]
impl<S: Source> AnySource for S {
    async fn consume(
        &self,
        connector: &dyn AnyConnector,
        connection: &AnyConnection,
        inlet: &dyn Inlet,
    ) -> Result<Infallible, String> {
        let (connector, connection) = (cast(connector), cast(&**connection));
        self.run(connector, connection, inlet).await
    }
}
