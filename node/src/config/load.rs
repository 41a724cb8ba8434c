//! Loads a [`Config`] from a file and the environment. Errors name the line or variable at fault.
//! Also generates the commented file that `palisade node print default-config` prints.

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use palisade_api::{ErrorCode, Problem};
use serde::Serialize;
use toml::de::{DeTable, DeValue};
use toml::{Spanned, Table, Value};

use super::Config;

/// The longest configuration file that is read.
pub const CONFIG_BYTES_MAX: u64 = 1 << 20;
const ENV_PREFIX: &str = "PALISADE__";

/// The source of a value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct ValueOrigin {
    /// Section and key, such as `api.listen`.
    pub key: String,
    /// Name of the file or environment variable.
    pub from: String,
}

/// A configuration with the origin of its values.
#[derive(Clone, Debug)]
pub struct LoadedConfig {
    pub config: Config,
    /// Origins of the values that the file or the environment sets.
    pub origins: Vec<ValueOrigin>,
    pub file: Option<PathBuf>,
    /// `file:line:column` of each value of the file, by key.
    positions: BTreeMap<String, String>,
}

impl LoadedConfig {
    /// Checks the values, also against the chain if it is known. Errors name the position.
    pub fn check(&self, chain_name: Option<&str>) -> Result<(), Problem> {
        self.config.check(chain_name).and_then(|()| self.config.check_role()).map_err(|invalid| {
            let position = self.position(&invalid.key).map(str::to_owned);
            let mut problem = Problem::from(invalid);
            if let Some(position) = position {
                problem.detail = format!("{position}: {}", problem.detail);
            }
            problem
        })
    }

    /// The environment variable that sets a key such as `net.persistent`, and so overrides the file.
    pub fn variable_of(&self, key: &str) -> Option<&str> {
        self.position(key).filter(|position| position.starts_with(ENV_PREFIX))
    }

    /// Where a key was set: the name of a variable, or the position in the file of the value or of
    /// the list that contains it. `None` for defaults.
    fn position(&self, key: &str) -> Option<&str> {
        let list_key = key.split('[').next().unwrap_or(key);
        let origin = self.origins.iter().find(|origin| origin.key == list_key)?;
        if origin.from.starts_with(ENV_PREFIX) {
            return Some(&origin.from);
        }
        self.positions.get(key).or_else(|| self.positions.get(list_key)).map(String::as_str)
    }
}

/// The environment variables that set configuration values, sorted by name.
pub fn environment() -> Vec<(String, String)> {
    let mut variables: Vec<(String, String)> = std::env::vars_os()
        .filter_map(|(key, value)| Some((key.into_string().ok()?, value.into_string().ok()?)))
        .filter(|(key, _)| key.starts_with(ENV_PREFIX))
        .collect();
    variables.sort();
    variables
}

/// Reads the file, if any, and overrides its values with those of the environment.
pub fn load(
    file: Option<&Path>,
    environment: &[(String, String)],
) -> Result<LoadedConfig, Problem> {
    let text = match file {
        Some(path) => read_text(path)?,
        None => String::new(),
    };
    let name = file.map_or_else(|| "defaults".to_owned(), |path| path.display().to_string());
    let (config, origins) = merge(&text, &name, environment)?;
    Ok(LoadedConfig {
        config,
        origins,
        file: file.map(Path::to_owned),
        positions: value_positions(&text, &name),
    })
}

/// Maps each key of a valid TOML text to the `name:line:column` of its value. The items of a list
/// get entries of their own, as `section.key[index]`.
fn value_positions(text: &str, name: &str) -> BTreeMap<String, String> {
    let mut positions = BTreeMap::new();
    for (section, values) in DeTable::parse(text).iter().flat_map(|table| table.get_ref()) {
        for (key, value) in values.get_ref().as_table().into_iter().flatten() {
            let key = format!("{}.{}", section.get_ref(), key.get_ref());
            let mut add_position = |key: String, value: &Spanned<DeValue<'_>>| {
                positions.insert(key, position_at(text, name, value.span().start));
            };
            let items = value.get_ref().as_array().into_iter().flatten();
            for (index, value) in items.enumerate() {
                add_position(format!("{key}[{index}]"), value);
            }
            add_position(key, value);
        }
    }
    positions
}

/// `file:line:column` of a byte offset.
fn position_at(text: &str, name: &str, start: usize) -> String {
    let before = text.get(..start).unwrap_or(text);
    let line = before.matches('\n').count() + 1;
    let column = before.chars().rev().take_while(|c| *c != '\n').count() + 1;
    format!("{name}:{line}:{column}")
}

