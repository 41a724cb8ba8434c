//! What the commands of a node's operator get from their [`Context`].

use std::io::IsTerminal as _;

use anyhow::Result;
use palisade_api::admin::CHANGE_RESPONSE_TIMEOUT;
use palisade_api::{ErrorCode, Problem};
use palisade_home::ChainGenesis;
use palisade_keystore::file::KeyFile;
use palisade_node::config::load::LoadedConfig;
use palisade_operating::admin::AdminApi;
use palisade_operating::service::{HomeChoice, ServiceManager};
use palisade_operating::{Frontend, Host};
use palisade_protocol::keys::SecretKey;
use palisade_sdk::{Client, Timeouts, Transport, Wallet};

use super::Context;
use crate::client::node_client::{NodeClient, decrypt};
use crate::global_options::Global;
use crate::shared_options::SharedOption;

impl Context {
    /// This machine, as the options describe it.
    pub(crate) fn host(&self) -> Host<'_> {
        let global = &self.global;
        global.check_help_lists(SharedOption::Config);
        Host {
            home: &self.home,
            config_file: global.config.as_deref(),
            key_name: global.key.as_deref(),
            password_file: global.password_file.as_deref(),
            is_node_named: global.api.is_some(),
            frontend: self,
        }
    }

    /// See [`Host::config`].
    pub(crate) fn checked_config(&self) -> Result<LoadedConfig> {
        self.host().config()
    }

    /// What runs the node of this home, for a command that starts or restarts it.
    pub(crate) fn service_manager(&self) -> Result<ServiceManager, Problem> {
        let global = &self.global;
        if global.api.is_some() || global.admin_api.is_some() || global.config.is_some() {
            let text = "this command sets up the node of its home, and uses no other";
            let hint = "Leave out --api, --admin-api and --config.";
            return Err(Problem::new(ErrorCode::Usage, text).hint(hint));
        }
        let is_named = global.home.is_some() || std::env::var_os("PALISADE_HOME").is_some();
        ServiceManager::find(
            &self.home,
            if is_named { HomeChoice::Named } else { HomeChoice::Default },
        )
    }

    /// A client for the admin listener that `--admin-api` names; `None` without that option.
    fn remote_node(&self) -> Result<Option<NodeClient>> {
        let global = &self.global;
        global.check_help_lists(SharedOption::AdminApi);
        if global.admin_api.is_none() {
            return Ok(None);
        }
        if global.cert.is_none() {
            let problem = Problem::new(ErrorCode::Usage, "--admin-api needs --cert");
            let hint =
                "Create a certificate on the node's host: palisade node certs --client operator";
            return Err(problem.hint(hint).into());
        }
        let global = Global { api: global.admin_api.clone(), ..global.clone() };
        let timeouts = Timeouts { answer: CHANGE_RESPONSE_TIMEOUT, ..Timeouts::default() };
        NodeClient::with_timeouts(&global, &self.home, timeouts).map(Some)
    }
}

impl Frontend for Context {
    fn public_api(&self) -> Result<Transport> {
        Ok(self.node_client()?.transport)
    }

    fn admin_api(&self) -> Result<AdminApi> {
        Ok(match self.remote_node()? {
            Some(node) => AdminApi::Remote(Box::new(node.transport)),
            None => AdminApi::Socket(self.home.admin_socket()),
        })
    }

    fn signed_admin_api(&self, signer: Option<&Wallet>) -> Result<AdminApi> {
        let Some(node) = self.remote_node()? else { return self.admin_api() };
        let chain = node.chain()?;
        let signer = signer.cloned().map_or_else(|| node.wallet(&chain), Ok)?;
        Ok(AdminApi::Remote(Box::new(node.transport.signed_by(&signer, chain.id))))
    }

    fn paying_client(&self, chain: &ChainGenesis, wallet: &Wallet) -> Result<Client> {
        self.node_client()?.paying_client(chain, wallet)
    }

    fn decrypt(&self, key: &KeyFile) -> Result<SecretKey> {
        decrypt(key, &self.global, &self.home)
    }

    fn ask(&self, question: &str) -> Result<String> {
        let mut line = String::new();
        if std::io::stdin().is_terminal() {
            self.output.notice(question);
            std::io::stdin().read_line(&mut line)?;
        }
        Ok(line.trim().to_owned())
    }
}
