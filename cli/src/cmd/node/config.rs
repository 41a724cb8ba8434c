//! The configuration of a node, as `palisade node check` and `palisade node print` report it.

use palisade_node::config::Config;
use palisade_node::config::load::{LoadedConfig, ValueOrigin};
use serde::Serialize;

use crate::context::Context;

pub(super) const CONFIG_SCHEMA: &str = "palisade.config/1";

/// A configuration that is valid.
#[derive(Serialize)]
pub(super) struct ConfigDocument<'a> {
    schema: &'static str,
    ok: bool,
    file: Option<String>,
    config: &'a Config,
    origins: &'a [ValueOrigin],
    pub(super) warnings: Vec<&'static str>,
}

impl<'a> ConfigDocument<'a> {
    pub(super) fn new(context: &Context, loaded: &'a LoadedConfig) -> Self {
        // An invalid genesis has been reported already, so an error means that there is none yet.
        let chain = context.home.chain().ok();
        Self {
            schema: CONFIG_SCHEMA,
            ok: true,
            file: loaded.file.as_ref().map(|path| path.display().to_string()),
            config: &loaded.config,
            origins: &loaded.origins,
            warnings: loaded.config.warnings(chain.as_ref().map(|chain| &chain.genesis)),
        }
    }

    /// Where the settings come from, for a person.
    pub(super) fn source(&self) -> &str {
        self.file.as_deref().unwrap_or("no file, all defaults")
    }
}
