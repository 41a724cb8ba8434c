//! `responses.jsonl` has responses of version 0.1 as a node has sent them, in all their recorded
//! forms. Clients rely on them, so the file changes only with a deliberate change of the API.
//! "Changing a response" in `CONTRIBUTING.md` says which changes are allowed.

use std::collections::BTreeSet;

use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::Value;

/// Reads a document into its type, and writes it again.
type Rewrite = fn(&Value) -> serde_json::Result<Value>;

fn rewrite<T: Serialize + DeserializeOwned>(document: &Value) -> serde_json::Result<Value> {
    serde_json::to_value(serde_json::from_str::<T>(&document.to_string())?)
}

/// The type of each document, by its member `schema`. Errors have none.
const TYPES: &[(&str, Rewrite)] = &[
    ("", rewrite::<palisade_api::ProblemResponse>),
    ("palisade.account-txs/1", rewrite::<palisade_api::accounts::AccountTransactionList>),
    ("palisade.account/1", rewrite::<palisade_api::accounts::Account>),
    ("palisade.audit-anchors/1", rewrite::<palisade_api::audit::AuditAnchors>),
    ("palisade.audit-checkpoint/1", rewrite::<palisade_api::audit::AuditCheckpoint>),
    ("palisade.audit-proof/1", rewrite::<palisade_api::audit::AuditProof>),
    ("palisade.audit-records/1", rewrite::<palisade_api::audit::AuditRecords>),
    ("palisade.ban/1", rewrite::<palisade_api::admin::BanResult>),
    ("palisade.bans/1", rewrite::<palisade_api::admin::BanList>),
    ("palisade.block/1", rewrite::<palisade_api::blocks::Block>),
    ("palisade.blocks/1", rewrite::<palisade_api::blocks::BlockList>),
    ("palisade.byzantine/1", rewrite::<palisade_api::admin::Byzantine>),
    ("palisade.certificate/1", rewrite::<palisade_api::blocks::Certificate>),
    ("palisade.chain/1", rewrite::<palisade_api::chain::Chain>),
    ("palisade.checkpoint-block/1", rewrite::<palisade_api::history::CheckpointBlockResponse>),
    ("palisade.duties/1", rewrite::<palisade_api::validators::Duties>),
    ("palisade.event/1", rewrite::<palisade_api::events::Event>),
    ("palisade.evidence-item/1", rewrite::<palisade_api::evidence::EvidenceItem>),
    ("palisade.evidence-raw/1", rewrite::<palisade_api::evidence::EvidenceMessages>),
    ("palisade.evidence/1", rewrite::<palisade_api::evidence::EvidenceList>),
    ("palisade.explain/1", rewrite::<palisade_api::chain::Explanation>),
    ("palisade.faucet/1", rewrite::<palisade_api::accounts::Payment>),
    ("palisade.governance/1", rewrite::<palisade_api::governance::Governance>),
    ("palisade.history-path/1", rewrite::<palisade_api::history::HistoryPathResponse>),
    ("palisade.job-events/1", rewrite::<palisade_api::jobs::JobEvents>),
    ("palisade.job-price/1", rewrite::<palisade_api::jobs::JobPrice>),
    ("palisade.job/1", rewrite::<palisade_api::jobs::Job>),
    ("palisade.jobs/1", rewrite::<palisade_api::jobs::JobList>),
    ("palisade.light-block/1", rewrite::<palisade_api::history::LightBlockResponse>),
    ("palisade.live/1", rewrite::<palisade_api::status::Liveness>),
    ("palisade.log-level/1", rewrite::<palisade_api::admin::LogLevel>),
    ("palisade.manifest/1", rewrite::<palisade_api::models::ManifestResult>),
    ("palisade.model/1", rewrite::<palisade_api::models::ModelDetails>),
    ("palisade.models/1", rewrite::<palisade_api::models::ModelList>),
    ("palisade.network/1", rewrite::<palisade_api::network::Network>),
    ("palisade.node-config/1", rewrite::<palisade_api::admin::NodeConfig>),
    ("palisade.node-keys/1", rewrite::<palisade_api::admin::NodeKeys>),
    ("palisade.params/1", rewrite::<palisade_api::chain::ChainParams>),
    ("palisade.peers/1", rewrite::<palisade_api::network::PeerList>),
    ("palisade.proposal/1", rewrite::<palisade_api::governance::ProposalDetails>),
    ("palisade.proposals/1", rewrite::<palisade_api::governance::ProposalList>),
    ("palisade.quiesce/1", rewrite::<palisade_api::admin::Drain>),
    ("palisade.ready/1", rewrite::<palisade_api::status::Readiness>),
    ("palisade.registration/1", rewrite::<palisade_api::admin::Registration>),
    ("palisade.rotation/1", rewrite::<palisade_api::admin::Rotation>),
    ("palisade.sandbox/1", rewrite::<palisade_api::sandbox::Sandbox>),
    ("palisade.search/1", rewrite::<palisade_api::search::SearchResults>),
    ("palisade.slashes/1", rewrite::<palisade_api::evidence::SlashList>),
    ("palisade.stake-preview/1", rewrite::<palisade_api::stake_preview::StakePreview>),
    ("palisade.state-proof/1", rewrite::<palisade_api::history::StateProof>),
    ("palisade.statement/1", rewrite::<palisade_api::history::CertifiedStatement>),
    ("palisade.status/1", rewrite::<palisade_api::status::Status>),
    ("palisade.tx-simulate/1", rewrite::<palisade_api::txs::Simulation>),
    ("palisade.tx-submit/1", rewrite::<palisade_api::txs::TransactionId>),
    ("palisade.tx/1", rewrite::<palisade_api::txs::Transaction>),
    ("palisade.validator/1", rewrite::<palisade_api::validators::ValidatorDetails>),
    ("palisade.validators/1", rewrite::<palisade_api::validators::ValidatorList>),
];

