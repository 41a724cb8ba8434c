//! Route table of the HTTP API, in which `dispatch` looks up each request. A path that matches no
//! row gets 404, and a known path with the wrong method gets 405.

use std::collections::BTreeMap;
use std::future::Future;
use std::pin::Pin;
use std::sync::{Arc, LazyLock};

use matchit::Router;
use palisade_api::endpoints::{self, Endpoint, Method};
use palisade_protocol::limits::{SIGNED_TX_BYTES_MAX, SMALL_INPUT_BYTES_MAX};
use palisade_protocol::manifest::{CHUNK_BYTES, MANIFEST_BYTES_MAX};

use super::access::roles::{CallerRole, ChainScope};
use super::api_state::ApiState;
use super::handlers::{
    accounts, admin, audit, blobs, blocks, chain, earnings, events, evidence, faucet, governance,
    health, history, job_output, job_price, jobs, members, models, network, pages, registry,
    sandbox, search, stake_preview, txs, validators,
};
use super::limits::rate_limits::CostClass;
use super::request::ApiRequest;
use super::response::{ApiResult, IntoResponse};

pub(crate) type HandlerFuture = Pin<Box<dyn Future<Output = ApiResult> + Send>>;
pub(crate) type Handler = fn(Arc<ApiState>, ApiRequest) -> HandlerFuture;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ListenerKind {
    /// The HTTP API, open to everybody who can connect.
    Public,
    /// The metrics port, scraped by Prometheus.
    Metrics,
    /// Administration. The node's own user connects to a unix socket in the home directory; clients
    /// with a certificate connect to `api.admin_listen`.
    Admin,
}

pub(crate) struct Route {
    pub(crate) method: Method,
    /// Path pattern; `{}` matches one segment, and `{..}` all remaining ones.
    pub(crate) path: &'static str,
    pub(crate) listener: ListenerKind,
    /// A caller needs one of these roles. [`authorization`](super::access::authorization) checks that.
    pub(crate) roles: &'static [CallerRole],
    pub(crate) scope: ChainScope,
    /// Selects the rate and concurrency limits. Admin routes have no class of their own: those
    /// that change state use `Read`, too.
    pub(crate) class: CostClass,
    /// Maximum size of the body in bytes. With 0, no body is allowed.
    pub(crate) body_max: usize,
    /// Whether the route is a page of the explorer. Such a route returns errors as HTML, and is not
    /// in the OpenAPI document.
    pub(crate) is_page: bool,
    /// Whether the handler returns without waiting for anything.
    pub(crate) is_sync: bool,
    pub(crate) handler: Handler,
}

impl Route {
    /// Load balancers probe with HEAD. The listener leaves the body out.
    fn methods(&self) -> impl Iterator<Item = &'static str> {
        let head = (self.class == CostClass::Health).then_some("HEAD");
        std::iter::once(self.method.as_str()).chain(head)
    }
}

impl std::fmt::Debug for Route {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} {}", self.method.as_str(), self.path)
    }
}

const KIB: usize = 1 << 10;
/// Body limit of transactions. The margin lets the handler read a slightly too long transaction and
/// report that specific error.
const TX_BODY_MAX: usize = SIGNED_TX_BYTES_MAX + KIB;
/// Body limit of a job with its input, both in hex.
const JOB_BODY_MAX: usize = 2 * (TX_BODY_MAX + SMALL_INPUT_BYTES_MAX);

