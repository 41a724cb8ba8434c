//! Goal: each payment is made exactly once, and the client reports its outcome correctly. Method:
//! run the client against fake nodes that lose responses, restart, lag behind or send false data.
//!
//! A payment is *in doubt* if it was sent and the client cannot tell whether a block includes it.

use std::sync::Arc;
use std::time::Duration;

use palisade_api::txs::{Heights, Transaction, TransactionStatus};
use palisade_api::{ErrorCode, Exit, Problem};
use palisade_protocol::digest::Address;
use palisade_protocol::tx::{Transfer, TxBody};
use palisade_protocol::units::{Amount, Height};
use palisade_sdk::{Client, SignedTx, Timeouts, Transport, TransportOptions, Wallet};
use palisade_sdk_fixtures::example::{agreed, genesis};
use palisade_sdk_fixtures::fake_node::{FakeNode, SharedChain, problem};

use crate::journal::{TestJournal, unavailable};

pub(crate) const PAYEE: Address = Address([7; 20]);

/// A chain with two nodes that share their blocks, but not their mempools.
pub(crate) struct TwoNodes {
    dir: tempfile::TempDir,
    pub(crate) journal: Arc<TestJournal>,
    pub(crate) chain: SharedChain,
    pub(crate) nodes: [FakeNode; 2],
}

impl TwoNodes {
    pub(crate) fn start() -> Self {
        Self::on(SharedChain::default())
    }

    pub(crate) fn on(chain: SharedChain) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let nodes = [(); 2].map(|()| FakeNode::start(&chain));
        Self { dir, journal: Arc::default(), chain, nodes }
    }

    pub(crate) fn state_dir(&self) -> &std::path::Path {
        self.dir.path()
    }

    /// Creates a client for these nodes, as a new command would. All clients share the journal.
    pub(crate) fn client(&self, nodes: &[&FakeNode]) -> Client {
        self.client_with(nodes, Timeouts::default())
    }

    /// A client that gives up after one or two requests to each node.
    pub(crate) fn impatient_client(&self, nodes: &[&FakeNode]) -> Client {
        self.client_with(nodes, Timeouts { retry: Duration::from_millis(1), ..Timeouts::default() })
    }

    pub(crate) fn client_with(&self, nodes: &[&FakeNode], timeouts: Timeouts) -> Client {
        let urls: Vec<&str> = nodes.iter().map(|node| node.url.as_str()).collect();
        let transport =
            Transport::new(&urls, TransportOptions { timeouts, ..TransportOptions::default() })
                .unwrap();
        Client::new(transport, genesis())
            .with_state_dir(self.state_dir())
            .with_journal(self.journal.clone())
    }

    /// Transfers 5 upal and waits until a block includes the transaction.
    pub(crate) fn pay(&self, client: &Client) -> Result<SignedTx, Problem> {
        client.transact(&wallet(), |_| Ok(transfer(5))).map(|(tx, _)| tx)
    }

    /// The transactions of [`wallet`] in all blocks.
    pub(crate) fn included(&self) -> Vec<Vec<u8>> {
        let chain = self.chain.lock();
        let signer = wallet().key.public();
        chain
            .payments()
            .filter(|(_, tx)| tx.message.signer == signer)
            .map(|(_, tx)| tx.to_bytes())
            .collect()
    }
}

pub(crate) fn wallet() -> Wallet {
    Wallet::dev("client-1").unwrap()
}

pub(crate) fn transfer(amount: u64) -> TxBody {
    TxBody::Transfer(Transfer { to: PAYEE, amount: Amount(amount) })
}

/// The transaction id in the hint of a `tx.in_doubt` error, where it is the second to last word.
fn tx_id_in_hint(problem: &Problem) -> &str {
    problem.hint.split(' ').rev().nth(1).unwrap()
}

