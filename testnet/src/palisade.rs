//! Runs commands of the `palisade` binary in child processes, as a user would. The example model is
//! published this way, and the demo submits its jobs.

use std::path::PathBuf;
use std::process::{Command, Output, Stdio};

use anyhow::{Context, Result, anyhow};
use palisade_api::Problem;
use palisade_protocol::digest::JobId;
use palisade_sdk::testnet::DATABASE_FILE;
use serde::Deserialize;
use serde::de::DeserializeOwned;

use crate::files::NetDir;

/// Path of the running executable. It stays valid if a rebuild replaces the file.
pub(crate) const OWN_BINARY: &str = "/proc/self/exe";

/// Converts the stderr of a failed command into an error with the same code, exit code and hint.
fn command_error(arguments: &[&str], stderr: &[u8]) -> anyhow::Error {
    let stderr = String::from_utf8_lossy(stderr);
    let last = stderr.lines().last().unwrap_or("no message");
    match serde_json::from_str::<Problem>(last) {
        Ok(problem) => problem.into(),
        Err(_) => anyhow!("`palisade {}`: {last}", arguments.join(" ")),
    }
}

/// The part of the output of `palisade run --no-wait` that the demo reads.
#[derive(Debug, Deserialize)]
struct SubmitOutput {
    /// Id of the job.
    job: String,
}

/// Command line client that is connected to one node's API.
#[derive(Debug, Clone)]
pub struct PalisadeCli {
    api: String,
    genesis: PathBuf,
    database: PathBuf,
    /// Home directory of the client.
    home: PathBuf,
}

impl PalisadeCli {
    /// Creates a client for the API at this URL. It signs with the development account `client-0`.
    #[must_use]
    pub fn new(api: &str, dir: &NetDir) -> Self {
        Self {
            api: api.to_owned(),
            genesis: dir.file("genesis.toml"),
            database: dir.file(DATABASE_FILE),
            home: dir.file("client"),
        }
    }

    fn command(&self, arguments: &[&str]) -> Result<Command> {
        // The client needs the genesis in its home, because it never trusts a server for the chain id.
        std::fs::create_dir_all(&self.home)?;
        let genesis = self.home.join("genesis.toml");
        if !genesis.exists() {
            std::fs::copy(&self.genesis, genesis)
                .with_context(|| self.genesis.display().to_string())?;
        }
        let mut command = Command::new(OWN_BINARY);
        std::os::unix::process::CommandExt::arg0(&mut command, "palisade")
            .arg("--home")
            .arg(&self.home)
            .arg("--database")
            .arg(&self.database)
            // These are meant for the user's own database.
            .env_remove("PALISADE_DATABASE_PASSWORD_FILE")
            .env_remove("PALISADE_KEEP")
            .args(["--api", &self.api, "--output", "json"])
            .args(arguments)
            .stdin(Stdio::null());
        Ok(command)
    }

    /// Runs a command to its end and returns its output.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn run(&self, arguments: &[&str]) -> Result<Output> {
        self.command(arguments)?.output().context("cannot run the client")
    }

    /// Returns the same client with another home directory, such as that of a node.
    #[must_use]
    pub fn with_home(&self, home: PathBuf) -> Self {
        Self { home, ..self.clone() }
    }

    /// Runs a command and returns the JSON document that it prints, whatever its exit code.
    ///
    /// # Errors
    /// The error of the command, if it printed no document, or that the document is not a `T`.
    pub fn json<T: DeserializeOwned>(&self, arguments: &[&str]) -> Result<T> {
        let output = self.run(arguments)?;
        match serde_json::from_slice(&output.stdout) {
            Ok(document) => Ok(document),
            Err(error) if error.is_data() => {
                Err(anyhow!("the output of `palisade {}`: {error}", arguments.join(" ")))
            }
            Err(_) => Err(command_error(arguments, &output.stderr)),
        }
    }

    /// Pays for a job with these arguments of `palisade run`, and does not wait for it.
    ///
    /// # Errors
    /// If the job is not accepted.
    pub fn submit(&self, arguments: &[&str]) -> Result<JobId> {
        let output: SubmitOutput = self.json(&[&["run", "--no-wait"], arguments].concat())?;
        Ok(output.job.parse()?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_problem_keeps_its_code_exit_and_hint() {
        let line = "noise\n{\"type\":\"/v1/problems/api.unreachable\",\"title\":\"t\",\
                    \"status\":503,\"code\":\"api.unreachable\",\"detail\":\"d\",\
                    \"hint\":\"h\",\"exit_code\":4}\n";
        let error = command_error(&["job", "show"], line.as_bytes());
        let error = error.downcast_ref::<Problem>().unwrap();
        assert_eq!((error.exit_code, error.code.as_str()), (4, "api.unreachable"));
        assert_eq!((&*error.detail, &*error.hint), ("d", "h"));
        for noise in ["", "thread panicked\n"] {
            let error = command_error(&["job", "show"], noise.as_bytes());
            assert!(!error.is::<Problem>());
            assert!(error.to_string().contains("palisade job show"), "{error}");
        }
    }
}
