//! Sets up the root directory of a job. It is empty, or it contains a scratch directory, five devices,
//! and `/proc/self/exe`, a link to the program. Only `Profile::Native` jobs can have the latter
//! kind of root; the ONNX runner always gets the empty one.
//!
//! ```text
//! root           steps                                                     when
//! empty          pivot_root, detach the old root                           before the job arrives
//! with scratch   mount devices, pivot_root, keep the old root at /old      before the job arrives
//!                mount the program, detach the old root, mount a tmpfs     after it has arrived
//! ```
//! This code runs in the cloned process, so like `child.rs` it must not allocate or take locks. If
//! a call fails, `require` reports the setup stage to the launcher and ends the process.
#![allow(unsafe_code)]

use std::ffi::{CStr, c_int, c_long};
use std::os::fd::RawFd;
use std::ptr;

use super::child::{ChildContext, fail, record_stage, require};
use super::plan::ExecPlan;
use super::stage::SetupStage;

/// Mount options of the scratch directory. Its root takes one of the inodes.
const SCRATCH_OPTIONS: &CStr = c"mode=0700,size=4m,nr_inodes=257";

const OPEN_TREE_CLONE: c_long = 1;
const MOVE_MOUNT_F_EMPTY_PATH: c_long = 4;
const MOUNT_ATTR_RDONLY: u64 = 1;
const MOUNT_ATTR_NOSUID: u64 = 2;
const MOUNT_ATTR_NODEV: u64 = 4;
const MOUNT_ATTR_NOEXEC: u64 = 8;
/// Mount point of the host's root until the job arrives. The program is mounted by its path below
/// it: its descriptor belongs to the host's mount namespace, from which `open_tree` cannot copy.
const OLD_ROOT: &CStr = c"/old";
/// Devices with their Landlock rights. `slot.rs` creates the mount points.
const DEVICES: &[(&CStr, u64)] = &[
    (c"/dev/null", LANDLOCK_READ_FILE | LANDLOCK_WRITE_FILE),
    (c"/dev/zero", LANDLOCK_READ_FILE | LANDLOCK_WRITE_FILE),
    (c"/dev/full", LANDLOCK_READ_FILE | LANDLOCK_WRITE_FILE),
    (c"/dev/random", LANDLOCK_READ_FILE),
    (c"/dev/urandom", LANDLOCK_READ_FILE),
];
const LANDLOCK_READ_FILE: u64 = 1 << 2;
const LANDLOCK_WRITE_FILE: u64 = 1 << 1;
/// Mount point of the program. `/proc/self/exe` links to it, because shells such as busybox execute that
/// path to run their own tools.
const PROGRAM: &CStr = c"/program";
const LANDLOCK_RULE_PATH_BENEATH: c_long = 1;