// Builds `ROUTES`. A row has the fields of `Route`: method, path, listener, [roles], scope, cost
// class and maximum body size, then the kind of the handler and the handler. The kind is `sync`
// (a plain function), `async`, or `page` (an async handler of the explorer). A public row that is no
// page ends with its type in `palisade_api::endpoints`, and compiles only if method, path and the handler's
// document are those of that type.
// `testnet/e2e/fixtures/src/route_table.rs` parses the rows as text, so each must stay on one line.
macro_rules! routes {
    ($($method:ident $path:literal $listener:ident [$($role:ident)+] $scope:ident $class:ident $body:expr => $kind:ident $handler:path $(as $endpoint:ident)?;)*) => {
        pub(crate) const ROUTES: &[Route] = &[$(Route {
            method: Method::$method, path: $path, listener: ListenerKind::$listener,
            roles: &[$(CallerRole::$role),+], scope: ChainScope::$scope, class: CostClass::$class,
            body_max: $body, is_page: routes!(@is_page $kind), is_sync: routes!(@is_sync $kind),
            handler: routes!(@handler $kind $handler, routes!(@respond $listener $kind $($endpoint)?)),
        }),*];
        $($(const _: () = assert!(is_route_of::<endpoints::$endpoint>(Method::$method, $path), "{}", $path);)?)*
    };
    (@is_page page) => { true };
    (@is_page $other:ident) => { false };
    (@is_sync sync) => { true };
    (@is_sync $other:ident) => { false };
    (@handler sync $handler:path, $respond:expr) => {
        |shared, request| Box::pin(std::future::ready($handler(&shared, &request).and_then($respond)))
    };
    (@handler $kind:ident $handler:path, $respond:expr) => {
        |shared, request| Box::pin(async { $handler(shared, request).await.and_then($respond) })
    };
    (@respond Public page) => { IntoResponse::into_response };
    (@respond Public $kind:ident $endpoint:ident) => { respond_as::<endpoints::$endpoint, _> };
    (@respond Admin $kind:ident) => { IntoResponse::into_response };
    (@respond Metrics $kind:ident) => { IntoResponse::into_response };
}

fn respond_as<E: Endpoint, R: IntoResponse<Document = E::Response>>(response: R) -> ApiResult {
    response.into_response()
}

/// Whether `E` has this method and path, apart from the names of its parameters.
const fn is_route_of<E: Endpoint>(method: Method, pattern: &str) -> bool {
    let mut pattern = pattern.as_bytes();
    let mut path = E::PATH.as_bytes();
    loop {
        match (pattern, path) {
            ([], []) => return method as u8 == E::METHOD as u8,
            ([a, pattern_rest @ ..], [b, path_rest @ ..]) if *a == *b => {
                pattern = pattern_rest;
                path = path_rest;
            }
            ([b'.', b'.', pattern_rest @ ..], _) => pattern = pattern_rest,
            ([b'}', ..], [_, name_rest @ ..]) => path = name_rest,
            _ => return false,
        }
    }
}

