//! `palisade config …`: prints and checks the configuration of a node.

use anyhow::Result;
use api::{ErrorCode, Exit, refuse};
use clap::Subcommand;
use node::config::load::{LoadedConfig, commented_default};
use node::tls::Certificate;
use serde_json::{Value, json};

use super::Context;

#[derive(Subcommand, Debug)]
pub(crate) enum ConfigCommand {
    /// Print a commented file with every default.
    Default,
    /// Check the configuration file, environment variables and chain together.
    Check,
    /// Print the effective configuration.
    Show {
        /// Also print the file or variable that each non-default value comes from.
        #[arg(long)]
        origins: bool,
    },
}

pub(crate) fn run(context: &Context, command: &ConfigCommand) -> Result<Exit> {
    let (document, text) = match command {
        ConfigCommand::Default => {
            let text = commented_default();
            (json!({"schema": "palisade.config/1", "toml": text}), text)
        }
        ConfigCommand::Check => check(context)?,
        ConfigCommand::Show { origins } => {
            let loaded = context.checked_config()?;
            let mut text = toml::to_string(&loaded.config)?;
            if *origins {
                for origin in &loaded.origins {
                    text.push_str(&format!("# {} from {}\n", origin.key, origin.from));
                }
            }
            (to_json(&loaded), text)
        }
    };
    context.output.document(&document, || text);
    Ok(Exit::Ok)
}

/// Checks the configuration and the TLS certificate that it names. Returns JSON and text output.
fn check(context: &Context) -> Result<(Value, String)> {
    let loaded = context.checked_config()?;
    let root = context.home.root();
    // Without this test, a mistyped home would pass, because the defaults are valid.
    if loaded.file.is_none() && !root.exists() {
        refuse!(ErrorCode::HomeMissing, "{}: no configuration", root.display());
    }
    Certificate::open(&context.home, &loaded.config.api)?;
    let text = match &loaded.file {
        Some(file) => format!("ok: {}", file.display()),
        None => "ok: no file, all defaults".to_owned(),
    };
    Ok((to_json(&loaded), text))
}

fn to_json(loaded: &LoadedConfig) -> Value {
    let file = loaded.file.as_ref().map(|path| path.display().to_string());
    let origins: Vec<_> = loaded
        .origins
        .iter()
        .map(|origin| json!({"key": origin.key, "from": origin.from}))
        .collect();
    json!({
        "schema": "palisade.config/1", "ok": true, "file": file,
        "config": loaded.config, "origins": origins,
    })
}
