//! `palisade config …`: prints and checks the configuration of a node.

use anyhow::Result;
use clap::Subcommand;
use serde_json::json;

use super::Context;
use crate::config::load::commented_default;
use crate::exit::Exit;
use crate::problem::refuse;
use crate::tls::Certificate;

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
    if matches!(command, ConfigCommand::Default) {
        let text = commented_default();
        context.output.document(
            &json!({"schema": "palisade.config/1", "toml": text}),
            || text.clone(),
        );
        return Ok(Exit::Ok);
    }
    let loaded = context.checked_config()?;
    let root = context.home.root();
    // Without this test, `check` would pass for a mistyped home, because the defaults are valid.
    if matches!(command, ConfigCommand::Check) && loaded.file.is_none() && !root.exists() {
        refuse!("home.missing", "{}: no configuration", root.display());
    }
    if matches!(command, ConfigCommand::Check) {
        // Fails if the configured TLS certificate or its key cannot be loaded.
        Certificate::open(&context.home, &loaded.config.api)?;
    }
    let file = loaded.file.as_ref().map(|path| path.display().to_string());
    let origins: Vec<_> = loaded
        .origins
        .iter()
        .map(|origin| json!({"key": origin.key, "from": origin.from}))
        .collect();
    let document = json!({
        "schema": "palisade.config/1", "ok": true, "file": file,
        "config": loaded.config, "origins": origins,
    });
    context.output.document(&document, || match command {
        ConfigCommand::Show {
            origins: show_origins,
        } => {
            let mut text = toml::to_string(&loaded.config).unwrap_or_default();
            for origin in loaded.origins.iter().filter(|_| *show_origins) {
                text.push_str(&format!("# {} from {}\n", origin.key, origin.from));
            }
            text
        }
        _ => format!("ok: {}", file.as_deref().unwrap_or("no file, all defaults")),
    });
    Ok(Exit::Ok)
}