#[test]
fn equal_payments_at_the_same_time_are_all_made() {
    const COMMANDS: usize = 10;
    let net = &TwoNodes::start();
    let txs = std::thread::scope(|scope| {
        let nodes = net.nodes.iter().cycle().take(COMMANDS);
        let pay = |node| scope.spawn(move || net.pay(&net.client(&[node])).unwrap());
        let commands: Vec<_> = nodes.map(pay).collect();
        let txs = commands.into_iter().map(|command| command.join().unwrap());
        txs.collect::<Vec<SignedTx>>()
    });
    let mut nonces: Vec<u64> = txs.iter().map(|tx| tx.nonce).collect();
    nonces.sort_unstable();
    assert_eq!(nonces, (0..10).collect::<Vec<u64>>());
    assert_eq!(net.included().len(), COMMANDS);
}

#[test]
fn a_transaction_that_one_node_keeps_pending_goes_to_the_next() {
    let net = TwoNodes::start();
    let [first, second] = &net.nodes;
    first.state().withholds = true;
    let timeouts = Timeouts { retry: Duration::from_secs(60), ..Timeouts::default() };
    let tx = net.pay(&net.client_with(&[first, second], timeouts)).unwrap();
    assert_eq!(net.included(), [tx.bytes]);
}

#[test]
fn client_fails_over_if_a_node_stops_after_the_send() {
    let net = TwoNodes::start();
    let [first, second] = &net.nodes;
    first.state().stops_after_send = true;
    let tx = net.pay(&net.client(&[first, second])).unwrap();
    assert_eq!(net.included(), [tx.bytes]);
}

/// A proxy that has lost the connection to its node responds with an error page, although the node
/// has accepted the transaction.
#[test]
fn an_error_page_of_a_proxy_is_not_a_rejection() {
    for status in [200, 502, 504] {
        let net = TwoNodes::start();
        let node = &net.nodes[0];
        node.state().proxy_status = Some(status);
        let tx = net.pay(&net.client(&[node])).unwrap();
        assert_eq!(net.included(), [tx.bytes], "{status}");
    }
}

#[test]
fn waiting_for_an_id_prefix_reports_the_outcome() {
    let net = TwoNodes::start();
    let client = net.client(&net.nodes.each_ref());
    let id = net.pay(&client).unwrap().id.to_string();
    let wait = || client.resume(&id[..8]);
    assert_eq!(wait().unwrap().id.to_string(), id);
    for node in &net.nodes {
        node.state().failure_code = Some(ErrorCode::TxStaleNonce);
    }
    assert_eq!(wait().unwrap_err().code, ErrorCode::TxStaleNonce);
}

#[test]
fn a_payment_in_doubt_is_resumed_by_its_id() {
    let net = TwoNodes::start();
    let [first, second] = &net.nodes;
    first.state().stops_after_send = true;
    let problem = net.pay(&net.impatient_client(&[first])).unwrap_err();
    assert_eq!((problem.code, problem.exit_code), (ErrorCode::TxInDoubt, Exit::InDoubt.code()));
    let id = tx_id_in_hint(&problem);
    assert!(problem.detail.contains(id), "{}", problem.detail);
    assert_eq!(net.included().len(), 0);
    // If no node knows the payment, it is still in doubt, because the next command resends it. The
    // error `tx.unknown` would make the user pay again.
    let unknown = |id: &str, from: u64| {
        let client = net.client(&[second]);
        let covers = Some(Heights { from: Height(from), through: Height(9) });
        client.unknown_tx_error(&Transaction { covers, ..client.transport().tx(id).unwrap() }).code
    };
    assert_eq!(unknown(id, 1), ErrorCode::TxInDoubt);
    assert_eq!(unknown(&"ab".repeat(32), 1), ErrorCode::TxUnknown);
    assert_eq!(unknown(&"ab".repeat(32), 2), ErrorCode::TxInDoubt, "block 1 may have it");
    // The node loses the transaction. A new command resends it from the journal.
    first.restart();
    let found = net.client(&[first]).resume(id);
    assert_eq!(found.unwrap().id.to_string(), id);
    assert_eq!(net.included().len(), 1);
    // Once the transaction is included, the other node reports it too.
    let found = net.client(&[second]).resume(id);
    assert_eq!(found.unwrap().status, TransactionStatus::Included);
}

