//! Entry points of the fuzz targets in `testnet/fuzz/`. Each accepts any bytes and panics only if there is a bug.

use crate::jail::plan::{self, CStringArray};
use crate::seccomp;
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
