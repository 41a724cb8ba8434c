//! `palisade config …`: prints and checks the configuration of a node.

use anyhow::Result;
use clap::Subcommand;
use palisade_api::{ErrorCode, Exit, refuse};
use palisade_node::config::Config;
use palisade_node::config::load::{LoadedConfig, ValueOrigin, commented_default};
use palisade_node::tls::ApiCertificate;
use serde::Serialize;

use super::Context;

#[derive(Subcommand, Debug)]
pub(crate) enum ConfigCommand {
    /// Print a commented file with every default.
    Default,
    /// Check that the settings are valid, and suit the node's role and its chain.
    Check,
    /// Print the effective configuration.
    Show {
        /// Also print the file or variable that each non-default value comes from.
        #[arg(long)]
        origins: bool,
    },
}

const SCHEMA: &str = "palisade.config/1";

#[derive(Serialize)]
struct DefaultsDocument<'a> {
    schema: &'static str,
    toml: &'a str,
}

#[derive(Serialize)]
struct ConfigDocument<'a> {
    schema: &'static str,
    ok: bool,
    file: Option<String>,
    config: &'a Config,
    origins: &'a [ValueOrigin],
    warnings: Vec<&'static str>,
}

pub(crate) fn run(context: &Context, command: &ConfigCommand) -> Result<Exit> {
    match command {
        ConfigCommand::Default => {
            let toml = commented_default();
            context
                .output
                .document(&DefaultsDocument { schema: SCHEMA, toml: &toml }, || toml.clone());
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
            context.output.document(&settings(context, &loaded), || text);
        }
    }
    Ok(Exit::Ok)
}

/// Checks the configuration and the TLS certificate that it names.
fn check(context: &Context) -> Result<()> {
    let loaded = context.checked_config()?;
    let root = context.home.root();
    // Without this test, a mistyped home would pass, because the defaults are valid.
    if loaded.file.is_none() && !root.exists() {
        refuse!(ErrorCode::HomeMissing, "{}: no configuration", root.display());
    }
    ApiCertificate::open(&context.home, &loaded.config.api)?;
    let settings = settings(context, &loaded);
    context.output.document(&settings, || {
        let warnings = settings.warnings.iter().map(|warning| format!("warning: {warning}\n"));
        let file = settings.file.as_deref().unwrap_or("no file, all defaults");
        format!("{}ok: {file}", warnings.collect::<String>())
    });
    Ok(())
}

fn settings<'a>(context: &Context, loaded: &'a LoadedConfig) -> ConfigDocument<'a> {
    // An invalid genesis has been reported already, so an error means that there is none yet.
    let chain = context.home.chain().ok();
    ConfigDocument {
        schema: SCHEMA,
        ok: true,
        file: loaded.file.as_ref().map(|path| path.display().to_string()),
        config: &loaded.config,
        origins: &loaded.origins,
        warnings: loaded.config.warnings(chain.as_ref().map(|chain| &chain.genesis)),
    }
}