#[test]
fn a_later_payment_does_not_compete_with_one_in_doubt() {
    let net = TwoNodes::start();
    let [first, second] = &net.nodes;
    first.state().stops_after_send = true;
    net.pay(&net.impatient_client(&[first])).unwrap_err();
    let tx = net.pay(&net.client(&[second])).unwrap();
    assert_eq!(tx.nonce, 1);
    assert_eq!(net.included().len(), 2, "both are made");
}

#[test]
fn nonces_come_from_ready_nodes_only() {
    let net = TwoNodes::start();
    let [first, second] = &net.nodes;
    net.pay(&net.client(&[second])).unwrap();
    // The first node knows no block yet, so it would report a used nonce as free.
    first.state().unready_checks = u32::MAX;
    assert_eq!(net.pay(&net.client(&[first, second])).unwrap().nonce, 1);
    let problem = net.pay(&net.impatient_client(&[first])).unwrap_err();
    assert_eq!((problem.code, problem.exit_code), (ErrorCode::ApiNotReady, 4));
    assert_eq!(net.included().len(), 2, "nothing was sent");
}

/// A transaction with nonce 0, as another host with the same key might send it.
pub(crate) fn conflicting_tx() -> Vec<u8> {
    SignedTx::sign(&genesis().chain_id, &wallet().key, 0, Height(1), 200, transfer(1)).bytes
}

#[test]
fn a_signed_transaction_that_a_node_has_dropped_is_sent_again() {
    let net = TwoNodes::start();
    let node = &net.nodes[0];
    let client = net.client(&[node]);
    let signed = conflicting_tx();
    node.state().jobs_to_drop = 1;
    client.send_signed(&signed).unwrap();

    node.state().rejection_code = Some(ErrorCode::TxInsufficientBalance);
    let rejection = client.wait_for_signed(&signed).unwrap_err();
    assert_eq!(rejection.code, ErrorCode::TxInsufficientBalance, "{rejection}");

    client.wait_for_signed(&signed).unwrap();
    assert_eq!(net.included(), [signed]);
}

#[test]
fn a_payment_is_signed_again_after_proof_that_its_nonce_is_used() {
    let net = TwoNodes::start();
    let client = net.client(&[&net.nodes[0]]);
    let conflicting_tx = conflicting_tx();
    net.nodes[0].state().conflicting_tx = Some(conflicting_tx.clone());
    let tx = net.pay(&client).unwrap();
    assert_eq!(tx.nonce, 1);
    assert_eq!(net.included(), [conflicting_tx, tx.bytes]);
}

#[test]
fn without_proof_a_payment_is_not_signed_again() {
    let net = TwoNodes::start();
    let timeouts = Timeouts { retry: Duration::from_secs(1), ..Timeouts::default() };
    let client = net.client_with(&[&net.nodes[0]], timeouts);
    let conflicting_tx = conflicting_tx();
    net.nodes[0].state().conflicting_tx = Some(conflicting_tx.clone());
    net.nodes[0].state().forges_proofs = true;
    net.nodes[0].replace("/history/", 404, b"");
    let problem = net.pay(&client).unwrap_err();
    assert_eq!(problem.code, ErrorCode::TxInDoubt, "{problem}");
    assert_eq!(net.included(), [conflicting_tx]);
}

/// Makes a node claim a long chain, on which every transaction has expired.
fn claim_expiry(node: &FakeNode) {
    node.state().claimed_height = 20_000;
    node.state().withholds = true;
    node.edit("palisade.tx/1", |tx| tx["status"] = "unknown".into());
    node.lie(
        "/v1/tx",
        |_, answer| if answer.0 == 202 { problem(ErrorCode::TxExpired) } else { answer },
    );
}

