//! Goal: a caller has exactly the access that the route table gives its roles. Method: request
//! every route from every listener with all kinds of credentials, and compare the outcomes with the
//! table. To test the comparison itself, each row of the table is then mutated, which must cause a
//! mismatch.

use std::collections::BTreeMap;

use palisade_fixtures::route_table::{RouteRow, rows};
use palisade_fixtures::secure_node::{CallerCredentials, SecureNode};
use palisade_protocol::keys::SecretKey;
use palisade_testnet::home::{KeySource, NodeKeys};

/// The seed of a testnet's keys, if its manifest has none.
const SEED: u64 = 42;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum AccessOutcome {
    /// The request reached the handler, which may still have rejected its content.
    Allowed,
    /// The caller lacks a role.
    Refused,
    /// The listener has no such route.
    NoRoute,
}

/// A request and its outcome.
struct ObservedRequest {
    description: String,
    method: &'static str,
    /// The path as in the route table.
    path: String,
    listener: &'static str,
    roles: &'static [&'static str],
    outcome: AccessOutcome,
}

/// The access decision that a response shows.
fn outcome_of(path: &str, description: &str, (status, text): &(u16, String)) -> AccessOutcome {
    assert!(![0, 429, 500].contains(status), "{description}: {text}");
    let has_code = |code: &str| text.contains(&format!("\"code\":\"{code}\""));
    match status {
        // No role gives access to an output. The handler asks every caller for a grant.
        401 if path == "/v1/jobs/{}/output" && has_code("auth.required") => AccessOutcome::Allowed,
        401 | 403 => AccessOutcome::Refused,
        404 if has_code("api.not_found") => AccessOutcome::NoRoute,
        405 => AccessOutcome::NoRoute,
        _ => AccessOutcome::Allowed,
    }
}

/// The outcome of a request according to the table.
fn expected_outcome(table: &[RouteRow], observed: &ObservedRequest) -> AccessOutcome {
    let mut rows = table.iter().filter(|row| row.listener == observed.listener);
    let row = rows.find(|row| (row.method, &row.path) == (observed.method, &observed.path));
    let Some(row) = row else {
        return AccessOutcome::NoRoute;
    };
    let has_role = row.is_for("Anyone") || observed.roles.iter().any(|role| row.is_for(role));
    if has_role { AccessOutcome::Allowed } else { AccessOutcome::Refused }
}

fn mismatches(table: &[RouteRow], observations: &[ObservedRequest]) -> Vec<String> {
    let wrong = observations
        .iter()
        .filter(|observed| expected_outcome(table, observed) != observed.outcome);
    wrong.map(|observed| format!("{}: {:?}", observed.description, observed.outcome)).collect()
}

/// Sends a request for each route.
fn request_every_route(
    node: &SecureNode,
    table: &[RouteRow],
    caller: &CallerCredentials<'_>,
) -> Vec<ObservedRequest> {
    // Several listeners can have the same route.
    let rows = table.iter().map(|row| ((&row.path, row.method), row));
    let rows: BTreeMap<(&String, &str), &RouteRow> = rows.collect();
    let mut observations = Vec::new();
    for row in rows.into_values() {
        let target = row.path_to(&"0".repeat(64));
        let body: &[u8] = if row.takes_body { b"{}" } else { b"" };
        let response = node.request(caller, row.method, &target, body);
        let CallerCredentials { name, listener, .. } = *caller;
        let description = format!("{name} on {listener}: {} {target}", row.method);
        observations.push(ObservedRequest {
            outcome: outcome_of(&row.path, &description, &response),
            description,
            method: row.method,
            path: row.path.clone(),
            listener,
            roles: if row.method == "GET" { caller.read_roles } else { caller.write_roles },
        });
    }
    observations
}

/// Copies of the table with one row changed or removed, each with a description of the mutation.
fn mutated_tables(table: &[RouteRow]) -> Vec<(String, Vec<RouteRow>)> {
    let mut wrong = Vec::new();
    for (index, row) in table.iter().enumerate() {
        let mut add = |description: &str, changed: Option<RouteRow>| {
            let mut rows = table.to_vec();
            match changed {
                Some(row) => rows[index] = row,
                None => drop(rows.remove(index)),
            }
            wrong.push((format!("{description}: {row:?}"), rows));
        };
        add("without a row", None);
        let roles = |roles: &[&str]| RouteRow {
            roles: roles.iter().map(|role| (*role).to_owned()).collect(),
            ..row.clone()
        };
        if row.is_for("Anyone") {
            add("for nobody", Some(roles(&[])));
        } else if row.is_for("Auditor") {
            add("not for auditors", Some(roles(&["Operator"])));
        } else {
            add("for everybody", Some(roles(&["Anyone", "Auditor"])));
        }
    }
    wrong
}

/// Callers of the admin listeners. A certificate is enough for reads; changes over TLS need the
/// key of an operator as well.
fn administrators<'a>(
    auditor: &'a SecretKey,
    operator: &'a SecretKey,
) -> [CallerCredentials<'a>; 6] {
    let caller = |name, certificate, key, read_roles, write_roles| CallerCredentials {
        name,
        listener: "Admin",
        certificate,
        key,
        read_roles,
        write_roles,
    };
    let no_roles: &[&str] = &[];
    let auditor_role: &[&str] = &["Auditor"];
    let operator_role: &[&str] = &["Operator"];
    let auditor_cert = Some("auditor");
    let operator_cert = Some("operator");
    [
        CallerCredentials::OPERATOR,
        caller("auditor's certificate", auditor_cert, None, auditor_role, no_roles),
        caller(
            "auditor's certificate, operator's key",
            auditor_cert,
            Some(operator),
            auditor_role,
            no_roles,
        ),
        caller("operator's certificate", operator_cert, None, operator_role, no_roles),
        caller(
            "operator's certificate, auditor's key",
            operator_cert,
            Some(auditor),
            operator_role,
            no_roles,
        ),
        caller(
            "operator's certificate and key",
            operator_cert,
            Some(operator),
            operator_role,
            operator_role,
        ),
    ]
}

#[test]
fn every_route_is_for_the_roles_in_its_row() {
    let new_key = |byte: u8| SecretKey::from_bytes(&[byte; 32]).unwrap();
    let auditor = new_key(88);
    let operator = new_key(99);
    let node = SecureNode::start(&auditor, &operator);
    let client = node.node.account("client-0").0;
    let keys = NodeKeys::make(KeySource::Dev(SEED), "alice", new_key(1)).unwrap();
    let public = [
        CallerCredentials::public("anonymous", None, &[]),
        CallerCredentials::public("client", Some(&client), &["Client"]),
        CallerCredentials::public("a validator", Some(&keys.session), &["Validator"]),
        CallerCredentials::public("the auditor", Some(&auditor), &["Auditor"]),
    ];
    let metrics = public.map(|caller| CallerCredentials { listener: "Metrics", ..caller });
    let admin = administrators(&auditor, &operator);

    let table = rows();
    let callers = public.iter().chain(&metrics).chain(&admin);
    let observations = callers.flat_map(|caller| request_every_route(&node, &table, caller));
    let observations: Vec<ObservedRequest> = observations.collect();
    let found = mismatches(&table, &observations);
    assert!(found.is_empty(), "{} mismatches:\n{}", found.len(), found.join("\n"));
    for (description, wrong) in mutated_tables(&table) {
        assert!(
            !mismatches(&wrong, &observations).is_empty(),
            "mutation not detected: {description}"
        );
    }
}
