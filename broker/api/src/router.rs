//! All paths, and the document that describes them.

mod administration;

use axum::Router;
use axum::extract::DefaultBodyLimit;
use axum::http::header;
use axum::routing::get;
use broker_control::Desk;
use utoipa::openapi::path::Operation;
use utoipa::openapi::security::{HttpAuthScheme, HttpBuilder, SecurityRequirement, SecurityScheme};
use utoipa::openapi::{
    ContentBuilder, Info, OpenApi, OpenApiBuilder, Ref, RefOr, Response, ResponseBuilder,
};
use utoipa_axum::router::{OpenApiRouter, UtoipaMethodRouterExt as _};
use utoipa_axum::routes;

use crate::configs::section;
use crate::problem::{ErrorCode, Problem};
use crate::rules::transfer;
use crate::scopes::Scope;
use crate::users::import;
use crate::{
    alarms, archives, arrivals, audit, bans, clients, configs, delayed, departures, evacuation,
    figures, listeners, login, messages, monitor, nodes, problem, publish, reference, retained,
    rules, scopes, slow, subscriptions, topic_metrics, topics, traces, upkeep, users, watch, why,
    wishes, witnesses,
};

/// What stands before every path.
pub(crate) const BASE: &str = "/api/v5";

/// Where people read what the document says.
const PAGE: &str = "/api-docs";

/// How the document calls the answer of operations that have not done what they are for.
const FAILURE: &str = "Failure";

/// How the document calls API keys, and tokens that stand for one.
const KEY: &str = "api_key";
const TOKEN: &str = "token";

/// All paths of this crate.
pub(crate) fn routes(desk: Desk) -> Router {
    let (routes, paths) = described().split_for_parts();
    let document = finished(paths);
    let page = reference::page(&serde_json::to_value(&document).unwrap_or_default());
    let page = move || async move { (reference::HEADERS, page) };
    let document = document.to_pretty_json().unwrap_or_default();
    let document = move || async move { ([(header::CONTENT_TYPE, "application/json")], document) };
    let routes = routes
        .route("/openapi.json", get(document))
        .fallback(async || Problem::new(ErrorCode::NotFound, "there is no such path"))
        .method_not_allowed_fallback(async || {
            let message = "the path exists, but not with this method";
            Problem::new(ErrorCode::MethodNotAllowed, message)
        })
        .with_state(desk);
    Router::new().nest(BASE, routes).route(PAGE, get(page))
}

/// The description of all paths, `OpenAPI` 3.
#[must_use]
pub fn document() -> OpenApi {
    finished(described().into_openapi())
}

fn described() -> OpenApiRouter<Desk> {
    OpenApiRouter::new()
        .routes(routes!(clients::list_clients))
        .routes(routes!(clients::show_client, clients::kick_client))
        .routes(routes!(clients::kick_clients))
        .routes(routes!(clients::list_client_subscriptions))
        .routes(routes!(wishes::subscribe))
        .routes(routes!(wishes::subscribe_bulk))
        .routes(routes!(wishes::unsubscribe))
        .routes(routes!(wishes::unsubscribe_bulk))
        .routes(routes!(messages::list_waiting))
        .routes(routes!(messages::list_inflight))
        .routes(routes!(why::why))
        .routes(routes!(watch::watch))
        .routes(routes!(subscriptions::list_subscriptions))
        .routes(routes!(topics::list_topics))
        .routes(routes!(topics::show_topic))
        .routes(routes!(publish::publish))
        .routes(routes!(publish::publish_bulk))
        .merge(kept())
        .merge(access())
        .merge(administration::all())
        .merge(process())
        .merge(integration())
        .routes(routes!(nodes::list_nodes))
        .routes(routes!(nodes::show_node))
        .routes(routes!(nodes::show_cluster))
        .routes(routes!(arrivals::join_cluster))
        .routes(routes!(departures::leave_cluster))
        .routes(routes!(departures::remove_node))
        .routes(routes!(evacuation::evacuate))
        .routes(routes!(evacuation::end_evacuation))
        .routes(routes!(evacuation::rebalance))
        .routes(routes!(evacuation::end_rebalance))
        .routes(routes!(evacuation::evacuation_status))
        .routes(routes!(figures::metrics))
        .routes(routes!(figures::stats))
        .routes(routes!(figures::prometheus))
        .routes(routes!(monitor::monitor))
        .routes(routes!(monitor::monitor_node))
        .routes(routes!(monitor::monitor_current))
        .routes(routes!(monitor::monitor_current_node))
        .routes(routes!(alarms::list_alarms, alarms::forget_alarms))
        .routes(routes!(
            traces::list_traces,
            traces::start_trace,
            traces::delete_traces
        ))
        .routes(routes!(traces::delete_trace))
        .routes(routes!(traces::stop_trace))
        .routes(routes!(traces::download_trace))
        .routes(routes!(traces::read_trace))
        .routes(routes!(slow::list_slow, slow::forget_slow))
        .routes(routes!(slow::show_settings, slow::change_settings))
        .routes(routes!(
            topic_metrics::list_counts,
            topic_metrics::count_topic,
            topic_metrics::reset_counts
        ))
        .routes(routes!(
            topic_metrics::show_counts,
            topic_metrics::forget_topic
        ))
        .routes(routes!(login::login).layer(DefaultBodyLimit::max(login::LOGIN_BYTES_MAX)))
        .routes(routes!(login::logout))
        .routes(routes!(scopes::list_scopes))
        .routes(routes!(clients::forget_rights))
        .routes(routes!(clients::forget_rights_of))
        .routes(routes!(audit::list_changes))
        .routes(routes!(nodes::status))
        .routes(routes!(problem::error_codes))
}

