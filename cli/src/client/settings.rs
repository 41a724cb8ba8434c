//! What a client takes from the `node.toml` of its home.

use std::path::PathBuf;

use anyhow::Result;
use palisade_home::Home;

use crate::global_options::Global;

pub(super) struct ClientSettings {
    pub(super) api_url: String,
    pub(super) checkpoint: Option<String>,
    pub(super) password_file: Option<PathBuf>,
}

#[cfg(node)]
pub(super) fn load(global: &Global, home: &Home) -> Result<ClientSettings> {
    use palisade_node::home::NodeHome as _;

    let config = home.load_config(global.config.as_deref())?.config;
    Ok(ClientSettings {
        api_url: palisade_node::tls::own_url(home, &config.api, config.api.listen),
        checkpoint: config.node.checkpoint,
        password_file: config.keys.password_file,
    })
}

/// Ignores the settings of a node. The API is then a port that is forwarded to this machine.
#[cfg(not(node))]
pub(super) fn load(global: &Global, home: &Home) -> Result<ClientSettings> {
    use palisade_api::{ErrorCode, Problem};

    let path = global.config.clone().unwrap_or_else(|| home.config_file());
    let bytes = palisade_keystore::file::read_user_file(&path, 1 << 20, ErrorCode::ConfigInvalid)?;
    let file: toml::Table = toml::from_slice(&bytes).map_err(|error| {
        Problem::new(ErrorCode::ConfigInvalid, format!("{}: {error}", path.display()))
            .hint("Correct that file.")
    })?;
    let text = |section: &str, key: &str| file.get(section)?.get(key)?.as_str();
    Ok(ClientSettings {
        api_url: format!("http://{}", text("api", "listen").unwrap_or("127.0.0.1:8645")),
        checkpoint: text("node", "checkpoint").map(str::to_owned),
        password_file: text("keys", "password_file").map(PathBuf::from),
    })
}
