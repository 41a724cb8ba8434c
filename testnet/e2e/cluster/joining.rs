//! Goal: a new operator sets up a node, becomes a voting validator and leaves again, with the
//! operator key kept off the node's host. Method: run the operator's commands in a second home,
//! against a running testnet. A symlink to the directory of the admin socket stands in for the
//! tunnel between the two hosts.

use palisade_fixtures::cli::{CommandOutput, text};
use palisade_fixtures::cluster::Cluster;

use crate::extra_node::ExtraNode;

/// Script that creates two homes: `host` for the node and `desk` for the operator's workstation.
pub(crate) const MAKE_HOMES: &str = r#"
set -eu
genesis="--chain $1 --genesis-hash $2"
(umask 077 && echo secret > password)
palisade --home host init $genesis --role validator --moniker eve \
    --listen /ip4/127.0.0.1/udp/0/quic-v1 --peer $3
for role in consensus session peer; do
    palisade --home host --password-file password keys new --role $role
done
palisade --home host node sign-state --init-at 0
palisade --home desk init $genesis --role client
palisade --home desk --password-file password keys new --role operator
rmdir desk/run
ln -s ../host/run desk/run
"#;

#[test]
fn an_operator_joins_and_leaves_from_another_host() {
    let net = Cluster::up("joining");
    let _node = ExtraNode::start(&net, MAKE_HOMES);
    let run_as_operator = |args: &[&str]| -> CommandOutput {
        let home_args = ["--home", "desk", "--password-file", "password"];
        net.cli.run(&[&home_args[..], args].concat())
    };

    let operator = run_as_operator(&["keys", "list"]).document["keys"][0].take();
    let address = text(&operator["address"]);
    net.ask("alice", &["account", "transfer", address, "200PAL"]);
    let is_paid =
        || run_as_operator(&["account", "show", address]).document["balance"] == "200000000";
    net.wait_until("the new node knows of the transfer", is_paid);
    let joined = run_as_operator(&["join", "--self-bond", "100PAL", "--yes"]);
    assert_eq!(joined.code, 0, "{}", joined.stderr);
    let is_signing = || run_as_operator(&["status"]).document["signing"] == true;
    net.wait_until("the new validator votes", is_signing);
    let shown = run_as_operator(&["status", "--validator"]).document;
    assert_eq!(shown["id"], joined.document["validator"]);
    assert_eq!(shown["operator"], address);
    assert_eq!(shown["moniker"], "eve", "the moniker comes from the node's config");

    let left = run_as_operator(&["validator", "unbond", "100PAL"]);
    assert_eq!(left.code, 0, "{}", left.stderr);
    let has_left = || run_as_operator(&["status", "--validator"]).document["state"] == "unbonding";
    net.wait_until("the new validator has left", has_left);
}

/// Goal: a node needs only a peer's address, the hash and the checkpoint of `status`, although the chain
/// has no snapshot yet.
#[test]
fn a_node_joins_a_young_chain_by_an_address() {
    let net = Cluster::up("young");
    let status = || net.ask("alice", &["status"]);
    net.wait_until("a block", || status()["height"] != 0);
    let script = format!(
        r#"
        set -eu
        (umask 077 && echo secret > password)
        IFS=/ read -r _ _ ip _ port _ <<< "$3"
        palisade --home host init --chain $ip:$port --genesis-hash $2 --role full \
            --listen 127.0.0.1:0 --checkpoint {}
        cmp host/genesis.toml $1
        grep -q "${{3##*/}}" host/node.toml
        palisade --home host --password-file password keys new --role peer
        "#,
        text(&status()["checkpoint"])
    );
    let _node = ExtraNode::start(&net, &script);
    let log = std::fs::read_to_string(net.cli.path("host.log")).unwrap();
    assert!(log.contains("joining_by_blocks"), "{log}");
}
