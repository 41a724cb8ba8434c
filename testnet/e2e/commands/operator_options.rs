//! Goal: an operator's commands refuse options that do not apply to what they are asked to do.

use palisade_fixtures::command::{assert_fails, run};

#[test]
fn options_that_do_not_apply_are_refused() {
    let dir = tempfile::tempdir().unwrap();
    for line in [
        "node check --config-only --sandbox",
        "node check --attacks --profile deploy",
        &format!("node check --genesis-hash {}", "ab".repeat(32)),
        "node print config --bans",
        "node print default-config --format nft",
        "node print firewall --origins",
        "node restore",
        "node restore backup --from-peers",
        "node restore backup --checkpoint http://127.0.0.1:1",
        "node upgrade",
        "node upgrade next --switch",
        "node upgrade next --dry-run --no-trial",
        "node pool --add one --revoke two",
        "node pool --broker host",
        "node pool --revoke one --broker host",
        "node pool --add one --listen 127.0.0.1:4222",
        "node pool --renew --yes",
        "node certs --client auditor --name host",
        "node signer 127.0.0.1:8660",
        "status --peers --signer",
        "status --probe ready --watch",
        "status --probe ready --admin-api https://127.0.0.1:1",
        "status --validator --admin-api https://127.0.0.1:1",
        "status --signer --admin-api https://127.0.0.1:1",
        "join --pass-only",
        "join --name audit.example",
        "join --name audit.example --yes",
        "join invitation --unsigned file",
        "join invitation --pass-only --self-bond 1PAL",
        "validator rotate --force",
        "validator rotate --takeover --role session",
        "validator update",
        "validator update --payout client-1 --yes",
        "testnet up --names alice",
        "testnet up --detach --keys random",
        "testnet up --files-only net --detach",
        "testnet status --all --name other",
        "testnet fault byzantine dave",
        "testnet fault kill dave --from-height 3",
    ] {
        let args: Vec<&str> = line.split(' ').collect();
        let output = run(dir.path(), &args);
        assert_eq!(output.status.code(), Some(2), "{line}: {output:?}");
        assert_fails(&output, "usage", 2);
    }
}
