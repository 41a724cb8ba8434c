//! Entry points of the fuzz targets in `testnet/fuzz/`. Each accepts any bytes and panics only if there is a bug.

use std::fs::{self, File};
use std::io::Write;
use std::os::fd::OwnedFd;
use std::os::unix::fs::{OpenOptionsExt, symlink};
use std::path::{Path, PathBuf};
use std::sync::OnceLock;

use crate::jail::plan::{self, CStringArray};
use crate::job::spec::Scratch;
use crate::seccomp;
use crate::supervisor::collect::collect;
use crate::wire::{self, LauncherReply, LauncherRequest};

/// Decodes the bytes as messages between the node and its launcher process (`wire.rs`). A message
/// may be shorter when encoded again, because bincode also accepts overlong integers.
pub fn launcher_wire(bytes: &[u8]) {
    if let Ok(request) = wire::decode::<LauncherRequest>(bytes) {
        assert!(wire::encode(&request).is_ok_and(|encoded| encoded.len() <= bytes.len()));
        if let LauncherRequest::Start(start) = &request {
            // A job's process derives these values from the request, which must not panic. Eleven
            // resource limits apply to every job.
            drop(CStringArray::new(&start.args));
            drop(CStringArray::new(&start.env));
            drop(start.scratch.map(plan::scratch_options));
            drop(plan::program_path(&start.program_path));
            assert!(plan::rlimits(start).len() >= 11);
        }
    }
    if let Ok(reply) = wire::decode::<LauncherReply>(bytes) {
        assert!(wire::encode(&reply).is_ok_and(|encoded| encoded.len() <= bytes.len()));
    }
}

/// Reads the bytes as a seccomp profile in JSON, and also as changes to an existing profile. Panics
/// if a profile compiles to a merged filter that decides differently from its separate filters.
pub fn profile_loader(bytes: &[u8]) {
    if let Ok(text) = std::str::from_utf8(bytes) {
        seccomp::check_profile(text);
    }
    if let Some(text) = mutate_profile(bytes) {
        seccomp::check_profile(&text);
    }
}

/// Returns a mutated seccomp profile as JSON. The first byte selects the profile. Each following
/// group of four bytes removes, repeats or alters one rule, or changes the action of one filter.
fn mutate_profile(bytes: &[u8]) -> Option<String> {
    let (profile_index, changes) = bytes.split_first()?;
    let source = [seccomp::RUNNER_JSON, seccomp::NATIVE_JSON][usize::from(profile_index % 2)];
    let mut profile: serde_json::Value = serde_json::from_str(source).ok()?;
    for change in changes.chunks_exact(4).take(8) {
        let &[filter_index, position, operation, value] = change else {
            continue;
        };
        let filter = ["kill", "absent", "noop", "allow"][usize::from(filter_index % 4)];
        let rules = profile[filter]["filter"].as_array_mut()?;
        let position = usize::from(position) % rules.len().max(1);
        match operation % 5 {
            0 if rules.len() > 1 => drop(rules.remove(position)),
            1 => rules.push(rules.get(position)?.clone()),
            2 => {
                rules.get_mut(position)?["args"] = serde_json::json!([{
                    "index": value % 8, "type": "dword", "op": "eq", "val": value,
                }])
            }
            3 => drop(rules.get_mut(position)?.as_object_mut()?.remove("args")),
            4 => profile[filter]["match_action"] = serde_json::json!({"errno": value}),
            _ => {}
        }
    }
    Some(profile.to_string())
}

