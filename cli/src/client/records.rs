//! Selects the database in which a command records its payments and decisions, and sets its retention.

use std::io::IsTerminal as _;
use std::os::unix::fs::MetadataExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use palisade_api::{ErrorCode, Problem, printable, refuse};
use palisade_home::ChainGenesis;
use palisade_keystore::file::check_mode;
use palisade_records::{Database, Location, Retention};
use palisade_sdk::testnet::DATABASE_FILE;
use palisade_sdk::{Client, Wallet, user_state_dir};
use palisade_terminal::notice;

use super::user::actor;
use crate::global_options::Global;
use crate::shared_options::SharedOption;

/// A testnet has copies of its genesis file in its folder, in `client`, and in homes such as `nodes/alice`.
const TESTNET_LEVELS_MAX: usize = 3;
/// The sender of a younger job is probably still waiting for it, so its output would be downloaded twice.
const ABANDONED_AGE_MIN: Duration = Duration::from_secs(10);

/// The option `--keep` of commands that pay for jobs. It is not global, because `demo` and `node print firewall`
/// have options of that name.
#[derive(clap::Args, Clone, Debug)]
pub(crate) struct KeepArg {
    /// How long a database that has no retention period yet keeps its records, such as 30d, 18m, 10y or
    /// forever. This never changes a period. The default is $PALISADE_KEEP.
    #[arg(long, value_name = "PERIOD", value_parser = parse_retention)]
    keep: Option<Retention>,
}

fn parse_retention(text: &str) -> Result<Retention, String> {
    text.parse().map_err(|problem: Problem| problem.detail)
}

impl KeepArg {
    /// Sets the period of a database that has none, if the user has given one.
    pub(crate) fn apply(&self, database: &Database) -> Result<()> {
        let wanted = match (self.keep, variable("PALISADE_KEEP")) {
            (Some(period), _) => period,
            (None, Some(text)) => text.parse().map_err(|problem: Problem| {
                Problem::new(ErrorCode::Usage, format!("PALISADE_KEEP: {}", problem.detail))
                    .hint("Correct the variable, or unset it.")
            })?,
            (None, None) => return Ok(()),
        };
        let period = database.set_retention_if_unset(wanted, &actor())?;
        if period != wanted {
            notice(&format!(
                "warning: the database's retention period stays {period}. To change it: \
                 palisade database retention {wanted}"
            ));
        }
        Ok(())
    }

    /// As [`Self::apply`]. If a chain that is not local then still has no period, asks for one on the
    /// terminal. Without an answer, fails with `records.retention`.
    pub(crate) fn apply_or_ask(&self, database: &Database, chain: &ChainGenesis) -> Result<()> {
        self.apply(database)?;
        if chain.genesis.is_local() || database.retention()?.is_some() {
            return Ok(());
        }
        let location = printable(&database.location().to_string());
        let answer =
            if std::io::stdin().is_terminal() { ask_for_retention(&location)? } else { None };
        let Some(period) = answer else {
            refuse!(
                ErrorCode::RecordsRetention,
                "jobs are recorded in {location}; nothing was paid"
            );
        };
        database.set_retention_if_unset(period, &actor())?;
        Ok(())
    }
}

/// `None` if the input ends before a valid answer.
fn ask_for_retention(location: &str) -> Result<Option<Retention>> {
    notice(&format!(
        "Validators delete your requests, so they are recorded with their answers in {location}."
    ));
    loop {
        notice(
            "For how long should they be kept? Type a period such as 30d, 18m or 10y, or forever:",
        );
        let mut line = String::new();
        if std::io::stdin().read_line(&mut line)? == 0 {
            return Ok(None);
        }
        if let Ok(period) = line.trim().parse() {
            return Ok(Some(period));
        }
    }
}

/// As [`select`]. It migrates the user's own database and that of a testnet, which have no operator.
pub(crate) fn open(global: &Global, genesis_file: Option<&Path>) -> Result<Database> {
    let database = select(global, genesis_file)?;
    // A testnet names its database to the commands that it starts.
    let is_own = |dir: &Path| dir == user_state_dir() || has_own_plan(dir);
    let file = database.location().path().filter(|file| file.ends_with(DATABASE_FILE));
    if file.and_then(Path::parent).is_some_and(is_own) {
        super::migration::migrate_if_needed(&database)?;
    }
    Ok(database)
}

/// The database that `--database` or its variable names, else that of the testnet which has this genesis
/// file, else the user's own. It is not connected yet.
pub(crate) fn select(global: &Global, genesis_file: Option<&Path>) -> Result<Database> {
    global.check_help_lists(SharedOption::Database);
    if let Some(text) = global.database.clone().or_else(|| variable("PALISADE_DATABASE")) {
        return Ok(Database::open(locate(global, &text, None)?));
    }
    let dir = genesis_file.and_then(testnet_of).map_or_else(user_dir, Ok)?;
    Ok(Database::open(Location::sqlite(dir.join(DATABASE_FILE))))
}

/// Reads a path or a URL. The password is in `own_password_file`, or else where the options say.
pub(crate) fn locate(
    global: &Global,
    text: &str,
    own_password_file: Option<PathBuf>,
) -> Result<Location> {
    let password_file = own_password_file
        .or_else(|| global.database_password_file.clone())
        .or_else(|| variable("PALISADE_DATABASE_PASSWORD_FILE").map(PathBuf::from));
    // A file that is missing is reported by the connection that needs it.
    if let Some(file) = password_file.as_deref().filter(|file| file.exists()) {
        check_mode(file)?;
    }
    Ok(Location::parse(text, password_file.as_deref())?)
}

/// Whether the folder is that of one of this user's testnets.
fn has_own_plan(dir: &Path) -> bool {
    let user = nix::unistd::geteuid().as_raw();
    dir.join("plan.json").symlink_metadata().is_ok_and(|plan| plan.uid() == user)
}

/// An empty variable counts as unset.
fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok().filter(|text| !text.is_empty())
}

fn user_dir() -> Result<PathBuf, Problem> {
    let dir = user_state_dir();
    // Otherwise each working directory would get a database that no later search looks at.
    if dir.is_relative() {
        return Err(Problem::new(
            ErrorCode::Usage,
            "there is no folder for the database of records",
        )
        .hint("Set HOME or XDG_STATE_HOME to an absolute path, or use --database FILE."));
    }
    Ok(dir)
}

/// The folder of the testnet that has written this genesis file. Another user's never counts, because its
/// owner could read what is recorded there.
fn testnet_of(genesis_file: &Path) -> Option<PathBuf> {
    let genesis = std::fs::read(genesis_file).ok()?;
    let is_testnet = |dir: &&Path| {
        has_own_plan(dir) && std::fs::read(dir.join("genesis.toml")).is_ok_and(|own| own == genesis)
    };
    let genesis_file = genesis_file.canonicalize().ok()?;
    genesis_file.ancestors().skip(1).take(TESTNET_LEVELS_MAX).find(is_testnet).map(Path::to_owned)
}

/// Removes expired records, and finishes the jobs that earlier commands with this wallet have left open.
///
/// No command waits for this thread. Each of its steps is a transaction, so the process may end at any time,
/// and a later command does what is left or has failed.
pub(super) fn start_upkeep(database: Database, client: Client, wallet: Wallet) {
    let upkeep = move || {
        drop(database.catch_up_if_due(&client));
        drop(database.expire(palisade_clock::wall()));
        drop(database.recover_jobs(&client, &wallet, ABANDONED_AGE_MIN));
    };
    drop(std::thread::Builder::new().name("upkeep".to_owned()).spawn(upkeep));
}
