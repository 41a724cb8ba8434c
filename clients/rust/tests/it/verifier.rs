//! Goal: a recipient's verdict depends only on the file and on the sources that it trusts.

use std::fs;
use std::io::{BufRead as _, BufReader, Write as _};
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering};

use palisade_api::ErrorCode;
use palisade_protocol::history::Checkpoint;
use palisade_protocol::tiles::Tile;
use palisade_sdk::proof::{Proof, Report, note};
use palisade_sdk::{CheckpointSource, Mirror, Verifier};
use palisade_sdk_fixtures::chain::FakeChain;
use palisade_sdk_fixtures::example::{self, agreed, contested};
use palisade_sdk_fixtures::fake_node::{FakeNode, SharedChain, problem};

use crate::jobs::run;
use crate::payments::TwoNodes;

fn verifier(checkpoints: &[&str], histories: &[&str]) -> Verifier {
    Verifier {
        checkpoints: checkpoints.iter().map(|text| text.parse().unwrap()).collect(),
        histories: histories.iter().map(|text| text.parse().unwrap()).collect(),
        ..Verifier::default()
    }
}

fn verdict(verifier: &Verifier, proof: &Proof) -> &'static str {
    match verifier.verify(proof).report {
        Report::Proven(_) => "proven",
        Report::NotProven(failure) => failure.code(),
    }
}

/// A fork of the example chain with a job that never happened.
fn forgery() -> (FakeChain, Proof) {
    let mut fork = example::chain();
    fork.idle(20);
    let job = example::submit(&mut fork);
    fork.run_jobs(false);
    let proof = fork.proof(&job);
    (fork, proof)
}

#[test]
fn no_order_of_files_changes_a_verdict_or_the_paying_client() {
    let net = TwoNodes::start();
    net.chain.lock().rotate_keys();
    let node = &net.nodes[0];
    let old = agreed();
    let new = run(&net.client(&[node]));
    let (_, forged) = forgery();
    let cache = || {
        let files = fs::read_dir(net.state_dir().join("trusted")).unwrap();
        files.map(|file| fs::read(file.unwrap().path()).unwrap()).collect::<Vec<_>>()
    };
    let before = cache();
    let verifier = verifier(&[&node.url], &[]);
    for proof in [&forged, old.proof(), new.proven().proof(), &forged, old.proof()] {
        let expected = if *proof == forged { "other_history" } else { "proven" };
        assert_eq!(verdict(&verifier, proof), expected);
    }
    assert_eq!(cache(), before);
    run(&net.client(&[node]));
}

#[test]
fn a_bad_path_is_undecided_and_the_next_source_is_asked() {
    let net = TwoNodes::start();
    let forger = FakeNode::start(&SharedChain::new(forgery().0));
    net.chain.lock().rotate_keys();
    let newest = net.chain.lock().blocks[20].header.history.to_string();
    let [honest, down] = &net.nodes;
    down.state().is_down = true;
    let bad = verifier(&[&newest], &[&forger.url, &down.url, "no-such-folder"]);
    assert_eq!(verdict(&bad, agreed().proof()), "no_path");
    assert_eq!(bad.verify(agreed().proof()).source_errors.len(), 3);
    assert_eq!(bad.update(agreed().proof().clone()).unwrap_err().code, ErrorCode::ProofUndecided);
    let good = verifier(&[&newest], &[&forger.url, &down.url, &honest.url]);
    let updated = good.update(agreed().proof().clone()).unwrap();
    assert_eq!(verdict(&verifier(&[&newest], &[]), &updated), "proven");
}

#[test]
fn every_trusted_url_must_answer_and_include_the_job() {
    let net = TwoNodes::start();
    let (fork, forged) = forgery();
    let honest = &net.nodes[0];
    let forger = FakeNode::start(&SharedChain::new(fork));
    assert_eq!(verdict(&verifier(&[&forger.url], &[]), &forged), "proven");
    let both = verifier(&[&forger.url, &honest.url], &[]);
    assert_eq!(verdict(&both, &forged), "early_checkpoint");
    honest.state().is_down = true;
    let problem = both.verify(&forged).proven().unwrap_err();
    assert_eq!(problem.code, ErrorCode::ProofUndecided);
    assert!(problem.detail.contains(&honest.url), "{problem}");
}

