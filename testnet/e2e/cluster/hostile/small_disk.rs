//! Goal: uploads cannot fill a validator's disk, or keep it from serving jobs. Method: the data
//! directory of alice is a small tmpfs in a mount namespace of the test's thread, which the testnet
//! inherits.

use std::path::PathBuf;

use nix::mount::{MntFlags, MsFlags, mount, umount2};
use nix::sched::{CloneFlags, unshare};
use nix::sys::statvfs::statvfs;
use palisade_api::validators::AvailabilityState;
use palisade_clock::poll;
use palisade_fixtures::client::Client;
use palisade_fixtures::cluster::{Cluster, NAMES, WAIT_TIMEOUT};
use palisade_protocol::manifest::CHUNK_BYTES;

use super::honest_jobs::settle_during;

/// The log segments of a local chain take half of it.
const DISK_BYTES: usize = 64 << 20;
const RESERVE_BYTES: u64 = 16 << 20;

/// A mounted tmpfs of [`DISK_BYTES`].
struct SmallDisk(PathBuf);

impl SmallDisk {
    /// Mounts it on `dir`, and copies the files that were there.
    fn mount(dir: PathBuf) -> Self {
        let before = dir.with_extension("before");
        std::fs::rename(&dir, &before).unwrap();
        std::fs::create_dir(&dir).unwrap();
        let options = format!("size={DISK_BYTES},mode=700");
        mount(Some("disk"), &dir, Some("tmpfs"), MsFlags::empty(), Some(&*options)).unwrap();
        let copied =
            std::process::Command::new("cp").arg("-a").arg(before.join(".")).arg(&dir).status();
        assert!(copied.unwrap().success());
        Self(dir)
    }

    fn free_bytes(&self) -> u64 {
        let disk = statvfs(&self.0).unwrap();
        disk.blocks_available() * disk.fragment_size()
    }
}

impl Drop for SmallDisk {
    fn drop(&mut self) {
        // Best effort: a panic here would hide the original one.
        let _ends_with_the_namespace = umount2(&self.0, MntFlags::MNT_DETACH);
    }
}

/// Uploads different chunks until the node has no space. Returns how many it stored.
fn upload_until_refused(client: &Client) -> usize {
    for number in 0..DISK_BYTES / CHUNK_BYTES {
        let chunk = format!("{number:08}").repeat(CHUNK_BYTES / 8);
        let response = poll(WAIT_TIMEOUT, || {
            let response = client.upload(chunk.as_bytes());
            (response.body["code"] != "api.rate").then_some(response)
        });
        let response = response.unwrap();
        if response.status != 201 {
            assert_eq!(response.status, 507, "{response:?}");
            assert_eq!(response.body["code"], "blob.no_space", "{response:?}");
            return number;
        }
    }
    panic!("the node stored as much as its disk holds");
}

#[test]
#[ignore = "needs root"]
fn uploads_leave_the_reserve_of_a_small_disk_free() {
    unshare(CloneFlags::CLONE_NEWNS).expect("root may create a mount namespace");
    let private = MsFlags::MS_REC | MsFlags::MS_PRIVATE;
    mount(None::<&str>, "/", None::<&str>, private, None::<&str>).unwrap();
    let net = Cluster::with_jobs("small-disk");
    net.testnet("fault", &["kill", "alice"]);
    let disk = SmallDisk::mount(net.file("nodes/alice/data"));
    let file = net.file("nodes/alice/node.toml");
    let mut config: toml::Table = std::fs::read_to_string(&file).unwrap().parse().unwrap();
    config["storage"]["reserve"] = format!("{}MiB", RESERVE_BYTES >> 20).into();
    std::fs::write(file, config.to_string()).unwrap();
    net.testnet("fault", &["resume", "alice"]);
    net.wait("agree && all(signing, validators)");

    settle_during(&net, || {
        for name in ["client-1", "client-2", "client-3"] {
            assert!(upload_until_refused(&Client::new(&net, name)) > 0, "{name}");
            assert!(disk.free_bytes() > RESERVE_BYTES, "{} bytes free", disk.free_bytes());
        }
    });
    net.wait_for_availability("alice", AvailabilityState::Available);
    net.assert_no_penalties(&NAMES);
}
