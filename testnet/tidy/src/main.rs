//! Enforces the style guide, like the `tidy` tool of rustc: each rule scans the files of the
//! repository and reports violations by file and line.
//!
//! A rule is a function from a [`tree::Tree`] to violations, so the rule itself can be tested on a
//! small in-memory tree.
#![forbid(unsafe_code)]

mod actors;
mod bindings;
mod dashboards;
mod edges;
mod hooks;
mod installs;
mod layers;
mod links;
mod lints;
mod orphans;
mod promises;
mod runbooks;
mod tokens;
mod tree;

use tree::{Tree, Violation};

/// Returns the violations of one rule.
type Check = fn(&Tree) -> Vec<Violation>;

/// The rules by name. `edges` and `orphans` are checked separately, because they ask Cargo, and
/// `dashboards` has its own test.
const RULES: [(&str, Check); 12] = [
    ("actix stays in actors and node", actors::actix_only_in_actors_and_node),
    ("actix's send family stays in the mailbox", actors::sends_only_in_mailbox),
    ("workflows are pure", actors::workflows_are_pure),
    ("pure crates carry the lint block", lints::pure_crates_deny_lints),
    ("unsafe code is forbidden or explained", lints::unsafe_code),
    ("every promise has its test", promises::controls_name_tests),
    ("links lead somewhere", links::link_targets_exist),
    ("every seccomp entry has its reason", promises::syscalls_have_comments),
    ("documented installs are pinned", installs::pip_installs_are_pinned),
    ("only tests use hooks", hooks::only_tests_use_hooks),
    ("modules are layers", layers::imports_run_downward),
    ("one binding a statement", bindings::one_binding_a_statement),
];

#[test]
fn the_tree_is_tidy() {
    let tree = Tree::of_repository();
    let mut violations: Vec<String> = Vec::new();
    for (rule, check) in RULES {
        violations.extend(check(&tree).iter().map(|found| format!("{found}   [{rule}]")));
    }
    violations.extend(edges::check().iter().map(|found| format!("{found}   [dependency edges]")));
    violations
        .extend(orphans::check(&tree).iter().map(|found| format!("{found}   [unused files]")));
    assert!(violations.is_empty(), "{} violations:\n{}", violations.len(), violations.join("\n"));
}

/// Each fixture is the name of a rule, and the path and text of a file that violates only that
/// rule.
#[test]
fn each_fixture_violates_exactly_one_rule() {
    let fixtures: [(&str, &str, &str); 14] = [
        ("modules are layers", "net/src/wire/x.rs", "use crate::gossip::Gossip;\n"),
        ("actix stays in actors and node", "net/src/x.rs", "use actix::prelude::*;\n"),
        (
            "actix's send family stays in the mailbox",
            "actors/src/jobs/effects.rs",
            "fn f() { addr.do_send(1); }\n",
        ),
        ("workflows are pure", "actors/src/jobs/workflow.rs", "use std::time::Instant;\n"),
        (
            "pure crates carry the lint block",
            "chain/ledger/src/lib.rs",
            "#![forbid(unsafe_code)]\n",
        ),
        ("unsafe code is forbidden or explained", "net/src/lib.rs", "//! No attribute.\n"),
        (
            "unsafe code is forbidden or explained",
            "sandbox/src/sys.rs",
            "#![allow(unsafe_code)]\nfn f() { unsafe { g() } }\n",
        ),
        (
            "every promise has its test",
            "docs/security/network.md",
            "- `net::no_such_test_anywhere`\n",
        ),
        (
            "links lead somewhere",
            "docs/reference/models.md",
            "[is](../design) and [is not](../no/such/file.md#part)\n",
        ),
        (
            "every seccomp entry has its reason",
            "sandbox/profiles/runner.json",
            "{\"allow\":{\"filter\":[{\"syscall\":\"read\"}]}}\n",
        ),
        ("documented installs are pinned", "examples/x.py", "pip install onnx\n"),
        ("documented installs are pinned", "x.md", "`pip install -c .ci/requirements.txt none`\n"),
        ("one binding a statement", "node/src/x.rs", "fn f() { let (a, b) = (x, y); }\n"),
        ("only tests use hooks", "node/src/x.rs", "fn f() { SimulatedKeyScope::enter(); }\n"),
    ];
    for (expected, path, text) in fixtures {
        let tree = Tree::of_files([(path, text)]);
        for (rule, check) in RULES {
            let found = check(&tree);
            assert_eq!(!found.is_empty(), rule == expected, "{path} under `{rule}`: {found:?}");
        }
    }
}
