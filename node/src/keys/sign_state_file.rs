//! File format for moving a consensus key to another host, used by `palisade keys export` and
//! `import`. It is a [`Keystore`] file with the additional JSON member `sign_state`.
//!
//! The sign-state is the key's slashing protection data: the last height, round and step that it
//! signed, and the validator's newest attestations. The new host needs it to avoid double signing. The
//! write-ahead log of that height lets it go on voting there.

use std::collections::BTreeMap;
use std::path::Path;

use palisade_api::{ErrorCode, Problem};
use palisade_keystore::file::{self, KeyFile};
use palisade_keystore::format::{KeyLabel, Keystore};
use palisade_protocol::codec::{decode_canonical, encode};
use palisade_protocol::digest::ChainId;
use palisade_protocol::keys::PublicKey;
use palisade_protocol::signing::{SignPoint, Step};
use palisade_protocol::units::{Height, Round};
use palisade_storage::attestations::StoredAttestation;
use palisade_storage::sign::export::SignStateExport;
use palisade_storage::sign::slot::SignerIdentity;
use palisade_storage::wal::WalEntry;
use serde::{Deserialize, Serialize};
use serde_json::Value;

const SCHEMA: &str = "palisade.sign-state/1";
/// Maximum size of a file: space for the attestations and the log of an export.
const FILE_BYTES_MAX: u64 = 256 << 20;

/// The JSON form of a sign-state. Output shows only the number of attestations, because their traces
/// are secret. An exported file has their canonical encodings in hex.
#[derive(Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
#[serde(deny_unknown_fields)]
pub struct SignStateFile<A = usize> {
    schema: String,
    genesis_hash: String,
    public_key: String,
    height: u64,
    round: u32,
    step: String,
    attestations: A,
    /// Entries of the write-ahead log in an exported file: kind and payload in hex.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    wal: Vec<String>,
}

/// The name of a consensus step in the file.
pub(crate) const fn step_name(step: Step) -> &'static str {
    match step {
        Step::Propose => "propose",
        Step::Prevote => "prevote",
        Step::Precommit => "precommit",
    }
}

impl SignStateFile {
    /// Converts a sign-state to the JSON form for output.
    pub fn summarize(export: &SignStateExport) -> Self {
        Self::with_attestations(export, export.attestations.len())
    }
}

impl<A> SignStateFile<A> {
    fn with_attestations(export: &SignStateExport, attestations: A) -> Self {
        Self {
            schema: SCHEMA.to_owned(),
            genesis_hash: export.identity.chain.to_string(),
            public_key: export.identity.public_key.to_string(),
            height: export.point.height.0,
            round: export.point.round.0,
            step: step_name(export.point.step).to_owned(),
            attestations,
            wal: Vec::new(),
        }
    }
}

impl SignStateFile<Vec<String>> {
    fn for_export(export: &SignStateExport) -> Self {
        let encoded = export.attestations.values().map(|it| hex::encode(encode(it)));
        let entry = |entry: &WalEntry| hex::encode([vec![entry.kind()], entry.payload()].concat());
        Self {
            wal: export.wal.iter().map(entry).collect(),
            ..Self::with_attestations(export, encoded.collect())
        }
    }

    fn parse(value: Value) -> Result<SignStateExport, String> {
        let parsed: Self = serde_json::from_value(value).map_err(|error| error.to_string())?;
        if parsed.schema != SCHEMA {
            return Err(format!("schema is {}, not {SCHEMA}", parsed.schema));
        }
        let identity = SignerIdentity {
            chain: field("genesis_hash", parsed.genesis_hash.parse::<ChainId>())?,
            public_key: public_key(&parsed.public_key)?,
        };
        let mut steps = [Step::Propose, Step::Prevote, Step::Precommit].into_iter();
        let Some(step) = steps.find(|step| step_name(*step) == parsed.step) else {
            return Err(format!("unknown step {:?}", parsed.step));
        };
        let mut attestations = BTreeMap::new();
        for text in parsed.attestations {
            let bytes = field("attestations", hex::decode(text))?;
            let attestation: StoredAttestation = field("attestations", decode_canonical(&bytes))?;
            // With two for one job, it would be unknown which of them was sent.
            if let Some(other) = attestations.insert(attestation.job, attestation) {
                return Err(format!("two attestations for job {}", other.job));
            }
        }
        let entry = |text: &String| {
            let bytes = field("wal", hex::decode(text))?;
            let entry = bytes.split_first().and_then(|(kind, rest)| WalEntry::decode(*kind, rest));
            let is_valid =
                |entry: &WalEntry| entry.height().0 == parsed.height && entry.check().is_ok();
            field("wal", entry.filter(is_valid).ok_or("not an entry of this height"))
        };
        Ok(SignStateExport {
            identity,
            wal: parsed.wal.iter().map(entry).collect::<Result<_, _>>()?,
            point: SignPoint { height: Height(parsed.height), round: Round(parsed.round), step },
            attestations,
        })
    }
}

fn public_key(text: &str) -> Result<PublicKey, String> {
    let bytes = field("public_key", hex::decode(text))?;
    field("public_key", PublicKey::from_slice(&bytes))
}