/// Makes a read-only bind mount of the current directory the new root. The launcher has changed to
/// one of the directories from `slot::open_roots` before the clone. Mount attributes are only
/// added, because a user namespace cannot remove any.
pub(crate) fn enter(context: &ChildContext<'_>) {
    let status = context.status;
    let here = c".".as_ptr();
    let empty_path = c"".as_ptr();
    // SAFETY: all pointers point into static strings, or are null where the kernel allows it.
    unsafe {
        // `pivot_root` refuses shared mounts, and no later mount of the host may appear in the job.
        let private = libc::mount(
            ptr::null(),
            c"/".as_ptr(),
            ptr::null(),
            libc::MS_REC | libc::MS_PRIVATE,
            ptr::null(),
        );
        require(status, SetupStage::MountPrivate, c_long::from(private));
        record_stage(context, SetupStage::MountPrivate);
        let tree = require(status, SetupStage::Root, open_tree(c".", 0));
        let attributes =
            MOUNT_ATTR_RDONLY | MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV | MOUNT_ATTR_NOEXEC;
        if !add_mount_attributes(tree, attributes) {
            fail(status, SetupStage::Root);
        }
        let moved = libc::syscall(
            libc::SYS_move_mount,
            tree,
            empty_path,
            libc::AT_FDCWD,
            here,
            MOVE_MOUNT_F_EMPTY_PATH,
        );
        require(status, SetupStage::Root, moved);
        require(status, SetupStage::Root, libc::syscall(libc::SYS_fchdir, tree));
        record_stage(context, SetupStage::Root);
        let put_old = if context.has_scratch {
            mount_devices();
            // Skip the leading slash: until the pivot, the path is relative to the new root.
            OLD_ROOT.as_ptr().add(1)
        } else {
            // `pivot_root(".", ".")` stacks the old root on the new one, so the empty root needs no
            // mount point for it.
            here
        };
        let pivoted = libc::syscall(libc::SYS_pivot_root, here, put_old);
        require(status, SetupStage::Pivot, pivoted);
        if !context.has_scratch {
            // From here on, no path leads to a file of the host.
            let detached = libc::umount2(here, libc::MNT_DETACH);
            require(status, SetupStage::Pivot, c_long::from(detached));
        }
        let entered = libc::chdir(c"/".as_ptr());
        require(status, SetupStage::Pivot, c_long::from(entered));
    }
    record_stage(context, SetupStage::Pivot);
}

/// Mounts the host's devices. A job can write to a device on a read-only mount, but cannot change
/// its mode or timestamps to signal to another job. Missing devices are skipped.
fn mount_devices() {
    for (path, _) in DEVICES {
        let attributes = MOUNT_ATTR_RDONLY | MOUNT_ATTR_NOSUID | MOUNT_ATTR_NOEXEC;
        // The target is `path` without its leading slash, which is relative to the new root.
        // SAFETY: `path` is a static string, and is still NUL-terminated without its first byte.
        unsafe {
            let tree = open_tree(path, 0);
            if tree >= 0 && add_mount_attributes(tree, attributes) {
                attach_mount(tree, CStr::from_ptr(path.as_ptr().add(1)));
            }
        }
    }
}

/// Returns a descriptor of a detached copy of the mount at `path`, or a negative number.
fn open_tree(path: &CStr, flags: c_int) -> c_long {
    let flags = OPEN_TREE_CLONE | c_long::from(libc::O_CLOEXEC | flags);
    // SAFETY: `path` is NUL-terminated.
    unsafe { libc::syscall(libc::SYS_open_tree, libc::AT_FDCWD, path.as_ptr(), flags) }
}

/// Adds attributes to a detached mount. On failure, closes its descriptor and returns `false`.
fn add_mount_attributes(tree: c_long, attributes: u64) -> bool {
    let attributes: [u64; 4] = [attributes, 0, 0, 0];
    // SAFETY: `attributes` has the layout and size of `struct mount_attr` (four u64).
    unsafe {
        let set = libc::syscall(
            libc::SYS_mount_setattr,
            tree,
            c"".as_ptr(),
            libc::AT_EMPTY_PATH,
            attributes.as_ptr(),
            size_of_val(&attributes),
        );
        if set < 0 {
            libc::syscall(libc::SYS_close, tree);
        }
        set == 0
    }
}

/// Attaches a detached mount at `to`, and closes its descriptor.
fn attach_mount(tree: c_long, to: &CStr) -> c_long {
    // SAFETY: both strings are NUL-terminated, and the kernel refuses an invalid descriptor.
    unsafe {
        let moved = libc::syscall(
            libc::SYS_move_mount,
            tree,
            c"".as_ptr(),
            libc::AT_FDCWD,
            to.as_ptr(),
            MOVE_MOUNT_F_EMPTY_PATH,
        );
        libc::syscall(libc::SYS_close, tree);
        moved
    }
}