/// Members that may be missing, by schema and JSON pointer. A pointer that ends with a slash stands
/// for all members of a map.
const OPTIONAL: &[(&str, &str)] = &[
    ("", "/exit_code"),
    ("", "/request_id"),
    ("palisade.governance/1", "/proof"),
    ("palisade.node-config/1", "/config/"),
    ("palisade.params/1", "/params/"),
    ("palisade.rotation/1", "/session"),
    ("palisade.sandbox/1", "/ended/"),
    ("palisade.sandbox/1", "/kills/"),
    ("palisade.status/1", "/missing_statement_blocks"),
    ("palisade.status/1", "/pool"),
];

/// Each recorded response, with its schema and its type.
fn recorded() -> impl Iterator<Item = (&'static str, Rewrite, Value)> {
    include_str!("responses.jsonl").lines().map(|line| {
        let document: Value = serde_json::from_str(line).unwrap();
        let schema = document["schema"].as_str().unwrap_or_default();
        let (schema, rewrite) = TYPES.iter().find(|(known, _)| *known == schema).expect(schema);
        (*schema, *rewrite, document)
    })
}

/// The pointer of the enclosing object and the name of each member, at any depth below `at`.
fn members(value: &Value, at: &str) -> Vec<(String, String)> {
    let mut found = Vec::new();
    for (name, inner) in value.as_object().into_iter().flatten() {
        found.push((at.to_owned(), name.clone()));
        found.extend(members(inner, &format!("{at}/{name}")));
    }
    for (index, inner) in value.as_array().into_iter().flatten().enumerate() {
        found.extend(members(inner, &format!("{at}/{index}")));
    }
    found
}

#[test]
fn responses_are_written_as_they_were_read() {
    for (schema, rewrite, document) in recorded() {
        let rewritten = rewrite(&document).unwrap_or_else(|error| {
            panic!("{schema} in common/api/tests/it/responses.jsonl does not fit its type: {error}")
        });
        assert_eq!(rewritten, document);
    }
    let covered: BTreeSet<&str> = recorded().map(|(schema, ..)| schema).collect();
    assert_eq!(covered.len(), TYPES.len());
}

#[test]
fn the_examples_of_the_api_reference_fit_their_types() {
    let examples: Value =
        serde_json::from_str(include_str!("../../src/openapi/examples.json")).unwrap();
    let mut checked = 0;
    for (operation, example) in examples.as_object().unwrap() {
        let response = &example["response"];
        let Some((_, rewrite)) = TYPES.iter().find(|(schema, _)| response["schema"] == *schema)
        else {
            continue;
        };
        if let Err(error) = rewrite(response) {
            panic!("{operation} in common/api/src/openapi/examples.json is stale: {error}");
        }
        checked += 1;
    }
    assert!(checked > 0);
}

#[test]
fn a_response_without_any_one_member_is_refused() {
    for (schema, rewrite, document) in recorded() {
        for (object, name) in members(&document, "") {
            let pointer = format!("{object}/{name}");
            let is_optional = OPTIONAL.iter().any(|(of, optional)| {
                let is_in_map = optional.ends_with('/') && pointer.starts_with(optional);
                *of == schema && (pointer == *optional || is_in_map)
            });
            let mut changed = document.clone();
            changed.pointer_mut(&object).unwrap().as_object_mut().unwrap().remove(&name);
            assert_eq!(rewrite(&changed).is_ok(), is_optional, "{schema} without {pointer}");
        }
    }
}

/// Goal: a node cannot put arbitrary text where a client expects an id. Method: replace each member
/// that looks like a hash, an address, a validator or a schema.
#[test]
fn a_path_in_place_of_an_id_is_refused() {
    let is_id = |text: &str| {
        let is_hash = text.len() == 64 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
        is_hash || ["pal1", "palval1", "palisade."].iter().any(|start| text.starts_with(start))
    };
    // The subject of an audit record, the key of a key file and a search result have several forms.
    let is_text = |schema: &str, name: &str| {
        ["subject", "public_key"].contains(&name) || (schema, name) == ("palisade.search/1", "id")
    };
    for (schema, rewrite, document) in recorded() {
        for (object, name) in members(&document, "") {
            let pointer = format!("{object}/{name}");
            let mut changed = document.clone();
            let member = changed.pointer_mut(&pointer).unwrap();
            if member.as_str().is_some_and(is_id) && !is_text(schema, &name) {
                *member = "/../wallet".into();
                assert!(rewrite(&changed).is_err(), "{schema}: {pointer}");
            }
        }
    }
}

#[test]
fn members_of_a_later_release_are_ignored() {
    for (schema, rewrite, document) in recorded() {
        let mut changed = document.clone();
        changed["added_later"] = 1.into();
        assert_eq!(rewrite(&changed).expect(schema), document);
    }
}