routes! {
    GET "/v1/status" Public [Anyone] All Read 0 => sync chain::status as GetStatus;
    GET "/v1/chain" Public [Anyone] All Heavy 0 => sync chain::chain as GetChain;
    GET "/v1/chain/params" Public [Anyone] All Read 0 => sync chain::params as GetChainParams;
    GET "/v1/genesis" Public [Anyone] All Read 0 => sync chain::genesis as GetGenesis;
    GET "/v1/problems/{}" Public [Anyone] All Read 0 => sync chain::problem as GetErrorCode;
    GET "/v1/search" Public [Anyone] All Heavy 0 => async search::search as Search;
    GET "/v1/blocks" Public [Anyone] All Heavy 0 => async blocks::list as ListBlocks;
    GET "/v1/blocks/{}" Public [Anyone] All Read 0 => async blocks::show as GetBlock;
    GET "/v1/blocks/{}/certificate" Public [Anyone] All Read 0 => async blocks::certificate as GetCertificate;
    GET "/v1/light-blocks/{}" Public [Anyone] All Read 0 => async blocks::light_block as GetLightBlock;
    GET "/v1/history/checkpoint" Public [Anyone] All Read 0 => async history::checkpoint as GetCheckpoint;
    GET "/v1/history/path" Public [Anyone] All Job 0 => async history::path as GetHistoryPath;
    GET "/v1/history/block" Public [Anyone] All Job 0 => async history::block as GetCheckpointBlock;
    GET "/v1/history/statements" Public [Anyone] All Job 0 => async history::statements as GetStatements;
    GET "/v1/history/tile/{}/{..}" Public [Anyone] All Tile 0 => async history::tile as GetTile;
    GET "/v1/validators" Public [Anyone] All Heavy 0 => sync validators::list as ListValidators;
    GET "/v1/validators/{}" Public [Anyone] All Read 0 => sync validators::show as GetValidator;
    GET "/v1/validators/{}/proof" Public [Anyone] All Job 0 => async validators::proof as GetValidatorProof;
    GET "/v1/validators/{}/duties" Public [Anyone] All Heavy 0 => sync validators::duties as GetDuties;
    POST "/v1/stake/preview" Public [Anyone] All Heavy 4 * KIB => async stake_preview::preview as PreviewStake;
    GET "/v1/governance" Public [Anyone] All Read 0 => sync governance::show as GetGovernance;
    GET "/v1/members" Public [Anyone] All Heavy 0 => sync members::list as ListMembers;
    GET "/v1/listings" Public [Anyone] All Read 0 => sync members::listings as ListListings;
    GET "/v1/proposals" Public [Anyone] All Heavy 0 => sync governance::proposals as ListProposals;
    GET "/v1/proposals/{}" Public [Anyone] All Read 0 => sync governance::proposal as GetProposal;
    GET "/v1/accounts/{}" Public [Anyone] All Read 0 => async accounts::account as GetAccount;
    GET "/v1/accounts/{}/proof" Public [Anyone] All Job 0 => async accounts::proof as GetAccountProof;
    GET "/v1/accounts/{}/txs" Public [Anyone] All Heavy 0 => async accounts::txs as ListAccountTransactions;
    GET "/v1/accounts/{}/earnings" Public [Anyone] All Heavy 0 => async earnings::list as ListEarnings;
    POST "/v1/tx" Public [Anyone] All Tx TX_BODY_MAX => async txs::submit as SubmitTransaction;
    POST "/v1/tx/simulate" Public [Anyone] All Heavy TX_BODY_MAX => async txs::simulate as SimulateTransaction;
    GET "/v1/tx/{}" Public [Anyone] All Read 0 => async txs::show as GetTransaction;
    GET "/v1/jobs" Public [Anyone] All Heavy 0 => async jobs::list as ListJobs;
    POST "/v1/jobs" Public [Anyone] All Tx JOB_BODY_MAX => async txs::submit_job as SubmitJob;
    POST "/v1/jobs/estimate" Public [Anyone] All Heavy 64 * KIB => sync job_price::estimate as EstimateJobPrice;
    GET "/v1/jobs/{}" Public [Anyone] All Read 0 => async jobs::show as GetJob;
    GET "/v1/jobs/{}/events" Public [Anyone] All Read 0 => async jobs::events as ListJobEvents;
    GET "/v1/jobs/{}/statement" Public [Anyone] All Job 0 => async jobs::statement as GetStatement;
    GET "/v1/jobs/{}/output" Public [Anyone] All Job 0 => async job_output::output as GetOutput;
    PUT "/v1/blobs/{}" Public [Client Validator] All Blob CHUNK_BYTES => async blobs::put as PutChunk;
    GET "/v1/blobs/{}" Public [Anyone] All Blob 0 => async blobs::get as GetChunk;
    POST "/v1/blobs/manifests" Public [Client Validator] All Blob MANIFEST_BYTES_MAX => async blobs::manifest as PutManifest;
    GET "/v1/models" Public [Anyone] All Heavy 0 => async models::list as ListModels;
    GET "/v1/models/{}" Public [Anyone] All Read 0 => async models::show as GetModel;
    GET "/v1/registry/{}" Public [Anyone] All Read 0 => sync registry::show as GetRegistryEntry;
    GET "/v1/registry" Public [Anyone] All Heavy 0 => sync registry::list as ListRegistry;
    GET "/v1/evidence" Public [Anyone] All Heavy 0 => sync evidence::list as ListEvidence;
    GET "/v1/evidence/{}" Public [Anyone] All Read 0 => sync evidence::show as GetEvidence;
    GET "/v1/evidence/{}/raw" Public [Anyone] All Read 0 => async evidence::raw as GetEvidenceMessages;
    GET "/v1/slashes" Public [Anyone] All Heavy 0 => sync evidence::slashes as ListSlashes;
    GET "/v1/network" Public [Anyone] All Read 0 => sync network::network as GetNetwork;
    GET "/v1/sandbox" Public [Anyone] All Heavy 0 => sync sandbox::sandbox as GetSandbox;
    GET "/v1/peers" Public [Anyone] All Read 0 => sync network::peers as ListPeers;
    GET "/v1/audit/checkpoint" Public [Anyone] All Read 0 => sync audit::checkpoint as GetAuditCheckpoint;
    GET "/v1/audit/anchors" Public [Anyone] All Heavy 0 => sync audit::anchors as ListAuditAnchors;
    GET "/v1/audit/records" Public [Anyone] All Heavy 0 => async audit::records as ListAuditRecords;
    GET "/v1/audit/proof" Public [Anyone] All Heavy 0 => async audit::proof as GetAuditProof;
    GET "/v1/events" Public [Anyone] All Sse 0 => sync events::stream as StreamEvents;
    POST "/v1/faucet" Public [Anyone] Local Tx 4 * KIB => async faucet::pay as RequestFaucet;
    GET "/openapi.json" Public [Anyone] All Read 0 => sync pages::openapi as GetOpenApi;
    GET "/" Public [Anyone] All Heavy 0 => page pages::overview;
    GET "/members" Public [Anyone] All Heavy 0 => page pages::member_list;
    GET "/validators" Public [Anyone] All Heavy 0 => page pages::validator_list;
    GET "/validators/{}" Public [Anyone] All Heavy 0 => page pages::validator;
    GET "/proposals" Public [Anyone] All Heavy 0 => page pages::proposal_list;
    GET "/proposals/{}" Public [Anyone] All Heavy 0 => page pages::proposal;
    GET "/blocks" Public [Anyone] All Heavy 0 => page pages::block_list;
    GET "/blocks/{}" Public [Anyone] All Heavy 0 => page pages::block;
    GET "/verify" Public [Anyone] All Heavy 0 => page pages::verifier;
    GET "/jobs" Public [Anyone] All Heavy 0 => page pages::job_list;
    GET "/jobs/{}" Public [Anyone] All Heavy 0 => page pages::job;
    GET "/evidence/{}" Public [Anyone] All Heavy 0 => page pages::evidence_item;
    GET "/models" Public [Anyone] All Heavy 0 => page pages::model_list;
    GET "/models/{}" Public [Anyone] All Heavy 0 => page pages::model;
    GET "/accounts/{}" Public [Anyone] All Heavy 0 => page pages::account;
    GET "/tx/{}" Public [Anyone] All Heavy 0 => page pages::transaction;
    GET "/search" Public [Anyone] All Heavy 0 => page pages::search_results;
    GET "/docs" Public [Anyone] All Heavy 0 => page pages::docs;
    GET "/runbooks" Public [Anyone] All Heavy 0 => page pages::runbooks;
    GET "/assets/{}" Public [Anyone] All Read 0 => page pages::asset;
    GET "/livez" Public [Anyone] All Health 0 => async health::live as GetLiveness;
    GET "/healthz" Public [Anyone] All Health 0 => async health::live as GetHealth;
    GET "/readyz" Public [Anyone] All Health 0 => sync health::ready as GetReadiness;
    GET "/metrics" Metrics [Anyone] All Health 0 => sync health::metrics;
    GET "/livez" Metrics [Anyone] All Health 0 => async health::live;
    GET "/healthz" Metrics [Anyone] All Health 0 => async health::live;
    GET "/readyz" Metrics [Anyone] All Health 0 => sync health::ready;
    GET "/v1/peers" Admin [Auditor Operator] All Read 0 => sync network::peers;
    GET "/v1/admin/status" Admin [Auditor Operator] All Read 0 => sync chain::status;
    GET "/v1/admin/validators" Admin [Auditor Operator] All Read 0 => sync validators::list;
    GET "/v1/admin/bans" Admin [Auditor Operator] All Read 0 => sync admin::bans;
    GET "/v1/admin/config" Admin [Auditor Operator] All Read 0 => sync admin::config;
    GET "/v1/admin/keys" Admin [Auditor Operator] All Read 0 => async admin::keys;
    POST "/v1/admin/bans" Admin [Operator] All Read 4 * KIB => sync admin::ban;
    DELETE "/v1/admin/bans/{}" Admin [Operator] All Read 0 => sync admin::unban;
    POST "/v1/admin/log-level" Admin [Operator] All Read 4 * KIB => sync admin::log_level;
    POST "/v1/admin/reload" Admin [Operator] All Read 4 * KIB => async admin::reload;
    POST "/v1/admin/quiesce" Admin [Operator] All Read 4 * KIB => sync admin::drain;
    POST "/v1/admin/invitation" Admin [Operator] All Read 4 * KIB => sync admin::invitation;
    POST "/v1/admin/registration" Admin [Operator] All Read 4 * KIB => async admin::registration;
    POST "/v1/admin/rotation" Admin [Operator] All Read 4 * KIB => async admin::rotation;
    POST "/v1/admin/byzantine" Admin [Operator] Local Read 4 * KIB => sync admin::byzantine;
}