fn read_text(path: &Path) -> Result<String, Problem> {
    let invalid = |text: String| {
        Problem::new(ErrorCode::ConfigInvalid, format!("{}: {text}", path.display()))
    };
    let bytes = palisade_keystore::file::read_limited(path, CONFIG_BYTES_MAX)
        .map_err(|problem| invalid(problem.detail))?;
    String::from_utf8(bytes).map_err(|_| invalid("not UTF-8".to_owned()))
}

/// Merges the text of a configuration file, called `name` in errors, with environment variables.
pub fn merge(
    text: &str,
    name: &str,
    environment: &[(String, String)],
) -> Result<(Config, Vec<ValueOrigin>), Problem> {
    let invalid = |error| toml_problem(text, name, &error);
    let mut config: Config = toml::from_str(text).map_err(invalid)?;
    let mut table: Table = toml::from_str(text).map_err(invalid)?;
    let mut origins = Vec::new();
    for (section, value) in &table {
        for (key, _) in value.as_table().into_iter().flatten() {
            origins.push(ValueOrigin { key: format!("{section}.{key}"), from: name.to_owned() });
        }
    }
    for (variable, value) in environment {
        let (section, key) = parse_variable_name(variable)?;
        config = override_value(&mut table, (&section, &key), value).map_err(|text| {
            Problem::new(ErrorCode::ConfigInvalid, format!("{variable}: {text}"))
        })?;
        let key = format!("{section}.{key}");
        origins.retain(|origin| origin.key != key);
        origins.push(ValueOrigin { key, from: variable.clone() });
    }
    Ok((config, origins))
}

fn parse_variable_name(variable: &str) -> Result<(String, String), Problem> {
    let rest = variable.strip_prefix(ENV_PREFIX).unwrap_or_default().to_ascii_lowercase();
    match rest.split_once("__") {
        Some((section, key)) if !section.is_empty() && !key.is_empty() => {
            Ok((section.to_owned(), key.to_owned()))
        }
        _ => {
            let text = format!("{variable}: write {ENV_PREFIX}SECTION__KEY");
            Err(Problem::new(ErrorCode::ConfigInvalid, text))
        }
    }
}

/// Sets `(section, key)` in `table` and returns the resulting configuration. `value` is first tried
/// as a TOML value, such as a number or a list, and then as a plain string.
fn override_value(table: &mut Table, key: (&str, &str), value: &str) -> Result<Config, String> {
    let (section_name, key) = key;
    let typed = toml::from_str::<Table>(&format!("value = {value}"))
        .ok()
        .and_then(|mut parsed| parsed.remove("value"));
    let mut first_error = None;
    for candidate in typed.into_iter().chain([Value::String(value.to_owned())]) {
        let mut changed = table.clone();
        let section =
            changed.entry(section_name.to_owned()).or_insert_with(|| Value::Table(Table::new()));
        let Some(section) = section.as_table_mut() else {
            return Err(format!("{section_name} is not a section"));
        };
        section.insert(key.to_owned(), candidate);
        match changed.clone().try_into::<Config>() {
            Ok(config) => {
                *table = changed;
                return Ok(config);
            }
            // Keep the error of the TOML value: the fallback would only add a type mismatch.
            Err(error) => first_error = first_error.or_else(|| Some(error.message().to_owned())),
        }
    }
    Err(first_error.unwrap_or_default())
}

pub(super) fn toml_problem(text: &str, name: &str, error: &toml::de::Error) -> Problem {
    let position = match error.span() {
        Some(span) => position_at(text, name, span.start),
        None => name.to_owned(),
    };
    Problem::new(
        ErrorCode::ConfigInvalid,
        format!("{position}: {}", error.message().replace('\n', " ")),
    )
}

/// The commented file that `node print default-config` prints. Parsing it gives the defaults.
pub fn commented_default() -> String {
    let values = toml::to_string(&Config::default()).unwrap_or_default();
    let mut text = String::from(
        "# Palisade's node.toml. Every value here is the default; delete what you do not change.\n\
         # Environment: PALISADE__SECTION__KEY, as in PALISADE__API__LISTEN=127.0.0.1:9000.\n",
    );
    for line in values.lines() {
        if let Some(comment) = comment_of(line) {
            text.push_str(&format!("# {comment}\n"));
        }
        text.push_str(line);
        text.push('\n');
        match line {
            "[node]" => text.push_str(CHECKPOINT_KEY),
            "[api]" => text.push_str(TLS_KEYS),
            "[net]" => text.push_str(ANNOUNCE_KEY),
            _ => {}
        }
    }
    text.push_str(
        "# In [keys]: password_file = \"password\" (path relative to the home, mode 0600)\n",
    );
    text + WORKERS_SECTION
}