/// A node that claims a long chain without the transaction cannot make its client search for ever,
/// and is believed only with a proof.
#[test]
fn search_for_a_used_nonce_stops_when_the_transaction_expires() {
    let net = TwoNodes::start();
    let node = &net.nodes[0];
    node.state().stops_after_send = true;
    let problem = net.pay(&net.impatient_client(&[node])).unwrap_err();
    let id = tx_id_in_hint(&problem);
    node.restart();
    claim_expiry(node);
    let timeouts = Timeouts { retry: Duration::from_secs(3), ..Timeouts::default() };
    let unproven = net.client_with(&[node], timeouts).resume(id);
    assert_eq!(unproven.unwrap_err().code, ErrorCode::TxInDoubt);
    net.chain.lock().idle(1_001);
    let resumed = net.client(&[node]).resume(id);
    assert_eq!(resumed.unwrap_err().code, ErrorCode::TxExpired);
    let tx = net.pay(&net.client(&[&net.nodes[1]])).unwrap();
    assert_eq!((tx.nonce, net.included().len()), (0, 1));
}

#[test]
fn a_node_that_swaps_the_block_of_a_payment_does_not_prove_its_expiry() {
    let net = TwoNodes::start();
    let [liar, honest] = &net.nodes;
    let (tx, inclusion) = net.client(&[honest]).transfer(&wallet(), PAYEE, Amount(5)).unwrap();
    net.chain.lock().idle(1_010);
    let mut empty = net.chain.lock().blocks.last().unwrap().clone();
    empty.header.height = inclusion.height;
    let swapped = format!("/v1/blocks/{}", inclusion.height);
    liar.lie("/v1/blocks/", move |path, answer| {
        if path.split('?').next() == Some(&swapped) { (200, empty.to_bytes()) } else { answer }
    });
    claim_expiry(liar);
    let problem = net
        .client_with(&[liar], Timeouts { retry: Duration::from_secs(3), ..Timeouts::default() })
        .resume(&tx.id.to_string())
        .unwrap_err();
    assert_eq!(problem.code, ErrorCode::TxInDoubt, "{problem}");
}

#[test]
fn another_node_is_asked_for_deleted_blocks() {
    let net = TwoNodes::start();
    let [pruned, archive] = &net.nodes;
    let conflicting_tx = conflicting_tx();
    pruned.state().conflicting_tx = Some(conflicting_tx.clone());
    pruned.lie("/v1/blocks/", |_, _| problem(ErrorCode::BlockPruned));
    let tx = net.pay(&net.client(&[pruned, archive])).unwrap();
    assert_eq!(net.included(), [conflicting_tx, tx.bytes]);
}

/// The first node falsely claims that a payment has expired, and later rejects another payment.
/// Each time, the client also asks the second node, which includes the payment.
#[test]
fn one_node_alone_cannot_make_a_payment_fail() {
    let net = TwoNodes::start();
    let [first, second] = &net.nodes;
    first.state().stops_after_send = true;
    let problem = net.pay(&net.impatient_client(&[first])).unwrap_err();
    let id = tx_id_in_hint(&problem);
    first.restart();
    first.state().unready_checks = 0;
    claim_expiry(first);
    second.state().unready_checks = 2;
    let client = net.client(&[first, second]);
    let found = client.resume(id);
    assert_eq!(found.unwrap().status, TransactionStatus::Included);

    first.state().claimed_height = 0;
    first.state().rejection_code = Some(ErrorCode::TxInsufficientBalance);
    let tx = net.pay(&net.client(&[first, second])).unwrap();
    assert_eq!((tx.nonce, net.included().len()), (1, 2));
}