#[test]
fn a_trusted_url_that_is_a_few_blocks_behind_is_asked_again() {
    let net = TwoNodes::start();
    let is_behind = AtomicBool::new(true);
    let early = agreed().proof().checkpoint().to_string();
    net.nodes[0].lie("/checkpoint", move |_, response| {
        if is_behind.swap(false, Ordering::Relaxed) {
            (200, early.clone().into())
        } else {
            response
        }
    });
    assert_eq!(verdict(&verifier(&[&net.nodes[0].url], &[]), contested().proof()), "proven");
}

#[test]
fn a_trusted_url_needs_https_or_loopback() {
    for good in
        ["https://a.example/mirror", "http://127.1.2.3:80", "http://[::1]", "http://localhost"]
    {
        assert_eq!(good.parse::<CheckpointSource>().unwrap().to_string(), good);
    }
    for bad in [
        "",
        ".",
        "7:ab",
        "file:///checkpoint",
        "http://10.0.0.1",
        "http://localhost.example",
        "http://127.0.0.1.example",
        "http://127.0.0.1:80@a.example",
        "https://a.example@b.example",
        "http://a.example#@localhost/verify",
        "http://10.0.0.1/verify?https://a.example",
    ] {
        assert_eq!(bad.parse::<CheckpointSource>().unwrap_err().code, ErrorCode::CheckpointInvalid);
    }
}

#[test]
fn the_address_of_the_verifier_page_stands_for_its_server() {
    for (address, server) in [
        ("https://a.example/proofs/index.html?from=mail#top", "https://a.example/proofs"),
        ("https://a.example/proofs/verify.html", "https://a.example/proofs"),
        ("https://a.example/proofs/#a/index.html", "https://a.example/proofs/"),
        ("https://a.example/my-index.html", "https://a.example/my-index.html"),
        ("https://index.html", "https://index.html"),
    ] {
        assert_eq!(address.parse::<CheckpointSource>().unwrap().to_string(), server);
    }

    let net = TwoNodes::start();
    // The proof then needs a path, which the same address must supply.
    net.chain.lock().idle(3);
    let node = &net.nodes[0];
    node.replace("/verify", 404, b"");
    let newest = net.chain.lock().checkpoint().to_string();
    for page in ["verify", "verify/", "verify?from=mail#top", "verify.html#top"] {
        let address = format!("{}/{page}", node.url);
        assert_eq!(verdict(&verifier(&[&address], &[]), agreed().proof()), "proven", "{page}");
        let by_path = verifier(&[&newest], &[&address]);
        assert_eq!(verdict(&by_path, agreed().proof()), "proven", "{page}");
    }
}

#[test]
fn a_site_in_a_folder_named_verify_is_not_taken_for_the_page_of_a_node() {
    let net = TwoNodes::start();
    let of_site = Checkpoint { size: 1, ..net.chain.lock().checkpoint() };
    net.nodes[0].replace("/verify/v1", 404, b"");
    net.nodes[0].replace("/verify/checkpoint", 200, of_site.to_string().as_bytes());
    let source: CheckpointSource = format!("{}/verify", net.nodes[0].url).parse().unwrap();
    assert_eq!(source.fetch().unwrap(), of_site);
}

#[test]
fn a_redirect_or_an_endless_response_is_not_a_checkpoint() {
    let net = TwoNodes::start();
    let url = &net.nodes[0].url;
    let line = net.chain.lock().checkpoint();
    for head in [format!("302 .\r\nLocation: {url}/v1/history/checkpoint"), "200 .".to_owned()] {
        let server = TcpListener::bind("127.0.0.1:0").unwrap();
        let source = format!("http://{}", server.local_addr().unwrap());
        std::thread::spawn(move || {
            for mut stream in server.incoming().flatten() {
                BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
                write!(stream, "HTTP/1.1 {head}\r\nConnection: close\r\n\r\n{line}").unwrap();
                while head.starts_with("200") && stream.write_all(&[b' '; 4096]).is_ok() {}
            }
        });
        let problem = source.parse::<CheckpointSource>().unwrap().fetch().unwrap_err();
        assert!(problem.detail.contains("serves no checkpoint"), "{problem}");
    }
}

