//! `palisade chain site DIR`: writes the static files with which recipients check proofs.
//!
//! ```text
//! index.html          the verifier page, which takes checkpoint and tiles from beside itself
//! checkpoint          a signed note, replaced only once its tiles are there
//! tile/               the hashes of the history
//! verifier-key.txt    the public key of the signature
//! ```
//! Two signed checkpoints that contradict each other prove that the site has lied. So the last one is also
//! recorded beside the key, where deleting or restoring the folder does not affect it, and the next one must
//! extend it.

mod key;

use std::fs::{self, File};
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_fs::Access;
use palisade_keystore::file::{read_user_file, write_private};
use palisade_protocol::history::Checkpoint;
use palisade_sdk::proof::note;
use palisade_sdk::{Client, Mirror};
use serde::Serialize;

use self::key::{SiteKey, parse_origin};
use crate::context::Context;

const PAGE: &str = include_str!("../../../../clients/web/verify.html");
const NO_SOURCE: &str = r#"<meta name="palisade-source" content="">"#;
const THIS_SITE: &str = r#"<meta name="palisade-source" content=".">"#;
const PAGE_FILE: &str = "index.html";
const VERIFIER_KEY_FILE: &str = "verifier-key.txt";
/// The most that is read of an earlier page or record.
const FILE_BYTES_MAX: u64 = 1 << 20;
const WATCH_INTERVAL: Duration = Duration::from_secs(5);

#[derive(clap::Args, Debug)]
pub(crate) struct SiteArgs {
    /// Folder for the site. Any web server can serve it, also while it is updated.
    dir: PathBuf,
    /// The site's address without https://, such as audit.example/proofs. It is the name of the signing key,
    /// and is needed only the first time, when that key is created.
    #[arg(long, value_name = "NAME", value_parser = parse_origin)]
    origin: Option<String>,
    /// The signing key, outside the folder; by default keys/site.key in the home.
    #[arg(long, value_name = "FILE")]
    key_file: Option<PathBuf>,
    /// Keep running, and add new blocks every five seconds.
    #[arg(long)]
    watch: bool,
}

/// The output of `chain site`.
#[derive(Serialize)]
struct SiteDocument {
    schema: &'static str,
    checkpoint: String,
    tiles_written: u64,
    verifier_key: String,
}

struct Site {
    dir: PathBuf,
    key: SiteKey,
    /// The file with the last checkpoint that the key has signed.
    record: PathBuf,
    mirror: Mirror,
    /// Keeps a second process from using the key.
    _lock: File,
}

pub(crate) fn run(context: &Context, args: &SiteArgs) -> Result<Exit> {
    let node = context.node_client()?;
    let client = node.client(&node.chain()?);
    let output = context.output;
    let default_key = || context.home.keys_dir().join("site.key");
    let mut site = Site::open(args, &args.key_file.clone().unwrap_or_else(default_key))?;
    if let Some(published) = site.other_published_key() {
        output.notice(&format!(
            "warning: the site was signed with another key, {}. Those who follow it will reject its \
             checkpoints until they have the new one",
            palisade_api::printable(&published)
        ));
    }
    if args.watch {
        return Err(site.watch(context, &client).into());
    }
    let document = site.update(&client)?;
    output.document(&document, || site.describe(&document));
    Ok(Exit::Ok)
}

impl Site {
    fn open(args: &SiteArgs, key_file: &Path) -> Result<Self, Problem> {
        let dir = &args.dir;
        fs::create_dir_all(dir).map_err(|error| storage_problem(dir, &error))?;
        check_outside(key_file, dir)?;
        check_page_is_ours(&dir.join(PAGE_FILE))?;
        let key = read_or_create_key(key_file, args.origin.as_deref())?;
        let lock = File::open(key_file).map_err(|error| storage_problem(key_file, &error))?;
        lock.try_lock().map_err(|_| {
            Problem::new(ErrorCode::LockHeld, format!("{} is in use", key_file.display()))
                .hint("Another palisade chain site is running with this key. Stop that one first.")
        })?;
        let record = key_file.with_added_extension("checkpoint");
        let mirror = Mirror::new(dir, read_record(&record)?);
        Ok(Self { dir: dir.clone(), key, record, mirror, _lock: lock })
    }

    /// The verifier key in the folder, if the next update is going to replace it.
    fn other_published_key(&self) -> Option<String> {
        let path = self.dir.join(VERIFIER_KEY_FILE);
        let file = read_user_file(&path, FILE_BYTES_MAX, ErrorCode::FileUnreadable).ok()?;
        let published = String::from_utf8_lossy(&file).trim_end().to_owned();
        (published != self.key.verifier_key()).then_some(published)
    }