/// For a job with scratch: mounts the program at `/program`, and then detaches the old root.
pub(crate) fn detach_old_root(context: &ChildContext<'_>, plan: &ExecPlan<'_>) {
    if let Some(path) = plan.program_path {
        mount_program(plan.program, path);
    }
    // SAFETY: the path is a static string.
    let detached = unsafe { libc::umount2(OLD_ROOT.as_ptr(), libc::MNT_DETACH) };
    require(context.status, SetupStage::Pivot, c_long::from(detached));
}

/// Mounts the program if `path` still leads to the open file `program`. Otherwise the job runs
/// without this mount, and cannot execute `/proc/self/exe`.
fn mount_program(program: RawFd, path: &CStr) {
    let tree = open_tree(path, libc::AT_SYMLINK_NOFOLLOW);
    let attributes = MOUNT_ATTR_RDONLY | MOUNT_ATTR_NOSUID | MOUNT_ATTR_NODEV;
    if tree < 0 || !add_mount_attributes(tree, attributes) {
        return;
    }
    // SAFETY: both buffers are live, and all-zero bytes are valid for them.
    unsafe {
        let mut found: libc::stat = std::mem::zeroed();
        let mut wanted: libc::stat = std::mem::zeroed();
        // The path may have been replaced since the program was opened. The mount is compared, and
        // not the path, so that nothing can change between check and use.
        let same = libc::syscall(libc::SYS_fstat, tree, &raw mut found) == 0
            && libc::syscall(libc::SYS_fstat, program, &raw mut wanted) == 0
            && (found.st_dev, found.st_ino) == (wanted.st_dev, wanted.st_ino);
        if same {
            attach_mount(tree, PROGRAM);
        } else {
            libc::syscall(libc::SYS_close, tree);
        }
    }
}

/// For a job with scratch: mounts a tmpfs, makes it the working directory, and adds Landlock rules for it
/// and the devices.
pub(crate) fn mount_scratch(context: &ChildContext<'_>, plan: &ExecPlan<'_>) {
    let status = context.status;
    let path = c"/scratch".as_ptr();
    // SAFETY: all strings are NUL-terminated and outlive the calls.
    let directory = unsafe {
        // `MS_NOEXEC` keeps a job from executing what it has written, even without Landlock.
        let mounted = libc::mount(
            c"tmpfs".as_ptr(),
            path,
            c"tmpfs".as_ptr(),
            libc::MS_NOSUID | libc::MS_NODEV | libc::MS_NOEXEC,
            SCRATCH_OPTIONS.as_ptr().cast(),
        );
        require(status, SetupStage::Scratch, c_long::from(mounted));
        let entered = libc::chdir(path);
        require(status, SetupStage::Scratch, c_long::from(entered));
        let flags = libc::O_DIRECTORY | libc::O_RDONLY | libc::O_CLOEXEC;
        libc::open(path, flags)
    };
    require(status, SetupStage::Scratch, c_long::from(directory));
    if context.layers.landlock {
        add_landlock_rule(status, plan.ruleset, plan.scratch_rights, directory);
        for (path, rights) in DEVICES {
            // SAFETY: the path is a static string.
            let device = unsafe { libc::open(path.as_ptr(), libc::O_PATH | libc::O_CLOEXEC) };
            if device >= 0 {
                add_landlock_rule(status, plan.ruleset, *rights, device);
            }
        }
    }
}

fn add_landlock_rule(status: RawFd, ruleset: RawFd, rights: u64, beneath: RawFd) {
    /// `struct landlock_path_beneath_attr`, packed by the kernel's definition.
    #[repr(C, packed)]
    struct PathBeneath {
        allowed_access: u64,
        parent: RawFd,
    }
    let rule = PathBeneath { allowed_access: rights, parent: beneath };
    // SAFETY: `rule` is live and laid out as the kernel expects for this rule type.
    let added = unsafe {
        libc::syscall(
            libc::SYS_landlock_add_rule,
            ruleset,
            LANDLOCK_RULE_PATH_BENEATH,
            &raw const rule,
            0,
        )
    };
    require(status, SetupStage::Landlock, added);
}
