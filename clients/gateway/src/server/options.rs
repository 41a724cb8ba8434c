//! The options of `palisade gateway`, except those that choose the nodes and the wallet.

use std::net::{Ipv4Addr, SocketAddr, TcpListener};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use palisade_api::amount::parse_amount;
use palisade_api::{ErrorCode, Problem};
use palisade_keystore::file::{self, as_file_problem, read_user_file};
use palisade_keystore::format::random;
use palisade_protocol::genesis::Genesis;
use palisade_protocol::units::Amount;
use palisade_sdk::{PriorityFee, Result, user_state_dir};

use super::certificate::{Certificate, HELP, invalid_file};
use crate::calls::{DAY_SECONDS, PayerLimits, StoreFalse, StorePolicy};
use crate::shared::mode::Mode;

/// The daily limit on a local chain, in upal: the 100 PAL that the help of `--daily-limit` names.
const LOCAL_DAILY_LIMIT: u64 = 100_000_000;
const TOKEN_BYTES_MIN: usize = 16;
const TOKEN_BYTES_MAX: u64 = 1024;
/// The random bytes of a token that the gateway creates.
const TOKEN_RANDOM_BYTES: usize = 24;

/// How the log on stderr is written.
#[derive(Clone, Copy, Debug, Default)]
pub enum LogFormat {
    #[default]
    Text,
    /// One object a line.
    Json,
}

/// What a gateway serves, and how much it may spend.
#[derive(clap::Args, Clone, Debug)]
pub struct GatewayOptions {
    /// Address to listen on. Any address other than loopback needs --tls-cert or --allow-plain.
    #[arg(long, default_value = "127.0.0.1:8650", value_name = "ADDRESS", value_parser = parse_address)]
    pub(crate) listen: SocketAddr,
    /// Also serve /metrics here, in plain HTTP and without a token, such as 127.0.0.1:9615.
    #[arg(long, value_name = "ADDRESS", value_parser = parse_address)]
    pub(crate) metrics: Option<SocketAddr>,
    /// PEM file with the certificate to serve HTTPS with. SIGHUP reads it and its key again.
    #[arg(long, requires = "tls_key", value_name = "FILE")]
    tls_cert: Option<PathBuf>,
    /// PEM file with the private key of --tls-cert, mode 0600.
    #[arg(long, requires = "tls_cert", value_name = "FILE")]
    tls_key: Option<PathBuf>,
    /// Allow plain HTTP on any address, for use behind a TLS proxy or in a container's private
    /// network.
    #[arg(long, conflicts_with = "tls_cert")]
    allow_plain: bool,
    /// File with the owner's bearer token, mode 0600. By default the testnet's, or else one that is
    /// created in $XDG_STATE_HOME/palisade/gateway.
    #[arg(long, global = true, value_name = "FILE")]
    token_file: Option<PathBuf>,
    /// A model to serve; repeat for each. NAME is an imported model, MEMBER/MODEL a listed one, and ROOT a
    /// registered one. Neither of the last two is downloaded, and NAME=… renames them. On a local chain,
    /// all imported and listed models by default.
    #[arg(long, value_name = "MODEL")]
    model: Vec<String>,
    /// Serve every model that is imported or listed, now or later.
    #[arg(long, conflicts_with = "model")]
    all_models: bool,
    /// The most that one request may cost, such as 0.5PAL. The fee for pushing its model counts. The
    /// model's deposit does not, because it is returned.
    #[arg(long, default_value = "25PAL", value_name = "AMOUNT", value_parser = parse_amount)]
    request_limit: u64,
    /// The most to spend from midnight to midnight, UTC, by all who share the wallet and the database.
    /// On a local chain, 100PAL by default.
    #[arg(long, value_name = "AMOUNT", value_parser = parse_amount)]
    daily_limit: Option<u64>,
    /// An extra fee that each job pays to move up the queue. `auto` pays what a node suggests, up
    /// to the job's price.
    #[arg(long, default_value = "0PAL", value_name = "AMOUNT|auto")]
    priority_fee: PriorityFee,
    /// For how long a retry gets the earlier result for free. This applies to the error of a failed
    /// job, and to a delivered answer if the client marks its request as a retry.
    #[arg(long, alias = "repeat-seconds", default_value_t = 120, value_name = "SECONDS", value_parser = clap::value_parser!(u64).range(..=DAY_SECONDS))]
    retry_seconds: u64,
    /// Write no inputs or answers to the database, unless a request has "store": true. Whole proofs then
    /// stay in memory for ten minutes.
    #[arg(long)]
    no_store: bool,
    /// What to do about "store": false in a request. To honour it loses the proof, and leaves audits
    /// incomplete. To overrule it records the request, and tells the caller. Without this option or
    /// --no-store, such a request is refused before it is paid. The default is $PALISADE_STORE_FALSE.
    #[arg(long, value_name = "CHOICE")]
    store_false: Option<StoreFalse>,
    /// Where a token is created if there is no `token_file`.
    #[arg(skip = user_state_dir().join("gateway"))]
    token_dir: PathBuf,
    #[arg(skip)]
    pub log_format: LogFormat,
    #[arg(skip)]
    pub(crate) mode: Mode,
    #[arg(skip)]
    pub(crate) socket: Option<Arc<TcpListener>>,
}

