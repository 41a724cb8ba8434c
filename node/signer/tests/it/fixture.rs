//! A signer with one key, which accepts the nodes `first` and `second`.

use std::fs::{self, File};
use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Child, Command};
use std::time::Duration;

use palisade_api::Problem;
use palisade_keystore::file::write_private;
use palisade_protocol::digest::{BlockId, ChainId, Digest};
use palisade_protocol::keys::PublicKey;
use palisade_protocol::signing::Signable;
use palisade_protocol::units::{Height, Round};
use palisade_protocol::vote::{Vote, VoteKind};
use palisade_signer_link::tls::TlsKey;
use palisade_signer_link::{SignerClient, SignerEndpoint};
use tempfile::TempDir;

pub(crate) const CHAIN: ChainId = ChainId(Digest([1; 32]));
pub(crate) const OTHER_CHAIN: ChainId = ChainId(Digest([2; 32]));
pub(crate) const BLOCK: BlockId = BlockId(Digest([3; 32]));
pub(crate) const PIN: &str = "123456";
pub(crate) const MODULE: &str = "/usr/lib/softhsm/libsofthsm2.so";

fn program() -> String {
    std::env::var("PALISADE_SIGNER")
        .unwrap_or_else(|_| env!("CARGO_BIN_EXE_palisade-signer").to_owned())
}

fn has_token() -> bool {
    std::env::var_os("PALISADE_SIGNER").is_some()
}

pub(crate) struct SignerProcess {
    home: TempDir,
    pub(crate) address: SocketAddr,
    pub(crate) process: Option<Child>,
}

impl SignerProcess {
    pub(crate) fn started() -> (Self, PublicKey) {
        // With an address of its own, no other test takes the port during a restart.
        let [a, b] = palisade_keystore::format::random().unwrap();
        let address = ([127, 90, a, b], 0).into();
        let mut signer = Self { home: TempDir::new().unwrap(), address, process: None };
        write_private(&signer.path("secret"), PIN.as_bytes()).unwrap();
        if has_token() {
            fs::create_dir(signer.path("tokens")).unwrap();
            let config = format!("directories.tokendir = {}", signer.path("tokens").display());
            fs::write(signer.path("softhsm.conf"), config).unwrap();
            let init = format!("--init-token --free --label test --pin {PIN} --so-pin {PIN}");
            assert!(signer.command("softhsm2-util", &init).output().unwrap().status.success());
        }
        signer.configure(Some(CHAIN));
        signer.run("floor 0").unwrap();
        let key = signer.run("keys new").unwrap().parse().unwrap();
        signer.restart();
        signer.configure(Some(CHAIN));
        (signer, key)
    }

    pub(crate) fn with_token() -> (Self, PublicKey) {
        assert!(has_token(), "PALISADE_SIGNER must name a dynamic build; run `.ci/run signer`");
        Self::started()
    }

    pub(crate) fn path(&self, name: &str) -> PathBuf {
        self.home.path().join(name)
    }

    pub(crate) fn configure(&self, chain: Option<ChainId>) {
        let [first, second] = ["first", "second"].map(|node| self.tls_key(node).identity());
        let mut text = format!("listen = '{}'\nmetrics = '127.0.0.1:0'\n", self.address);
        text += &format!("nodes = ['{first}', '{second}']\nsecret_file = 'secret'\n");
        text.extend(chain.map(|chain| format!("chain = '{chain}'\n")));
        text.extend(has_token().then(|| format!("[pkcs11]\nmodule = '{MODULE}'\ntoken = 'test'")));
        fs::write(self.path("signer.toml"), text).unwrap();
    }

    pub(crate) fn command(&self, program: &str, arguments: &str) -> Command {
        let mut command = Command::new(program);
        command.args(arguments.split(' ')).env("PALISADE_SIGNER_HOME", self.home.path());
        command.env("SOFTHSM2_CONF", self.path("softhsm.conf"));
        command
    }

    /// The output of a command, or its exit code and error.
    pub(crate) fn run(&self, arguments: &str) -> Result<String, String> {
        let output = self.command(&program(), arguments).output().unwrap();
        let [stdout, stderr] =
            [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
        if output.status.success() {
            Ok(stdout.trim().to_owned())
        } else {
            Err(format!("{}: {stderr}", output.status))
        }
    }

    #[track_caller]
    pub(crate) fn assert_fails(&self, arguments: &str, text: &str) {
        let error = self.run(arguments).unwrap_err();
        assert!(error.contains(text), "{error}");
    }

    pub(crate) fn kill(&mut self) {
        if let Some(mut process) = self.process.take() {
            process.kill().unwrap();
            process.wait().unwrap();
        }
    }

    pub(crate) fn restart(&mut self) {
        self.kill();
        let mut command = self.command(&program(), "run");
        self.process =
            Some(command.stderr(File::create(self.path("log")).unwrap()).spawn().unwrap());
        let address = palisade_clock::poll(Duration::from_secs(120), || {
            let log = self.log();
            assert!(!log.contains("next:"), "{log}");
            log.split_once(" address=")?.1.split_once(' ')?.0.parse().ok()
        });
        self.address = address.unwrap();
    }

    pub(crate) fn log(&self) -> String {
        fs::read_to_string(self.path("log")).unwrap()
    }

    pub(crate) fn tls_key(&self, name: &str) -> TlsKey {
        TlsKey::open_or_create(&self.path(name)).unwrap()
    }

    pub(crate) fn client(&self, node: &str) -> SignerClient {
        let identity = self.run("identity").unwrap().parse().unwrap();
        SignerClient::new(SignerEndpoint { address: self.address, identity }, &self.tls_key(node))
            .unwrap()
    }
}

impl Drop for SignerProcess {
    fn drop(&mut self) {
        self.kill();
    }
}

pub(crate) fn vote(
    signer: PublicKey,
    kind: VoteKind,
    (height, round): (u64, u32),
    block: Option<BlockId>,
) -> Signable {
    Signable::Vote(Vote { kind, height: Height(height), round: Round(round), block, signer })
}

pub(crate) fn prevote(signer: PublicKey, height: u64, block: Option<BlockId>) -> Signable {
    vote(signer, VoteKind::Prevote, (height, 0), block)
}

#[track_caller]
pub(crate) fn assert_refused<T: std::fmt::Debug>(result: Result<T, Problem>, reason: &str) {
    let problem = result.unwrap_err();
    assert!(problem.detail.contains(reason), "{problem:?}");
}