#[derive(Debug)]
pub(crate) enum RouteMatch {
    /// The route, and the values of the `{}` segments of its path.
    Route(&'static Route, Vec<String>),
    /// The path exists, but only with these methods.
    OtherMethod(Vec<&'static str>),
    NotFound,
}

/// For each listener, the routes of each path.
static ROUTERS: LazyLock<BTreeMap<ListenerKind, Router<Vec<&Route>>>> = LazyLock::new(|| {
    let mut by_path = BTreeMap::<_, Vec<_>>::new();
    for route in ROUTES {
        by_path.entry((route.listener, route.path)).or_default().push(route);
    }
    let mut routers = BTreeMap::<_, Router<_>>::new();
    for ((listener, path), routes) in by_path {
        // matchit wants names, although handlers take the values by position.
        let pattern = path.replace("{}", "{segment}").replace("{..}", "{*rest}");
        routers.entry(listener).or_default().insert(pattern, routes).expect("no paths conflict");
    }
    routers
});

/// Looks up the route for a method and a path. As in OpenAPI, a literal path such as
/// `/v1/jobs/estimate` takes precedence over a pattern such as `/v1/jobs/{}`, even if only the
/// pattern has the method.
pub(crate) fn find_route(listener: ListenerKind, method: &str, path: &str) -> RouteMatch {
    let found = ROUTERS.get(&listener).and_then(|router| router.at(path).ok());
    let found = found.filter(|found| found.params.iter().all(|(_, value)| !value.is_empty()));
    let Some(found) = found else { return RouteMatch::NotFound };
    let routes = found.value.iter().copied();
    match routes.clone().find(|route| route.methods().any(|it| it == method)) {
        Some(route) => {
            let values = found.params.iter().map(|(_, value)| value.to_owned());
            RouteMatch::Route(route, values.collect())
        }
        None => RouteMatch::OtherMethod(routes.flat_map(Route::methods).collect()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// `POST` routes that need no request signature: a transaction has its own signature, and the
    /// other routes change nothing.
    const UNSIGNED_POSTS: [&str; 5] =
        ["/v1/tx", "/v1/jobs", "/v1/tx/simulate", "/v1/jobs/estimate", "/v1/stake/preview"];

    /// Goal: each row follows the access rules of its listener, so a row with wrong roles fails.
    #[test]
    fn roles_of_routes_fit_their_listener() {
        for route in ROUTES {
            let is_read = route.method == Method::GET;
            let is_open = route.roles.contains(&CallerRole::Anyone);
            let is_administration = route.path.starts_with("/v1/admin/");
            match route.listener {
                ListenerKind::Admin => {
                    // This listener also serves some public paths, for which it returns private
                    // data as well.
                    let is_public = |other: &Route| {
                        other.listener == ListenerKind::Public && other.path == route.path
                    };
                    let shows_more = is_read && ROUTES.iter().any(is_public);
                    assert!(is_administration || shows_more, "{route:?}");
                    let expected: &[CallerRole] = match is_read {
                        true => &[CallerRole::Auditor, CallerRole::Operator],
                        false => &[CallerRole::Operator],
                    };
                    assert_eq!(route.roles, expected, "{route:?}");
                }
                ListenerKind::Metrics => assert!(is_read && is_open, "{route:?}"),
                ListenerKind::Public => {
                    // A public route lists either `Anyone` alone, or several other roles.
                    assert!(!is_administration && is_open == (route.roles.len() == 1));
                    let is_restricted = !is_open || route.scope == ChainScope::Local;
                    let is_harmless = is_read || UNSIGNED_POSTS.contains(&route.path);
                    assert!(is_restricted || is_harmless, "{route:?}");
                }
            }
            let takes_body = matches!(route.method, Method::POST | Method::PUT);
            assert_eq!(takes_body, route.body_max > 0, "{route:?}");
        }
    }

    /// Goal: the order of the table does not matter.
    #[test]
    fn route_patterns_do_not_overlap() {
        let overlap = |a: &Route, b: &Route| {
            let a: Vec<&str> = a.path.split('/').collect();
            let b: Vec<&str> = b.path.split('/').collect();
            let mut segments = a.iter().zip(&b);
            let is_open = segments.clone().any(|(a, b)| *a == "{..}" || *b == "{..}");
            (is_open || a.len() == b.len())
                && segments.all(|(a, b)| a == b || a.starts_with('{') || b.starts_with('{'))
        };
        for (index, route) in ROUTES.iter().enumerate() {
            for other in &ROUTES[index + 1..] {
                let is_same_method =
                    (route.listener, route.method) == (other.listener, other.method);
                assert!(!is_same_method || !overlap(route, other), "{route:?}, {other:?}");
            }
        }
    }

    #[test]
    fn the_name_of_a_tile_has_any_number_of_segments() {
        let matched = |name: &str| match find_route(
            ListenerKind::Public,
            "GET",
            &format!("/v1/history/tile/{name}"),
        ) {
            RouteMatch::Route(_, values) => Some(values),
            _ => None,
        };
        assert_eq!(matched("0/007").unwrap(), ["0", "007"]);
        assert_eq!(matched("1/x001/234.p/5").unwrap(), ["1", "x001/234.p/5"]);
        assert_eq!([matched("0"), matched("0/")], [None, None]);
    }

    #[test]
    fn every_route_is_found() {
        for route in ROUTES {
            let path = route.path.replace("{}", "x1");
            match find_route(route.listener, route.method.as_str(), &path) {
                RouteMatch::Route(found, _) => assert_eq!(found.path, route.path),
                other => panic!("{route:?}: {other:?}"),
            }
        }
        for path in
            ["", "//", "/v1", "/v1/status/", "/v1/jobs//events", "/v2/status", "/v1/jobs/a/b"]
        {
            assert!(
                matches!(find_route(ListenerKind::Public, "GET", path), RouteMatch::NotFound),
                "{path}"
            );
        }
        assert!(matches!(
            find_route(ListenerKind::Public, "GET", "/metrics"),
            RouteMatch::NotFound
        ));
        assert!(matches!(
            find_route(ListenerKind::Public, "POST", "/v1/admin/bans"),
            RouteMatch::NotFound
        ));
        // The patterns of blobs and jobs match the last two paths as well, with other methods.
        for (path, allowed) in
            [("/v1/status", "GET"), ("/v1/blobs/manifests", "POST"), ("/v1/jobs/estimate", "POST")]
        {
            match find_route(ListenerKind::Public, "DELETE", path) {
                RouteMatch::OtherMethod(methods) => assert_eq!(methods, [allowed]),
                other => panic!("{path}: {other:?}"),
            }
        }
    }

    #[test]
    fn only_probes_and_metrics_answer_head() {
        for route in ROUTES {
            let found = find_route(route.listener, "HEAD", route.path);
            let expected = ["/livez", "/healthz", "/readyz", "/metrics"].contains(&route.path);
            assert_eq!(matches!(found, RouteMatch::Route(..)), expected, "{route:?}");
        }
    }
}
