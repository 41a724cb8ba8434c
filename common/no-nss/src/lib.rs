//! Keeps glibc's name service switch (NSS) out of a static binary.
//!
//! To look up a host or a user, glibc loads the modules that `/etc/nsswitch.conf` names. They are built for the
//! host's glibc, and crash a process that contains another one. Our own code uses `palisade-resolver`, but the
//! standard library refers to these functions, and so any dependency can reach them. The linker takes the
//! definitions below instead of glibc's, and they only fail. The test
//! `nothing_in_the_binary_uses_the_name_service_switch` finds any other function that would ask NSS.
//!
//! Only a binary may depend on this crate, because it changes the whole program.
#![cfg(all(target_env = "gnu", target_feature = "crt-static"))]
// Exporting a symbol counts as unsafe. The signatures are those of POSIX, and no pointer is used.
#![allow(unsafe_code)]

use libc::{EAI_FAIL, ENOENT, addrinfo, c_char, c_int, passwd, size_t, uid_t};

/// Behind `ToSocketAddrs`, for whatever is not an IP address.
#[unsafe(no_mangle)]
extern "C" fn getaddrinfo(
    _host: *const c_char,
    _service: *const c_char,
    _hints: *const addrinfo,
    _found: *mut *mut addrinfo,
) -> c_int {
    EAI_FAIL
}

/// glibc has this in one object file with `getaddrinfo`.
#[unsafe(no_mangle)]
extern "C" fn freeaddrinfo(_found: *mut addrinfo) {}

/// Behind `std::env::home_dir` if `HOME` is not set. The driver of PostgreSQL calls that to find `.pgpass`.
#[unsafe(no_mangle)]
extern "C" fn getpwuid_r(
    _user: uid_t,
    _entry: *mut passwd,
    _buffer: *mut c_char,
    _buffer_bytes: size_t,
    _found: *mut *mut passwd,
) -> c_int {
    ENOENT
}