/// The first node rejects the payment. The second node accepts it, but stops before it responds.
/// The client must not report the rejection, so it keeps trying until the payment is included.
#[test]
fn a_rejection_is_not_final_if_another_response_is_lost() {
    let net = TwoNodes::start();
    let [first, second] = &net.nodes;
    first.state().rejection_code = Some(ErrorCode::TxInsufficientBalance);
    second.state().stops_after_send = true;
    let tx = net.pay(&net.client(&[first, second])).unwrap();
    assert_eq!(net.included(), [tx.bytes]);
}

/// A node has lost an earlier payment and rejects it when the client resends it. If the client
/// accepted this single rejection, the user would pay again.
#[test]
fn two_nodes_must_refuse_an_earlier_payment() {
    let net = TwoNodes::start();
    let [first, second] = &net.nodes;
    first.state().stops_after_send = true;
    net.pay(&net.impatient_client(&[first])).unwrap_err();
    first.restart();
    first.state().unready_checks = 0;
    first.state().rejection_code = Some(ErrorCode::TxInsufficientBalance);
    let tx = net.pay(&net.client(&[first, second])).unwrap();
    assert_eq!((tx.nonce, net.included().len()), (1, 2));
}

#[test]
fn a_rejection_names_the_transaction_and_frees_its_nonce() {
    let net = TwoNodes::start();
    let client = net.client(&[&net.nodes[0]]);
    net.nodes[0].state().rejection_code = Some(ErrorCode::TxInsufficientBalance);
    let problem = net.pay(&client).unwrap_err();
    assert_eq!((problem.code, problem.exit_code), (ErrorCode::TxInsufficientBalance, 5));
    let expected = " was rejected";
    assert!(problem.detail.contains(expected), "{}", problem.detail);
    assert_eq!(net.pay(&client).unwrap().nonce, 0);
    assert_eq!(net.included().len(), 1);
}

/// If a rejected payment cannot be marked as such in the journal, the next command resends it.
#[test]
fn a_rejected_payment_that_stays_in_the_record_is_in_doubt() {
    let net = TwoNodes::start();
    let client = net.client(&[&net.nodes[0]]);
    net.nodes[0].state().rejection_code = Some(ErrorCode::TxInsufficientBalance);
    net.journal.state().before_commit =
        Some(Box::new(|change| change.payment.map(drop).ok_or_else(unavailable)));
    assert_eq!(net.pay(&client).unwrap_err().code, ErrorCode::TxInDoubt);
}

/// If a node that is still starting does not find a job, the client repeats the request, at that
/// node or at another one.
#[test]
fn an_answer_counts_only_if_its_node_is_ready() {
    let net = TwoNodes::start();
    let [first, second] = &net.nodes;
    let id = agreed().job();
    let get_job =
        |client: &Client| client.transport().repeat(|| client.transport().job(&id.to_string()));
    first.state().unready_checks = 3;
    assert_eq!(get_job(&net.client(&[first])).unwrap().id, id);
    first.state().unready_checks = u32::MAX;
    assert_eq!(get_job(&net.client(&[first, second])).unwrap().id, id);
    first.state().is_down = true;
    assert_eq!(get_job(&net.client(&[first, second])).unwrap().id, id);
    let problem = get_job(&net.impatient_client(&[first])).unwrap_err();
    assert_eq!(problem.code, ErrorCode::ApiUnreachable);
}

#[test]
fn many_threads_stay_within_the_connections_that_a_node_allows() {
    let net = TwoNodes::start();
    let node = &net.nodes[0];
    // The node is slow, so that the requests overlap.
    node.lie("/v1/status", |_, answer| {
        std::thread::sleep(Duration::from_millis(5));
        answer
    });
    let timeouts = Timeouts { connect: Duration::from_secs(60), ..Timeouts::default() };
    let client = net.client_with(&[node], timeouts);
    std::thread::scope(|scope| {
        for _ in 0..64 {
            scope.spawn(|| client.height().unwrap());
        }
    });
    assert!(node.state().connections < 16);
}
