//! Where checkpoints and paths come from. A [`CheckpointSource`] is trusted, and a [`HistorySource`]
//! is not.

use std::collections::BTreeMap;
use std::fmt;
use std::net::IpAddr;
use std::path::{Path, PathBuf};
use std::str::FromStr;
use std::time::Duration;

use palisade_api::history::HistoryPathResponse;
use palisade_api::status::Status;
use palisade_api::{ErrorCode, Problem, printable, refuse};
use palisade_clock::Deadline;
use palisade_keystore::file::read_user_file;
use palisade_proof::note;
use palisade_protocol::digest::ChainId;
use palisade_protocol::history::{Checkpoint, HistoryPath};
use palisade_protocol::tiles::{CHECKPOINT_FILE, TILE_BYTES_MAX, Tile};
use ureq::http::Uri;

use crate::admin_socket;
use crate::error::Result;
use crate::http::Tls;
use crate::transport::{Transport, TransportOptions};

/// A full tile is the largest thing that a source sends.
const FILE_BYTES_MAX: u64 = TILE_BYTES_MAX as u64;
/// Time for all requests to one source that a checkpoint or a path takes.
const SOURCE_TIMEOUT: Duration = Duration::from_secs(20);
/// Where a node serves the verifier page. A site's folder can have this name too.
const NODE_PAGE: &str = "/verify";
/// The names of the verifier page among the files of a site.
const SITE_PAGES: [&str; 2] = ["/index.html", "/verify.html"];

/// A checkpoint that the user trusts (`SIZE:ROOT`), or the URL of a node or site that the user trusts
/// for the newest one. A false checkpoint proves anything, so the URL must use HTTPS or loopback. It
/// may be that of the verifier page, as a browser shows it.
#[derive(Clone, Debug)]
pub struct CheckpointSource(CheckpointProvider);

#[derive(Clone, Debug)]
enum CheckpointProvider {
    Literal(Checkpoint),
    /// The first that answers counts. Only a testnet has several.
    Servers(Vec<HistorySource>),
    AdminSocket(PathBuf),
}

impl From<Checkpoint> for CheckpointSource {
    fn from(checkpoint: Checkpoint) -> Self {
        Self(CheckpointProvider::Literal(checkpoint))
    }
}

impl FromStr for CheckpointSource {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self> {
        if text.contains("://") {
            return Self::of_urls(&[text.to_owned()]);
        }
        let checkpoint = text.trim().parse::<Checkpoint>();
        checkpoint
            .map(Self::from)
            .map_err(|error| Problem::new(ErrorCode::CheckpointInvalid, error))
    }
}

impl fmt::Display for CheckpointSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            CheckpointProvider::Literal(checkpoint) => checkpoint.fmt(f),
            CheckpointProvider::Servers(servers) => {
                f.write_str(&servers.iter().map(ToString::to_string).collect::<Vec<_>>().join(","))
            }
            CheckpointProvider::AdminSocket(_) => f.write_str("your own node"),
        }
    }
}

impl CheckpointSource {
    /// The nodes of the testnet in the folder `dir`.
    ///
    /// # Errors
    /// If the folder has no testnet, or none of its nodes uses HTTPS or loopback.
    pub fn testnet(dir: &Path) -> Result<Self> {
        Self::of_urls(&crate::testnet::node_urls(dir)?)
    }

    /// The user's own node on this host, by its admin socket. Unlike its port, no other user's process
    /// can take that.
    #[must_use]
    pub const fn own_node(socket: PathBuf) -> Self {
        Self(CheckpointProvider::AdminSocket(socket))
    }

    fn of_urls(urls: &[String]) -> Result<Self> {
        let servers = urls.iter().map(|url| without_page(url)).filter(|url| is_authentic(url));
        let servers = servers.map(str::parse).collect::<Result<Vec<_>>>()?;
        if servers.is_empty() {
            let urls = printable(&urls.join(","));
            refuse!(ErrorCode::CheckpointInvalid, "{urls} is neither HTTPS nor HTTP on loopback");
        }
        Ok(Self(CheckpointProvider::Servers(servers)))
    }

    /// Uses these certificates instead of only the system's.
    #[must_use]
    pub fn with_tls(mut self, tls: Tls) -> Self {
        if let CheckpointProvider::Servers(servers) = &mut self.0 {
            servers.iter_mut().zip(std::iter::repeat(tls)).for_each(|(it, tls)| it.tls = tls);
        }
        self
    }

