//! Goal: each payment from one key is made exactly once, even if nodes are killed. Method: ten
//! processes pay at the same time, while the node that all of them try first is killed and
//! restarted. A command is repeated only if its exit code allows it
//! (`docs/reference/errors.md`).

use std::sync::atomic::{AtomicUsize, Ordering};

use palisade_api::ErrorCode;
use palisade_fixtures::cli::{Cli, CommandOutput, arg, list, number};
use palisade_fixtures::cluster::{Cluster, WAIT_TIMEOUT, poll};
use palisade_fixtures::paths::example;

const PROCESSES: usize = 10;
/// Total number of payments: 100 transfers and 20 jobs.
const PAYMENTS: usize = 120;
/// Every sixth payment is a job.
const JOB_EVERY: usize = 6;
/// 1 PAL in upal, the amount of each transfer.
const AMOUNT: u64 = 1_000_000;

#[test]
#[ignore = "long: 120 payments, each by a process of its own"]
fn long_parallel_payments_are_made_once_each() {
    let net = Cluster::with_jobs("payments");
    net.wait("height >= 6 && agree");
    let before = net.balance("bob", "client-1");
    let started = AtomicUsize::new(0);
    std::thread::scope(|scope| {
        for _ in 0..PROCESSES {
            scope.spawn(|| {
                let numbers = std::iter::repeat_with(|| started.fetch_add(1, Ordering::Relaxed));
                for number in numbers.take_while(|number| *number < PAYMENTS) {
                    pay(&net.cli, number.is_multiple_of(JOB_EVERY));
                }
            });
        }
        for (fault, after) in [("kill", PAYMENTS / 4), ("resume", PAYMENTS / 2)] {
            net.wait_until("more payments", || started.load(Ordering::Relaxed) >= after);
            net.testnet("fault", &[fault, "alice"]);
        }
    });
    net.wait("agree && all(synced, validators)");
    let account = net.ask("bob", &["account", "show", "client-0"]);
    assert_eq!(number(&account["nonce"]), PAYMENTS as u64 + 1, "with one registration: {account}");
    let jobs = net.ask("bob", &["job", "list", "--limit", "100"]);
    let jobs = list(&jobs["jobs"]).len();
    assert_eq!(jobs, PAYMENTS / JOB_EVERY);
    let transfers = (PAYMENTS - jobs) as u64;
    let received = net.balance("bob", "client-1") - before;
    assert_eq!(received, transfers * AMOUNT);
    net.assert_holds(&["supply_conserved", "none(slashed, validators)"]);
}

/// Submits a job or makes a transfer, and repeats the command until the payment is made.
fn pay(cli: &Cli, is_job: bool) {
    let model = example("digits/digits.onnx");
    let input = example("digits/samples/digit-00.npy");
    let job = [
        "run",
        "--no-wait",
        arg(&model),
        "--input",
        arg(&input),
        "--no-trial",
        "--fuel-limit",
        "100000000",
    ];
    let transfer = ["account", "transfer", "client-1", "1PAL"];
    let args = if is_job { &job[..] } else { &transfer[..] };
    let paid = poll(WAIT_TIMEOUT, || {
        let output = run_on_testnet(cli, args);
        match (output.code, output.error_code().as_ref().map(ErrorCode::as_str)) {
            (0, _) => Some(()),
            // Retry: no node was available, or only the killed node has the job's files.
            (4, _) | (5, Some("job.blob_missing")) => None,
            // The payment is in doubt: it was sent, but its outcome is unknown.
            (9, _) => is_paid(cli, &output).then_some(()),
            (code, _) => panic!("exit {code}: {}", output.stderr),
        }
    });
    assert!(paid.is_some(), "{args:?} has not paid");
}

/// Finds out whether a payment in doubt was made, by running the command in the error's hint.
fn is_paid(cli: &Cli, output: &CommandOutput) -> bool {
    let hint = output.assert_error(9, "tx.in_doubt");
    let (_, show) = hint.rsplit_once("palisade ").unwrap();
    let show: Vec<&str> = show.split(' ').collect();
    let outcome = poll(WAIT_TIMEOUT, || match run_on_testnet(cli, &show).code {
        0 => Some(true),
        // The transaction was not found or was rejected.
        3 | 5 => Some(false),
        _ => None,
    });
    outcome.unwrap_or_else(|| panic!("{show:?} gave no outcome"))
}

/// Runs a client command that may use any node of the testnet.
fn run_on_testnet(cli: &Cli, args: &[&str]) -> CommandOutput {
    cli.run(&[&["--net", "payments"], args].concat())
}
