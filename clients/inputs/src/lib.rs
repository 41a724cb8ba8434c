//! Turns files, frames and JSON into checked requests.
#![forbid(unsafe_code)]