// Commented-out examples for `node print default-config`. Their keys have no default value, so the serialized
// defaults do not contain them.
const CHECKPOINT_KEY: &str = "# Recent checkpoint at which a new node starts; get it from somebody you trust.\n\
                              # checkpoint = \"SIZE:ROOT\"\n";
const TLS_KEYS: &str = "# Set both files to serve the API over TLS, and the metrics too if off loopback.\n\
                        # palisade node certs creates the files.\n\
                        # certificate = \"tls/server.pem\"\n# private_key = \"tls/server.key\"\n\
                        # Administration over TLS, for clients with a certificate from palisade node certs --client.\n\
                        # admin_listen = \"127.0.0.1:8646\"\n";

const WORKERS_SECTION: &str = "\n# Runs jobs on workers instead of this host. The first palisade node pool --add sets this.\n\
                               # [workers]\n# broker = \"10.0.0.5:4222\"\n\
                               # credentials = \"pool/node.pem\"\n# hosts_max = 256\n";

const ANNOUNCE_KEY: &str = "# Addresses announced to peers; by default the listen addresses. An empty \
                            list announces none.\n\
                            # announce = [\"/ip4/203.0.113.7/udp/8640/quic-v1\"]\n";

/// The comment that `node print default-config` prints above a `key = value` line, if the key has one.
fn comment_of(line: &str) -> Option<&'static str> {
    let key = line.split([' ', '=']).next()?;
    Some(match key {
        "moniker" => "display name in logs and status",
        "role" => "validator, sentry, full, client or seed",
        "allow_plain" => "allow plaintext off loopback; use only behind a TLS proxy",
        "authorities" => {
            "additional accepted Host headers: name, or name:port if the port is not the default one"
        }
        "trusted_proxies" => {
            "reverse proxies whose X-Forwarded-For header is trusted, for the rate limits of their clients"
        }
        "persistent" => {
            "peers to stay connected to, each ending in /p2p/<peer id>; one is enough to find the others"
        }
        "allow_private" => {
            "announce and dial private IP addresses, for chains that run in a private network"
        }
        "sentries" => {
            "for a validator: its sentries, in the format of persistent; it connects only to them"
        }
        "private_peer_ids" => "for a sentry: the validators behind it, which it does not announce",
        "auditors" => "public keys of wallets that may see the addresses of peers",
        "operators" => "public keys that may sign write requests to admin_listen",
        "exempt" => "IP addresses of peers that are exempt from connection limits and IP bans",
        "consensus_factor" => "factor for rate limits of consensus messages, 1 to 1000",
        "tx_factor" => "factor for rate limits of transactions and signature checks, 1 to 1000",
        "slots" => "concurrent jobs, 2 to 16; one is kept for short jobs",
        "threads" => "most threads of a long job, up to 16; 0 takes the idle cores",
        "memory" => {
            "for the node, its models and its jobs; 0GiB takes that of the host or container"
        }
        "allow_degraded" => "sandbox layers that may be missing: cgroup, landlock-abi, namespaces",
        "uid_base" => "first user id of jobs, when the node runs as root",
        "archive" => "keep all blocks, whatever block_retention says",
        "block_retention" => {
            "how long blocks are kept; at least the age of evidence and the unbonding period"
        }
        "statement_retention" => {
            "how long statements are kept for audits: a period, forever, or auto (forever among members)"
        }
        "snapshot_interval" => "blocks between two snapshots of the state, 10 to 100000",
        "link_models_from" => {
            "homes of other nodes on this disk, whose large models are linked instead of downloaded"
        }
        "local_doppelganger_check" => "run the doppelganger check on a local chain too",
        "blobs" => "maximum size of all models and uploaded inputs together",
        "output_retention" => "how long outputs of jobs are served before they are deleted",
        "reserve" => {
            "disk space that no upload or download takes; with less, the node takes no jobs"
        }
        "format" => "auto, text or json",
        "filter" => "log filter, as in info,palisade_net=debug; PALISADE_LOG overrides it",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn env(pairs: &[(&str, &str)]) -> Vec<(String, String)> {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn default_file_parses_to_the_defaults() {
        let (config, _) = merge(&commented_default(), "x", &[]).unwrap();
        assert_eq!(config, Config::default());
    }

    #[test]
    fn config_errors_name_key_file_and_line() {
        let text = "[api]\nlisten = \"127.0.0.1:1\"\nlissten = 3\n";
        let problem = merge(text, "node.toml", &[]).unwrap_err();
        assert!(problem.detail.starts_with("node.toml:3:1"), "{}", problem.detail);
        assert!(problem.detail.contains("lissten"), "{}", problem.detail);
        assert_eq!(problem.exit_code, 78);
        let problem = merge("[api]\nlisten = 7\n", "node.toml", &[]).unwrap_err();
        assert!(problem.detail.starts_with("node.toml:2:10"), "{}", problem.detail);
        let problem = merge("[api\n", "node.toml", &[]).unwrap_err();
        assert!(problem.detail.starts_with("node.toml:1"), "{}", problem.detail);
    }

    #[test]
    fn environment_overrides_the_file() {
        let text = "[sandbox]\nslots = 3\n[node]\nmoniker = \"a\"\n";
        let variables = env(&[
            ("PALISADE__API__LISTEN", "127.0.0.1:9"),
            ("PALISADE__NODE__MONIKER", "42"),
            ("PALISADE__SANDBOX__SLOTS", "4"),
            ("PALISADE__SANDBOX__ALLOW_DEGRADED", "[\"cgroup\"]"),
        ]);
        let (config, origins) = merge(text, "f", &variables).unwrap();
        assert_eq!(config.api.listen.port(), 9);
        assert_eq!(config.node.moniker, "42");
        assert_eq!(config.sandbox.slots, 4);
        assert_eq!(config.sandbox.allow_degraded, ["cgroup"]);
        assert!(origins.iter().all(|origin| origin.from != "f"));
    }

    /// Goal: errors name the position of an invalid value, in the file or as a variable.
    #[test]
    fn invalid_values_are_reported_with_position() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("node.toml");
        let text = "[net]\npersistent = [\n  \"x\",\n]\n[sandbox]\nuid_base = 0\n";
        let scalar = ("[sandbox]\nuid_base = 0\n", "node.toml:2:12: sandbox.uid_base: 0");
        for (text, expected) in [(text, "node.toml:3:3: net.persistent[0]: \"x\""), scalar] {
            std::fs::write(&file, text).unwrap();
            let problem = load(Some(&file), &[]).unwrap().check(None).unwrap_err();
            assert!(problem.detail.contains(expected), "{}", problem.detail);
            assert_eq!((problem.code, problem.exit_code), (ErrorCode::ConfigInvalid, 78));
        }
        let variable = "PALISADE__SANDBOX__UID_BASE";
        let loaded = load(Some(&file), &env(&[(variable, "7")])).unwrap();
        let problem = loaded.check(None).unwrap_err();
        assert!(problem.detail.starts_with(variable), "{}", problem.detail);
    }

    #[test]
    fn workers_need_a_broker_a_validator_and_a_possible_number_of_hosts() {
        let check = |pairs: &[(&str, &str)]| load(None, &env(pairs))?.check(None);
        let broker = ("PALISADE__WORKERS__BROKER", "10.0.0.5:4222");
        check(&[broker]).unwrap();
        for (pairs, expected) in [
            (&[("PALISADE__WORKERS__HOSTS_MAX", "4")][..], "missing field `broker`"),
            (&[(broker.0, "nats://a:1")], "HOST:PORT"),
            (&[broker, ("PALISADE__WORKERS__HOSTS_MAX", "0")], "1 to 256"),
            (&[broker, ("PALISADE__NODE__ROLE", "full")], "only validators"),
        ] {
            let detail = check(pairs).unwrap_err().detail;
            assert!(detail.contains(expected), "{detail}");
        }
    }

    #[test]
    fn misspelt_variables_are_rejected() {
        for (key, value) in [
            ("PALISADE__API__LISSTEN", "127.0.0.1:9"),
            ("PALISADE__APY__LISTEN", "127.0.0.1:9"),
            ("PALISADE__API", "x"),
            ("PALISADE__SANDBOX__SLOTS", "many"),
        ] {
            let problem = merge("", "f", &env(&[(key, value)])).unwrap_err();
            assert!(problem.detail.starts_with(key), "{}", problem.detail);
        }
        let large = env(&[("PALISADE__SANDBOX__SLOTS", "99999999")]);
        let problem = merge("", "f", &large).unwrap_err();
        assert!(problem.detail.contains("integer `99999999`"), "{}", problem.detail);
    }
}