    fn update(&mut self, client: &Client) -> Result<SiteDocument, Problem> {
        let verifier_key = self.key.verifier_key();
        let mirrored = self.mirror.update(client, |checkpoint| {
            let page = PAGE.replacen(NO_SOURCE, THIS_SITE, 1);
            publish(&self.dir.join(PAGE_FILE), &page)?;
            publish(&self.dir.join(VERIFIER_KEY_FILE), &format!("{verifier_key}\n"))?;
            // Recorded before anybody can see it, so that no crash lets the key contradict itself.
            let note = self.key.sign(checkpoint);
            write_private(&self.record, note.as_bytes())?;
            Ok(note)
        })?;
        Ok(SiteDocument {
            schema: "palisade.site/1",
            checkpoint: mirrored.checkpoint.to_string(),
            tiles_written: mirrored.tiles_written,
            verifier_key,
        })
    }

    /// Updates the site until a problem needs the operator. A node that is away or behind does not.
    fn watch(&mut self, context: &Context, client: &Client) -> Problem {
        // What went wrong in the last round, if anything. Only changes are reported.
        let mut previous = None;
        loop {
            let outcome = self.update(client);
            let state = Some(outcome.as_ref().err().map(|problem| problem.code));
            match outcome {
                Err(problem) if !is_temporary(&problem) => return problem,
                _ if state == previous => {}
                Ok(document) => context.output.event(&document, &self.describe(&document)),
                Err(problem) => {
                    let detail = palisade_api::printable(&problem.detail);
                    context.output.notice(&format!("warning: {detail}; trying again"));
                }
            }
            previous = state;
            std::thread::sleep(WATCH_INTERVAL);
        }
    }

    fn describe(
        &self,
        SiteDocument { checkpoint, tiles_written, verifier_key, .. }: &SiteDocument,
    ) -> String {
        format!(
            "checkpoint     {checkpoint}\ntiles written  {tiles_written}\nverifier key   {verifier_key}\n\
             next: serve {} as https://{}, and keep it up to date with --watch",
            self.dir.display(),
            self.key.origin
        )
    }
}

fn is_temporary(problem: &Problem) -> bool {
    problem.code == ErrorCode::HistoryUnknown || problem.code.info().exit == Exit::Unavailable
}

fn read_or_create_key(path: &Path, origin: Option<&str>) -> Result<SiteKey, Problem> {
    if !path.exists() {
        let origin = origin.ok_or_else(|| {
            Problem::new(ErrorCode::Usage, format!("there is no key {} yet", path.display())).hint(
                "Name the site to create one: palisade chain site DIR --origin audit.example/proofs",
            )
        })?;
        SiteKey::create(path, origin)?;
    }
    let key = SiteKey::read(path)?;
    if origin.is_some_and(|origin| origin != key.origin) {
        let detail = format!("{} is the key of {}", path.display(), key.origin);
        return Err(Problem::new(ErrorCode::Usage, detail).hint(
            "Give each site its own key: palisade chain site DIR --origin NAME --key-file FILE",
        ));
    }
    Ok(key)
}

fn read_record(path: &Path) -> Result<Option<Checkpoint>, Problem> {
    if !path.exists() {
        return Ok(None);
    }
    let file = read_user_file(path, FILE_BYTES_MAX, ErrorCode::FileUnreadable)?;
    note::parse(&String::from_utf8_lossy(&file)).map(Some).ok_or_else(|| {
        Problem::new(ErrorCode::FileUnreadable, format!("{} is damaged", path.display()))
            .hint("Replace it with the file `checkpoint` that the site has last published.")
    })
}

/// Refuses a key that the web server would publish. The key and its folder need not exist yet.
fn check_outside(key_file: &Path, dir: &Path) -> Result<(), Problem> {
    let site = dir.canonicalize().map_err(|error| storage_problem(dir, &error))?;
    let existing =
        key_file.ancestors().find_map(|path| Path::new(".").join(path).canonicalize().ok());
    if existing.is_some_and(|path| path.starts_with(site)) {
        let detail = format!("{} would be published with {}", key_file.display(), dir.display());
        return Err(Problem::new(ErrorCode::Usage, detail)
            .hint("Keep the key elsewhere: palisade chain site DIR --key-file FILE"));
    }
    Ok(())
}

/// Refuses to replace the front page of another site.
fn check_page_is_ours(path: &Path) -> Result<(), Problem> {
    let page = read_user_file(path, FILE_BYTES_MAX, ErrorCode::FileExists).unwrap_or_default();
    if path.exists() && !String::from_utf8_lossy(&page).contains(THIS_SITE) {
        return Err(Problem::new(ErrorCode::FileExists, path.display())
            .hint("Give the site a folder of its own: palisade chain site DIR/proofs"));
    }
    Ok(())
}

/// Leaves an equal file alone, so that tools which upload the folder skip it.
fn publish(path: &Path, text: &str) -> Result<(), Problem> {
    let old = read_user_file(path, FILE_BYTES_MAX, ErrorCode::FileUnreadable);
    if old.is_ok_and(|old| old == text.as_bytes()) {
        return Ok(());
    }
    palisade_fs::replace(path, text.as_bytes(), Access::Shared)
        .map_err(|error| storage_problem(path, &error))
}

fn storage_problem(path: &Path, error: &std::io::Error) -> Problem {
    Problem::new(ErrorCode::StorageFailed, format!("{}: {error}", path.display()))
}