/// Collects files from a scratch directory. The bytes determine its content and the requested
/// names. Panics if the collector returns a file from outside or exceeds its byte limit.
pub fn output_collector(bytes: &[u8]) {
    static PARENT_DIR: OnceLock<PathBuf> = OnceLock::new();
    let parent_dir = PARENT_DIR.get_or_init(|| {
        let path = std::env::temp_dir().join(format!("collector-{}", std::process::id()));
        fs::create_dir_all(&path).ok();
        fs::write(path.join("secret"), SECRET).ok();
        path
    });
    let scratch_dir = parent_dir.join("scratch");
    fs::remove_dir_all(&scratch_dir).ok();
    fs::create_dir_all(scratch_dir.join("d")).ok();
    let mut names = Vec::new();
    for operation in bytes.chunks(4).take(16) {
        let &[kind, a, b, c] = operation else {
            continue;
        };
        // `kind` selects the type of entry. The other bytes select its name, link target and size.
        // The link target also serves as a requested name, whether or not such an entry exists.
        names.push(path_from(b, c));
        create_entry(&scratch_dir, kind, &path_from(a, b), &path_from(b, c), usize::from(c));
    }
    let scratch = Scratch { bytes: 1 << 20, inodes: 64, collect: names, collect_bytes: 64 };
    let Ok(directory) = File::open(&scratch_dir) else {
        return;
    };
    let mut total = 0;
    for file in collect(Some(&OwnedFd::from(directory)), &scratch) {
        let Ok(content) = file.content else { continue };
        total += content.len();
        let leaked = content.windows(SECRET.len()).any(|part| part == SECRET);
        assert!(!leaked, "{} led outside", file.name);
    }
    assert!(total <= 64, "{total} bytes came out");
}

/// Content of a file next to the scratch directory, which the collector must never return.
const SECRET: &[u8] = b"a secret of the host";

/// Maps two fuzzer bytes to a path of one to three parts, which may lead out of the directory.
fn path_from(a: u8, b: u8) -> String {
    let parts = ["a", "b", "d", "..", ".", "secret", "d/a", "../secret", "/", ""];
    let part = |n: u8| parts[usize::from(n) % parts.len()];
    match a % 3 {
        0 => part(b).to_owned(),
        1 => format!("{}/{}", part(a / 3), part(b)),
        _ => format!("{}/{}/{}", part(a / 3), part(b), part(b / 10)),
    }
}

/// Creates or changes an entry. Paths outside the directory are skipped, because a job cannot reach them.
fn create_entry(scratch_dir: &Path, kind: u8, name: &str, link_target: &str, size: usize) {
    let path = scratch_dir.join(name);
    // The parent is resolved, because an earlier operation may have made it a link to the outside.
    let parent = path.parent().and_then(|parent| parent.canonicalize().ok());
    let is_inside = parent
        .zip(scratch_dir.canonicalize().ok())
        .is_some_and(|(parent, root)| parent.starts_with(root));
    // With a slash or a dot at the end of the name, the kernel would follow the last link, too.
    if !is_inside || name.ends_with(['/', '.']) {
        return;
    }
    // Do not block on a FIFO without a reader, and do not write through a link.
    let open = |create: bool| {
        fs::OpenOptions::new()
            .append(true)
            .create(create)
            .custom_flags(libc::O_NONBLOCK | libc::O_NOFOLLOW)
            .open(&path)
    };
    let content = vec![b'x'; size];
    match kind % 6 {
        0 => drop(open(true).and_then(|mut file| file.write_all(&content))),
        1 => drop(symlink(link_target, &path)),
        2 => drop(nix::unistd::mkfifo(&path, nix::sys::stat::Mode::S_IRWXU)),
        3 => drop(fs::create_dir(&path)),
        4 => drop(open(true).and_then(|file| file.set_len(1 << 40))),
        _ => drop(open(false).and_then(|mut file| file.write_all(b"more"))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn entries_are_not_created_through_links() {
        let outside = tempfile::tempdir().unwrap();
        let scratch = outside.path().join("scratch");
        fs::create_dir(&scratch).unwrap();
        let file = 0;
        let link = 1;
        create_entry(&scratch, link, "a", "..", 0);
        create_entry(&scratch, link, "b", "../new", 0);
        for name in ["a/new", "b", "../new", "inside"] {
            create_entry(&scratch, file, name, "", 1);
        }
        assert!(scratch.join("inside").exists());
        assert!(!outside.path().join("new").exists());
    }
}