/// Prefixes a parse error with the name of the JSON member.
fn field<T, E: std::fmt::Display>(name: &str, parsed: Result<T, E>) -> Result<T, String> {
    parsed.map_err(|error| format!("{name}: {error}"))
}

/// A consensus key that was exported with its sign-state.
#[derive(Debug)]
pub struct ExportedKey {
    /// The encrypted key.
    pub store: Keystore,
    pub sign_state: SignStateExport,
}

/// Encodes a key and its sign-state as one line of JSON. The `moved` mark is cleared, so that the
/// new host can use the key.
pub(crate) fn exported_text(key: &KeyFile, export: &SignStateExport) -> serde_json::Result<String> {
    #[derive(Serialize)]
    struct ExportFile {
        #[serde(flatten)]
        store: Keystore,
        sign_state: SignStateFile<Vec<String>>,
    }
    let store = key.store.labelled(KeyLabel { moved: false, ..key.label.clone() });
    let value =
        serde_json::to_value(ExportFile { store, sign_state: SignStateFile::for_export(export) })?;
    Ok(format!("{value}\n"))
}

/// Reads a consensus key that was exported; `None` if the file is a key without a sign-state.
pub fn read(path: &Path) -> Result<Option<ExportedKey>, Problem> {
    let bytes = file::read_user_file(path, FILE_BYTES_MAX, ErrorCode::SignStateMalformed)?;
    parse_exported(&bytes).map_err(|detail| {
        let text = format!("{}: {detail}", path.display());
        Problem::new(ErrorCode::SignStateMalformed, text)
    })
}

fn parse_exported(bytes: &[u8]) -> Result<Option<ExportedKey>, String> {
    let mut value: Value = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
    let Some(sign_state) = value.as_object_mut().and_then(|members| members.remove("sign_state"))
    else {
        return Ok(None);
    };
    let sign_state = SignStateFile::parse(sign_state)?;
    let store = Keystore::parse(value.to_string().as_bytes()).map_err(|error| error.detail)?;
    let public = sign_state.identity.public_key.to_string();
    let label = store.palisade.as_ref();
    // Another key's watermark would not keep this key from signing twice.
    if label.is_none_or(|label| label.public_key != public) {
        return Err("public_key: key and sign-state do not belong together".to_owned());
    }
    Ok(Some(ExportedKey { store, sign_state }))
}

#[cfg(test)]
mod tests {
    use palisade_protocol::attestation::{Answer, Trace};
    use palisade_protocol::digest::{Address, JobId, sha256};
    use palisade_protocol::job::Outcome;
    use palisade_protocol::keys::SecretKey;
    use palisade_protocol::units::Fuel;
    use serde_json::json;

    use super::*;

    fn export() -> SignStateExport {
        let identity = SignerIdentity {
            chain: ChainId::of_genesis(b"palisade-local"),
            public_key: SecretKey::from_bytes(&[1; 32]).unwrap().public(),
        };
        let job = JobId(sha256(b"job"));
        let trace = Trace(sha256(b"trace"));
        let answer = Answer {
            outcome: Outcome::Ok,
            result_root: sha256(b"output"),
            output_bytes: 40,
            fuel: Fuel(7),
            trace_hash: trace.hash(),
        };
        let client = Address([2; 20]);
        let attestation = StoredAttestation { job, started: Height(8), client, answer, trace };
        SignStateExport {
            wal: Vec::new(),
            identity,
            point: SignPoint { height: Height(9), round: Round(1), step: Step::Prevote },
            attestations: [(job, attestation)].into(),
        }
    }

    fn parse(text: &str) -> Result<SignStateExport, String> {
        let value = serde_json::from_str(text).map_err(|error| error.to_string())?;
        SignStateFile::parse(value)
    }

    #[test]
    fn sign_state_round_trip() {
        let export = export();
        assert_eq!(SignStateFile::parse(json!(SignStateFile::for_export(&export))), Ok(export));
    }

    #[test]
    fn output_shows_no_trace() {
        assert_eq!(json!(SignStateFile::summarize(&export()))["attestations"], 1);
    }

    /// Goal: an invalid file is rejected, and the error names the JSON member at fault.
    #[test]
    fn malformed_exports_name_the_member() {
        let valid = json!(SignStateFile::for_export(&export())).to_string();
        assert!(parse(&valid).is_ok());
        let key = export().identity.public_key.to_string();
        let cases = [
            ("sign-state/1", "sign-state/2", "schema"),
            ("\"height\"", "\"hight\"", "hight"),
            ("prevote", "pre-vote", "step"),
            (&key[..8], "zzzzzzzz", "public_key"),
            ("\"attestations\":[\"", "\"attestations\":[\"00", "attestations"),
            (",\"round\":1", "", "round"),
        ];
        for (from, to, named) in cases {
            assert!(valid.contains(from), "{from} in {valid}");
            let error = parse(&valid.replacen(from, to, 1)).unwrap_err();
            assert!(error.contains(named), "{to}: {error}");
        }
        let mut twice = SignStateFile::for_export(&export());
        twice.attestations.push(twice.attestations[0].clone());
        let error = SignStateFile::parse(json!(twice)).unwrap_err();
        assert!(error.contains("two attestations"), "{error}");
        assert!(parse("").is_err());
    }
}