impl GatewayOptions {
    /// The options of a gateway that serves only the program which has started it. Its caller may name
    /// any file as a model, and has no spending limit. `token_dir` must be new, so that the token is.
    #[must_use]
    pub fn private(&self, token_dir: &Path) -> Self {
        Self {
            listen: (Ipv4Addr::LOCALHOST, 0).into(),
            token_file: None,
            token_dir: token_dir.to_owned(),
            all_models: true,
            request_limit: u64::MAX,
            daily_limit: Some(u64::MAX),
            mode: Mode::Private,
            ..self.clone()
        }
    }

    /// Uses a socket that the parent process has bound, instead of `--listen`.
    ///
    /// # Errors
    /// If the socket has no address.
    pub fn listen_on(&mut self, socket: TcpListener) -> std::io::Result<()> {
        self.listen = socket.local_addr()?;
        self.socket = Some(Arc::new(socket));
        Ok(())
    }

    /// Uses the token in this file, unless the options say where the token is.
    pub fn default_to_token(&mut self, file: PathBuf) {
        self.token_file.get_or_insert(file);
    }

    pub(crate) fn token_path(&self) -> PathBuf {
        self.token_file.clone().unwrap_or_else(|| self.token_dir.join("token"))
    }

    /// Reads the owner's bearer token. Without `--token-file`, creates one if there is none.
    ///
    /// # Errors
    /// If others may read the file, or if it holds no valid token.
    pub fn token(&self) -> Result<String> {
        let path = self.token_path();
        // A file that the user has named is never created, so a mistyped path is an error and not a new
        // token.
        if self.token_file.is_none() && !path.exists() {
            file::private_dir(&self.token_dir)?;
            file::write_private(
                &path,
                format!("{}\n", hex::encode(random::<TOKEN_RANDOM_BYTES>()?)).as_bytes(),
            )?;
        }
        file::check_mode(&path).map_err(as_file_problem)?;
        let token = read_user_file(&path, TOKEN_BYTES_MAX, ErrorCode::ConfigInvalid)?;
        let token = token.trim_ascii();
        if token.len() < TOKEN_BYTES_MIN || !token.iter().all(u8::is_ascii_graphic) {
            let why = format!("a token has at least {TOKEN_BYTES_MIN} visible ASCII characters");
            return Err(invalid_file(&path, &why));
        }
        Ok(String::from_utf8_lossy(token).into_owned())
    }

    /// The names of the allowed models; none stands for all.
    pub(crate) fn models(&self, genesis: &Genesis) -> Result<&[String]> {
        if self.model.is_empty() && !self.all_models && !genesis.is_local() {
            return Err(needed("--model or --all-models"));
        }
        Ok(&self.model)
    }

    pub(crate) fn limits(&self, genesis: &Genesis) -> Result<PayerLimits> {
        let daily = self.daily_limit.or(genesis.is_local().then_some(LOCAL_DAILY_LIMIT));
        let store_false =
            self.store_false.map_or_else(StoreFalse::from_variable, |it| Ok(Some(it)))?;
        let store = if self.no_store {
            StorePolicy::not_storing(store_false)?
        } else {
            StorePolicy::storing(store_false)
        };
        Ok(PayerLimits {
            request: Amount(self.request_limit),
            daily: Amount(daily.ok_or_else(|| needed("--daily-limit"))?),
            priority_fee: self.priority_fee,
            retry_window: Duration::from_secs(self.retry_seconds),
            store,
        })
    }

    /// `None` where plain HTTP is allowed.
    pub(crate) fn certificate(&self) -> Result<Option<Arc<Certificate>>> {
        let (Some(cert), Some(key)) = (&self.tls_cert, &self.tls_key) else {
            if self.listen.ip().is_loopback() || self.allow_plain {
                return Ok(None);
            }
            return Err(Problem::new(ErrorCode::ConfigPlain, format!("--listen {}", self.listen))
                .hint("Add --tls-cert and --tls-key, or --allow-plain behind a TLS proxy."));
        };
        Ok(Some(Arc::new(Certificate::read(cert, key)?)))
    }
}

fn parse_address(text: &str) -> Result<SocketAddr, &'static str> {
    text.parse().map_err(|_| "write an IP address and a port, such as 127.0.0.1:8650")
}

/// The error for an option that has a default only on local chains.
fn needed(option: &str) -> Problem {
    Problem::new(ErrorCode::Usage, format!("a chain that is not local needs {option}")).hint(HELP)
}