#[test]
fn a_mirror_publishes_only_what_extends_the_past_and_has_its_tiles() {
    let net = TwoNodes::start();
    let dir = tempfile::tempdir().unwrap();
    let client = net.client(&[&net.nodes[0]]);
    let folder = dir.path().join("site");
    let seal = |checkpoint: Checkpoint| {
        assert!(Tile::all(checkpoint.size).all(|tile| folder.join(tile.to_string()).is_file()));
        Ok(note::text("audit.example", checkpoint) + "\n— audit.example AAAA\n")
    };
    let mut mirror = Mirror::new(&folder, None);
    let first = mirror.update(&client, seal).unwrap().checkpoint;
    net.chain.lock().idle(3);
    mirror.update(&client, seal).unwrap();
    // Somebody may still hold the first checkpoint.
    assert!(folder.join(format!("tile/0/000.p/{}", first.size)).exists());
    net.chain.lock().idle(300);
    mirror.update(&client, seal).unwrap();
    fs::remove_dir_all(&folder).unwrap();
    let last = mirror.update(&client, seal).unwrap().checkpoint;
    let by_folder = verifier(&[&first.to_string(), &last.to_string()], &[folder.to_str().unwrap()]);
    assert_eq!(verdict(&by_folder, agreed().proof()), "proven");

    let empty = dir.path().join("empty");
    for (published, code) in [
        (Checkpoint { root: last.root, ..first }, ErrorCode::ChainOther),
        (Checkpoint { root: first.root, ..last }, ErrorCode::ChainOther),
        (Checkpoint { size: last.size + 1, ..last }, ErrorCode::HistoryUnknown),
    ] {
        let refused = Mirror::new(&empty, Some(published)).update(&client, seal);
        assert_eq!((refused.unwrap_err().code, empty.exists()), (code, false));
    }
}

#[test]
fn a_mirror_is_verified_incremental_and_enough_to_prove_a_job() {
    let net = TwoNodes::start();
    let dir = tempfile::tempdir().unwrap();
    let [liar, honest] = &net.nodes;
    let line = |checkpoint: Checkpoint| Ok(checkpoint.to_string());
    let mirror =
        |nodes: &[&FakeNode]| Mirror::new(dir.path(), None).update(&net.client(nodes), line);
    let by_folder = |checkpoint: Checkpoint| {
        let verifier = verifier(&[&checkpoint.to_string()], &[dir.path().to_str().unwrap()]);
        verdict(&verifier, agreed().proof())
    };
    let first = mirror(&[honest]).unwrap().checkpoint;
    net.chain.lock().idle(300);
    for tile in ["/tile/0/000", "/tile/0/001"] {
        liar.lie(tile, |_, (status, bytes)| (status, vec![0; bytes.len()]));
        assert_eq!(mirror(&[liar]).unwrap_err().code, ErrorCode::ProofFalse);
        assert_eq!(by_folder(first), "proven");
    }
    let second = mirror(&[liar, honest]).unwrap().checkpoint;
    assert!(!dir.path().join("tile/0/000.p").exists());
    assert_eq!([first, second].map(by_folder), ["proven"; 2]);
    assert_eq!(mirror(&[honest]).unwrap().tiles_written, 0);

    // Nobody writes to this pipe.
    let full = dir.path().join("tile/0/000");
    fs::remove_file(&full).unwrap();
    assert!(std::process::Command::new("mkfifo").arg(&full).status().unwrap().success());
    assert_eq!(by_folder(second), "no_path");
    assert_eq!((mirror(&[honest]).unwrap().tiles_written, by_folder(second)), (1, "proven"));

    fs::write(dir.path().join("checkpoint"), forgery().0.checkpoint().to_string()).unwrap();
    assert_eq!(mirror(&[honest]).unwrap_err().code, ErrorCode::ChainOther);
    // A web server with static files is a source too.
    honest.lie("/path", |_, _| problem(ErrorCode::ApiNotFound));
    let served = verifier(&[&format!("{}/v1/history", honest.url)], &[]);
    assert_eq!(verdict(&served, agreed().proof()), "proven");
}