/// Rules, bridges, gateways and extensions.
fn integration() -> OpenApiRouter<Desk> {
    crate::rule_engine::routes()
        .merge(crate::schema_registry::routes())
        .merge(crate::bridges::routes())
        .merge(crate::gateways::routes())
        .merge(crate::plugins::routes())
        .merge(crate::exhooks::routes())
}

/// What the broker is told to be like, and to do.
fn process() -> OpenApiRouter<Desk> {
    configs::history::routes()
        .routes(routes!(configs::list_config, configs::change_config))
        .routes(routes!(section::show_section, section::change_section))
        .routes(routes!(listeners::list_listeners))
        .routes(routes!(
            listeners::show_listener,
            listeners::change_listener,
            listeners::delete_listener
        ))
        .routes(routes!(listeners::start_listener))
        .routes(routes!(listeners::stop_listener))
        .routes(routes!(listeners::restart_listener))
        .routes(routes!(upkeep::show_log_level, upkeep::change_log_level))
        .routes(routes!(upkeep::reload_config))
        .routes(routes!(upkeep::copy_store))
}

/// Messages that are kept, and archives of all that is.
fn kept() -> OpenApiRouter<Desk> {
    OpenApiRouter::new()
        .routes(routes!(retained::list_retained, retained::forget_matching))
        .routes(routes!(retained::show_retained, retained::forget_retained))
        .routes(routes!(delayed::list_delayed))
        .routes(routes!(delayed::show_delayed, delayed::cancel_delayed))
        .routes(routes!(archives::make_archive))
        .routes(routes!(archives::list_archives))
        .routes(routes!(archives::read_archive, archives::delete_archive))
        .routes(routes!(
            archives::choose_archive,
            archives::forget_chosen_archive
        ))
}

/// Who may connect, and what clients may do.
fn access() -> OpenApiRouter<Desk> {
    OpenApiRouter::new()
        .routes(routes!(witnesses::list_authenticators))
        .routes(routes!(witnesses::show_authenticator))
        .routes(routes!(witnesses::authenticator_status))
        .routes(routes!(witnesses::list_sources))
        .routes(routes!(witnesses::show_source))
        .routes(routes!(witnesses::source_status))
        .routes(routes!(users::list_users, users::add_user))
        .routes(routes!(
            users::show_user,
            users::change_user,
            users::delete_user
        ))
        .routes(routes!(import::import_users))
        .routes(routes!(users::export_users))
        .routes(routes!(
            rules::show_rules_of_all,
            rules::replace_rules_of_all,
            rules::delete_rules_of_all
        ))
        .routes(routes!(rules::list_rules, rules::add_rules))
        .routes(routes!(
            rules::show_rules,
            rules::replace_rules,
            rules::delete_rules
        ))
        .routes(routes!(rules::delete_all_rules))
        .routes(routes!(transfer::export_rules))
        .routes(
            routes!(transfer::import_rules).layer(DefaultBodyLimit::max(transfer::FILE_BYTES_MAX)),
        )
        .routes(routes!(bans::list_bans, bans::ban))
        .routes(routes!(bans::ban_many).layer(DefaultBodyLimit::max(bans::LIST_BYTES_MAX)))
        .routes(routes!(bans::unban))
}

/// Adds what holds for all paths.
fn finished(paths: OpenApi) -> OpenApi {
    let info = Info::builder()
        .title("Skein")
        .description(Some("The management API of a running Skein broker."))
        .version(env!("CARGO_PKG_VERSION"));
    let mut document = OpenApiBuilder::from(paths)
        .info(info.build())
        .servers(Some([utoipa::openapi::Server::new(BASE)]))
        .security(Some(
            [KEY, TOKEN].map(|name| SecurityRequirement::new(name, [] as [&str; 0])),
        ))
        .build();
    for (path, item) in &mut document.paths.paths {
        let scope = Scope::of(&format!("{BASE}{path}"));
        let operations = [
            &mut item.get,
            &mut item.post,
            &mut item.put,
            &mut item.delete,
        ];
        for operation in operations.into_iter().flatten() {
            may_fail(operation);
            crate::cluster::describe(operation);
            if let Some(scope) = scope {
                let wanted = |name| SecurityRequirement::new(name, [scope.name()]);
                operation.security = Some([KEY, TOKEN].map(wanted).into());
            }
        }
    }
    let components = document.components.get_or_insert_default();
    let scheme = HttpBuilder::new()
        .scheme(HttpAuthScheme::Basic)
        .description(Some("The name of an API key and its secret"));
    components.add_security_scheme(KEY, SecurityScheme::Http(scheme.build()));
    let scheme = HttpBuilder::new()
        .scheme(HttpAuthScheme::Bearer)
        .description(Some("A bearer token from `/login`"));
    components.add_security_scheme(TOKEN, SecurityScheme::Http(scheme.build()));
    let mut schemas = Vec::new();
    <Problem as utoipa::ToSchema>::schemas(&mut schemas);
    schemas.push((
        <Problem as utoipa::ToSchema>::name().into_owned(),
        <Problem as utoipa::PartialSchema>::schema(),
    ));
    components.schemas.extend(schemas);
    components
        .responses
        .insert(FAILURE.to_owned(), failure().into());
    document
}

/// Every operation answers with an error of the same form if it does not do what it is for.
fn may_fail(operation: &mut Operation) {
    let failure = RefOr::Ref(Ref::new(format!("#/components/responses/{FAILURE}")));
    let responses = &mut operation.responses.responses;
    responses.insert("default".to_owned(), failure);
}

/// That error.
fn failure() -> Response {
    let error = Ref::from_schema_name(<Problem as utoipa::ToSchema>::name());
    let content = ContentBuilder::new().schema(Some(error)).build();
    let response = ResponseBuilder::new().description("Error");
    response.content("application/json", content).build()
}