    /// The checkpoint, if it was given as a line.
    #[must_use]
    pub const fn literal(&self) -> Option<Checkpoint> {
        if let CheckpointProvider::Literal(checkpoint) = self.0 { Some(checkpoint) } else { None }
    }

    /// Whom a verdict names as the source: the host of its URL. `None` for a checkpoint that was given as
    /// a line.
    pub(crate) fn host(&self) -> Option<String> {
        match &self.0 {
            CheckpointProvider::Literal(_) => None,
            CheckpointProvider::Servers(servers) => {
                Some(servers.first()?.location.parse::<Uri>().ok()?.host()?.to_ascii_lowercase())
            }
            CheckpointProvider::AdminSocket(_) => Some(self.to_string()),
        }
    }

    /// The servers of this source, which supply paths too.
    pub(crate) fn servers(&self) -> &[HistorySource] {
        if let CheckpointProvider::Servers(servers) = &self.0 { servers } else { &[] }
    }

    /// Whether this is a node that says it is of another chain. A site does not name its chain.
    pub(crate) fn denies_chain(&self, chain: ChainId) -> bool {
        self.servers().iter().find_map(HistorySource::chain).is_some_and(|own| own != chain)
    }

    /// The source's checkpoint. Redirects are not followed.
    ///
    /// # Errors
    /// If the source cannot be reached, or serves no checkpoint.
    pub fn fetch(&self) -> Result<Checkpoint> {
        match &self.0 {
            CheckpointProvider::Literal(checkpoint) => Ok(*checkpoint),
            CheckpointProvider::Servers(servers) => {
                let none = Err(Problem::new(ErrorCode::Internal, "no source"));
                servers.iter().fold(none, |found, server| found.or_else(|_| server.checkpoint()))
            }
            CheckpointProvider::AdminSocket(socket) => {
                Ok(admin_socket::get::<Status>(socket, "/v1/admin/status")?.checkpoint)
            }
        }
    }
}

/// Whether nobody on the network can answer in the place of this URL.
fn is_authentic(url: &str) -> bool {
    let Ok(uri) = url.parse::<Uri>() else {
        return false;
    };
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_loopback = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    // `https://trusted.example@forger.example` would mislead its reader.
    let has_user = uri.authority().is_some_and(|authority| authority.as_str().contains('@'));
    !has_user && (url.starts_with("https://") || (url.starts_with("http://") && is_loopback))
}

/// The URL without what a browser's address bar may add to that of a site: the page's file name, a query
/// and a fragment.
fn without_page(url: &str) -> &str {
    let url = url.split(['?', '#']).next().unwrap_or(url);
    SITE_PAGES.iter().find_map(|page| strip_path_suffix(url, page)).unwrap_or(url)
}

/// The URL without this end of its path. In `https://verify`, the end is the host, and stays.
fn strip_path_suffix<'a>(url: &'a str, suffix: &str) -> Option<&'a str> {
    url.trim_end_matches('/').strip_suffix(suffix).filter(|rest| rest.contains("://"))
}

/// A copy of the history: the URL of a node or site, or a folder of tiles. What it supplies is
/// verified, so it may belong to anybody.
#[derive(Clone, Debug)]
pub struct HistorySource {
    location: String,
    tls: Tls,
}

impl FromStr for HistorySource {
    type Err = Problem;

    fn from_str(text: &str) -> Result<Self> {
        let scheme = text.split_once("://").map(|(scheme, _)| scheme);
        if text.is_empty() || !matches!(scheme, None | Some("http" | "https")) {
            refuse!(ErrorCode::Usage, "expected an http:// or https:// URL, or a folder of tiles");
        }
        let location = if scheme.is_some() { without_page(text) } else { text };
        Ok(Self { location: location.to_owned(), tls: Tls::default() })
    }
}

impl fmt::Display for HistorySource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&printable(&self.location))
    }
}

impl HistorySource {
    /// Uses these certificates instead of only the system's.
    #[must_use]
    pub fn with_tls(self, tls: Tls) -> Self {
        Self { tls, ..self }
    }

    /// The places where its files may be, in the order in which to try them. Only the server knows
    /// whether [`NODE_PAGE`] is a site's folder or a node's page.
    fn open(&self) -> Result<Vec<HistoryFiles>> {
        if !self.location.contains("://") {
            return Ok(vec![HistoryFiles::Folder(PathBuf::from(&self.location))]);
        }
        let deadline = Deadline::after(SOURCE_TIMEOUT);
        let open_server = |url: &str| {
            let options = TransportOptions { tls: self.tls.clone(), ..TransportOptions::default() };
            Ok(HistoryFiles::Server(Box::new(Transport::new(&[url], options)?), deadline))
        };
        let node = strip_path_suffix(&self.location, NODE_PAGE);
        std::iter::once(self.location.as_str()).chain(node).map(open_server).collect()
    }

    fn chain(&self) -> Option<ChainId> {
        self.open().ok()?.iter().find_map(|files| {
            let status = files.read("v1/status").ok()??;
            Some(serde_json::from_slice::<Status>(&status).ok()?.chain_id)
        })
    }

    fn checkpoint(&self) -> Result<Checkpoint> {
        for files in self.open()? {
            for name in ["v1/history/checkpoint", CHECKPOINT_FILE] {
                if let Some(checkpoint) = files.checkpoint(name)? {
                    return Ok(checkpoint);
                }
            }
        }
        refuse!(
            ErrorCode::ApiUnreachable,
            "{self} serves no checkpoint; give the address of a node, of a site, or of the page \
             on which they verify proofs"
        )
    }

    /// The verified path of the leaf `index` to a checkpoint.
    ///
    /// # Errors
    /// If the source cannot be reached, or `history.missing` if it has no true path. The error never
    /// quotes the source, which may be a forger's.
    pub fn path(&self, index: u64, checkpoint: &Checkpoint) -> Result<HistoryPath> {
        let size = checkpoint.size;
        // The index is compared too, because the true path of another leaf leads to the same checkpoint.
        let is_true =
            |path: &HistoryPath| path.index == index && path.checkpoint() == Some(*checkpoint);
        for files in self.open()? {
            let answer = files.read(&format!("v1/history/path?index={index}&size={size}"))?;
            let answer = serde_json::from_slice::<HistoryPathResponse>(&answer.unwrap_or_default());
            let path = answer.ok().map(HistoryPath::from).filter(is_true);
            let path = path.or_else(|| files.path_from_tiles(index, size).filter(is_true));
            if let Some(path) = path {
                return Ok(path);
            }
        }
        let detail = format!("{self} has no path to your checkpoint of size {size}");
        Err(Problem::new(ErrorCode::HistoryMissing, detail)
            .hint("Use another node, site or folder of tiles: --history URL|DIR."))
    }
}

/// The files under a URL or in a folder.
pub(crate) enum HistoryFiles {
    Server(Box<Transport>, Deadline),
    Folder(PathBuf),
}

impl HistoryFiles {
    /// `None` if the file is missing or too large.
    pub(crate) fn read(&self, name: &str) -> Result<Option<Vec<u8>>> {
        match self {
            Self::Server(server, deadline) => server.get_small(name, FILE_BYTES_MAX, *deadline),
            Self::Folder(dir) => {
                // Reading a pipe or device might never end.
                let path = Some(dir.join(name)).filter(|path| path.is_file());
                let code = ErrorCode::FileUnreadable;
                Ok(path.and_then(|path| read_user_file(&path, FILE_BYTES_MAX, code).ok()))
            }
        }
    }

    pub(crate) fn checkpoint(&self, name: &str) -> Result<Option<Checkpoint>> {
        Ok(self.read(name)?.and_then(|file| note::parse(str::from_utf8(&file).ok()?)))
    }

    fn path_from_tiles(&self, index: u64, size: u64) -> Option<HistoryPath> {
        let own_size = self.checkpoint(CHECKPOINT_FILE).ok()?.map_or(size, |own| own.size);
        let mut tiles = BTreeMap::new();
        let path = HistoryPath::read(index, size, |subtree| {
            let needed = Tile::containing(subtree, size).ok_or(())?;
            // A partial tile is deleted when a wider one replaces it.
            let names = Tile::containing(subtree, own_size).into_iter();
            let root = names.chain([needed.full(), needed]).find_map(|tile| {
                let read = || self.read(&tile.to_string()).ok().flatten();
                tile.root_of(subtree, tiles.entry(tile).or_insert_with(read).as_ref()?)
            });
            root.ok_or(())
        });
        path.ok()
    }
}
