//! Registry of all error codes, shared by the API, the command line and `palisade explain`.

use std::fmt;

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use crate::exit::Exit;

/// What an [`ErrorCode`] means.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ErrorInfo {
    /// HTTP status of an API response with this error. The client takes 4xx, except 429, as proof
    /// that the node has not accepted the request. Errors that only a command raises have a status
    /// too, because every `Problem` carries one.
    pub status: u16,
    /// Exit code of a command that fails with this error.
    pub exit: Exit,
    pub title: &'static str,
    /// What to do next, if possible with a command.
    pub hint: &'static str,
}

/// Description of all [`ErrorCode::LEDGER_RULES`].
const LEDGER_RULE: ErrorInfo = ErrorInfo {
    status: 422,
    exit: Exit::Rejected,
    title: "The ledger refuses this transaction",
    hint: "The detail names the violated rule and the values involved.",
};

/// Description of [`ErrorCode::Other`].
const OTHER: ErrorInfo =
    ErrorInfo { status: 422, exit: Exit::Rejected, title: "Refused", hint: "The detail says why." };

macro_rules! registry {
    (
        described { $($name:ident $code:literal $status:literal $exit:ident $title:literal $hint:literal;)* }
        ledger_rules { $($rule:ident $rule_code:literal;)* }
    ) => {
        /// Stable identifier of an error. Its text form is usually `area.cause`.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum ErrorCode {
            $(#[doc = concat!("`", $code, "`")] $name,)*
            $(#[doc = concat!("`", $rule_code, "`, a rule of the ledger")] $rule,)*
            /// A code that this release does not know, from a node of another release.
            Other(UnknownCode),
        }

        impl ErrorCode {
            /// The codes with a description of their own, in alphabetical order.
            pub const DESCRIBED: &'static [Self] = &[$(Self::$name),*];
            /// The codes of the ledger that share one description, in alphabetical order.
            pub const LEDGER_RULES: &'static [Self] = &[$(Self::$rule),*];

            /// Looks up the text form of a code; `None` if this release does not know it.
            #[must_use]
            pub fn find(code: &str) -> Option<Self> {
                match code {
                    $($code => Some(Self::$name),)*
                    $($rule_code => Some(Self::$rule),)*
                    _ => None,
                }
            }

            /// The text form, such as `job.unknown`.
            #[must_use]
            pub fn as_str(&self) -> &str {
                match self {
                    $(Self::$name => $code,)*
                    $(Self::$rule => $rule_code,)*
                    Self::Other(code) => code.as_str(),
                }
            }

            /// The HTTP status, exit code, title and hint of the code.
            #[must_use]
            pub const fn info(&self) -> ErrorInfo {
                match self {
                    $(Self::$name => {
                        ErrorInfo { status: $status, exit: Exit::$exit, title: $title, hint: $hint }
                    })*
                    $(Self::$rule)|* => LEDGER_RULE,
                    Self::Other(_) => OTHER,
                }
            }
        }
    };
}

registry! {
    // Variant, code, HTTP status, exit code, title and hint.
    described {
        AccountMalformed "account.malformed" 400 Usage "Invalid account address" "An address begins with pal1. On local chains, the names of `palisade testnet status --accounts` work too.";
        ApiAddress "api.address" 400 Usage "Invalid URL of a node" "Write it as palisade --api http://127.0.0.1:8645, or with https:// if the node has a certificate.";
        ApiBadRequest "api.bad_request" 400 Usage "Malformed request" "The detail says what is wrong; `palisade COMMAND --help` describes the arguments.";
        ApiBodyTooLarge "api.body_too_large" 413 Usage "The request body is too large" "Send less at once; blobs are sent in chunks of 256 KiB, as `palisade model push FILE` does.";
        ApiContentType "api.content_type" 415 Usage "Unsupported content type" "Send Content-Type: application/json or application/octet-stream.";
        ApiCrossSite "api.cross_site" 403 Refused "Cross-site request rejected" "Send it from a program or from a page that this node serves; a proxy must not change the Host header.";
        ApiForbidden "api.forbidden" 403 Refused "Not allowed on this listener" "Administration needs the node's unix socket: on the node's host, run palisade --home HOME.";
        ApiHeadTooLarge "api.head_too_large" 431 Usage "The request headers are too large" "Send at most 48 headers and 8 KiB in total, with a target of at most 2 KiB.";
        ApiHost "api.host" 421 Usage "Unknown name in the Host header" "Add the name to `api.authorities` in node.toml, then run palisade node check --config-only.";
        ApiLengthRequired "api.length_required" 411 Usage "Missing Content-Length header" "Send the length of the body; chunked bodies are not supported.";
        ApiMethod "api.method" 405 Usage "Method not allowed" "The Allow header lists the methods of this path.";
        ApiNotFound "api.not_found" 404 NotFound "Unknown path" "This release may not have it; GET /v1/status exists on every node.";
        ApiNotReady "api.not_ready" 503 Unavailable "The node is not in sync with the chain" "Wait, or use another node with palisade --api URL; palisade status --why shows what is missing.";
        ApiOverloaded "api.overloaded" 503 Unavailable "The node is overloaded" "Try again in a moment; palisade status shows the state of the node.";
        ApiRate "api.rate" 429 Unavailable "Too many requests" "Wait for the time in Retry-After, then send requests at a lower rate.";
        ApiScheme "api.scheme" 502 Unavailable "Wrong scheme: the node uses http:// where the URL has https://, or the reverse" "Use the other scheme in palisade --api URL.";
        ApiTimeout "api.timeout" 504 Unavailable "The node did not respond in time" "Try again; `palisade status` shows whether the node responds.";
        ApiUnreachable "api.unreachable" 503 Unavailable "The node is unreachable" "Start your node with `palisade node run`, or select another with --api. For a local testnet: `palisade testnet up --detach`.";
        ApiUntrusted "api.untrusted" 502 Unavailable "The node's certificate is not trusted" "Use palisade --ca FILE with a copy of the node's HOME/tls/ca.pem. The certificate must contain the host of the URL (palisade node certs --name HOST). If it has expired, palisade node check on the node's host says why.";
        AuditBroken "audit.broken" 500 CheckFailed "The audit log does not verify" "Copy the whole directory before anything else; then compare with palisade node audit COPY.";
        AuditErased "audit.erased" 422 OnlyErased "The only gaps are erased records" "Nobody can tell an erased record from a hidden one, so ask for the reason of each. palisade audit with --report lists them.";
        AuditFailed "audit.failed" 422 CheckFailed "The audit has findings" "Ask for the missing records, and for an explanation of the other findings. palisade audit with --report lists them.";
        AuditMissing "audit.missing" 404 NotFound "No audit log found" "Give its directory: palisade node audit HOME/data/audit.";
        AuditUndecided "audit.undecided" 422 Undecided "The audit could not be completed" "The detail says what is missing. Usually it is a checkpoint from after the period, from a source that you trust: palisade audit EXPORT --checkpoint URL.";
        AuditUnknown "audit.unknown" 404 NotFound "The audit log has no such record, or no checkpoint covers it yet" "New records get a checkpoint within ten seconds; palisade node audit counts the records of a log.";
        AuthBadSignature "auth.bad_signature" 401 Refused "The request's signature does not verify" "Sign exactly the signature base of RFC 9421, with the key that keyid names.";
        AuthExpired "auth.expired" 401 Refused "The request's signature is not valid at this time" "Compare your clock with the Date header, then sign again.";
        AuthForm "auth.form" 401 Refused "Malformed signature headers" "The Accept-Signature header of the response shows the expected form.";
        AuthNode "auth.node" 401 Refused "The request is signed for another node, or for an earlier run of this one" "Sign again, with the Palisade-Node header of this response.";
        AuthReplay "auth.replay" 401 Refused "The nonce of the signature was used before" "Sign again with a new nonce.";
        AuthRequired "auth.required" 401 Refused "A signed request is required" "Sign it with a wallet or session key; the Accept-Signature header shows the expected form.";
        AuthRole "auth.role" 403 Refused "The key that signed has no access" "Sign with a wallet key that has an account, or with a validator's session key.";
        BackupDamaged "backup.damaged" 422 CheckFailed "The backup is damaged" "Use another copy or an older backup, or start from the peers: palisade node restore --from-peers. If nobody else has the chain, palisade node restore DIR --force takes what is intact.";
        BlobAssembling "blob.assembling" 503 Unavailable "The node has all chunks, and is still verifying the file" "Send the manifest again in a second, as `palisade model push` does.";
        BlobDigest "blob.digest" 422 Rejected "The content does not match its SHA-256 digest" "Hash what you send: PUT /v1/blobs/<sha256 of the body>, as palisade model push FILE does.";
        BlobMissing "blob.missing" 404 NotFound "This node does not store the blob" "Ask another node, or upload it first with `palisade model push`.";
        BlobNoSpace "blob.no_space" 507 Unavailable "The node has no space for the blob" "Use another node (palisade --api URL), or ask the operator to free disk space or raise `storage.blobs` in node.toml.";
        BlobQuota "blob.quota" 429 Unavailable "This account has uploaded too many bytes that no job or registered model uses" "Use them with `palisade run` or `palisade model push`, or wait an hour.";
        BlockPruned "block.pruned" 404 NotFound "The block was pruned on this node" "Ask a node that keeps older blocks: palisade --api URL.";
        BlockUnknown "block.unknown" 404 NotFound "Unknown block" "palisade status shows the height of the node.";
        ChainOther "chain.other" 409 Config "The node is on another chain" "Select the right node with palisade --api URL, or the right home with palisade --home HOME.";
        CheckActive "check.active" 503 CheckFailed "The validator's stake is not active yet" "Keep the node running: it activates its stake by itself, on a members' chain after it has fetched the models. palisade status --validator shows the progress.";
        CheckAttested "check.attested" 503 CheckFailed "Workers are missing their seats" "Check the CPU limit, memory and link of the worker that misses seats, as listed by palisade status --why on the node's host. If none stands out, read the broker's log, or add workers.";
        CheckAvailable "check.available" 503 CheckFailed "The chain shows the validator as unavailable for jobs" "Keep the node running. Its next report makes it available, if no other check of palisade status --why fails.";
        CheckBroker "check.broker" 503 CheckFailed "The node cannot use the broker of its workers" "palisade node check on the node's host names the cause and the remedy. The node keeps voting.";
        CheckChainTime "check.chain_time" 503 CheckFailed "The chain's time is ahead of this clock" "If this clock is wrong, synchronise it. Otherwise the validators' clocks were ahead: blocks continue, and the chain's time stands still until the clocks reach it. palisade status --why shows how long.";
        CheckClock "check.clock" 503 CheckFailed "The clock is off" "Synchronise it (chrony, systemd-timesyncd), then palisade status --why.";
        CheckCommitAge "check.commit_age" 503 CheckFailed "No block was committed for too long" "palisade chain validators shows who has voted last; the operators of the missing nodes must start them (docs/operations/chain-stopped.md).";
        CheckConformance "check.conformance" 503 CheckFailed "This node's engine gives other results than the chain requires, or is too slow" "Run palisade node check. Use the release of the chain's protocol version, or a faster host; the node still votes.";
        CheckDisk "check.disk" 503 CheckFailed "The disk is nearly full" "Free space on the volume of the home's data directory, or lower `storage.reserve` in node.toml; then palisade node check.";
        CheckDoppelganger "check.doppelganger" 503 CheckFailed "Checking that no other host signs with this node's key" "Nothing to do: the check ends by itself. palisade status --watch.";
        CheckExpelled "check.expelled" 503 CheckFailed "The member was expelled" "Stop the node. Its stake returns to the operator's account after the unbonding period: palisade status --validator. Coming back needs a new vote, and a home with new keys: palisade --home NEW join INVITATION.";
        CheckHeldSlash "check.held_slash" 503 CheckFailed "The validator has a held slash" "Find the cause before the hold ends: palisade status --validator names the job, and palisade job show JOB shows the answers. The others can cancel a slash for a fault of the engine (docs/operations/engine-fault.md).";
        CheckJail "check.jail" 503 CheckFailed "The validator is jailed or tombstoned" "palisade status --validator";
        CheckJobs "check.jobs" 503 CheckFailed "Too few validators can run jobs" "Call the operators of those validators: palisade status --why on their hosts prints the fix. One that has finished its maintenance runs palisade node drain --off.";
        CheckKeys "check.keys" 503 CheckFailed "This node lacks the keys with which the chain expects it to sign" "palisade status --validator shows whether new keys are about to take effect; palisade keys list shows those of this home.";
        CheckLeft "check.left" 503 CheckFailed "The validator has withdrawn its whole stake and left" "Its keys cannot register again. To return, use a home with new keys: palisade --home NEW join INVITATION.";
        CheckMemory "check.memory" 503 CheckFailed "This host has too little memory for a model" "A validator gets no seats for that model, and still serves smaller ones. Add memory, or raise the container's limit or `sandbox.memory` in node.toml; palisade node check shows the longest model that fits.";
        CheckModels "check.models" 503 CheckFailed "This processor cannot run models" "Use ARM64, or x86-64 with AVX2 and FMA (palisade node check); the node still votes.";
        CheckModelsMissing "check.models_missing" 503 CheckFailed "The validator lacks some of the chain's models" "Keep the node running: it fetches them from the other validators, and runs the jobs of the other models meanwhile. palisade model list shows them.";
        CheckNoModels "check.no_models" 503 CheckFailed "The validator has none of the chain's models" "Keep the node running: it fetches them from the other validators. If it has workers, one of them must be ready. palisade status --until earning waits for the first model.";
        CheckNotAdmitted "check.not_admitted" 503 CheckFailed "The operator is not a member that may validate" "palisade join INVITATION prints the application. Send it to the members, who vote with palisade member admit.";
        CheckPeers "check.peers" 503 CheckFailed "Too few peers" "Add a node that runs: palisade node peers --add HOST:PORT. palisade node check --config-only examines net.listen and net.persistent of node.toml.";
        CheckPruned "check.pruned" 503 CheckFailed "The peers no longer have the blocks that this node needs" "Waiting does not help. Get a recent checkpoint from somebody you trust (palisade chain checkpoint), stop the node, run palisade node restore --from-peers --checkpoint SIZE:ROOT, and start it.";
        CheckQuiesce "check.quiesce" 503 CheckFailed "The node is drained: it takes no new jobs" "palisade node drain --off";
        CheckRefused "check.refused" 503 CheckFailed "The members' nodes do not accept this node" "Check its clock, and ask a member whether you are still one. For access of three weeks, get a line from palisade member invite, and run palisade join INVITATION --pass-only. A full node needs a member's wallet to stay, and a sentry its validator (docs/operations/networking.md#passes).";
        CheckRegistered "check.registered" 503 CheckFailed "No validator is registered with this node's keys" "palisade join INVITATION registers a new one, or palisade join --unsigned FILE if its key is offline; palisade validator rotate --takeover moves yours here from a host that is lost.";
        CheckRegistry "check.registry" 503 CheckFailed "The registered models do not fit on this node" "The validator gets few seats for models that it does not store. Raise `storage.blobs` in node.toml, or grow the volume of the data directory; then palisade node check.";
        CheckReplaced "check.replaced" 503 CheckFailed "Another host has taken over this validator" "Stop this node once the new keys are in effect (palisade status --validator). If you have not done this, the operator key is stolen.";
        CheckRightEnded "check.right_ended" 503 CheckFailed "The member's right to validate has ended" "The validators must vote again: palisade join INVITATION prints the application. A node that was registered before needs a home with new keys, and the operator's key: palisade keys import --role operator.";
        CheckSandbox "check.sandbox" 503 CheckFailed "The sandbox is not available" "palisade node check --sandbox";
        CheckSentries "check.sentries" 503 CheckFailed "This validator gets nothing from its sentries" "Run palisade status on each sentry. If they are healthy, compare net.sentries here with their addresses and their net.private_peer_ids; palisade node check --config-only.";
        CheckSentryLost "check.sentry_lost" 503 CheckFailed "A sentry of this validator is not connected" "palisade status --peers lists those that are. Start the missing one, or remove it from net.sentries.";
        CheckSigner "check.signer" 503 CheckFailed "The remote signer does not sign" "palisade status --signer on the node's host names the cause and the remedy, and so does signer_failed in the node's log. The node keeps following the chain. After a break-in at the node, you need a new signer home and key: docs/operations/signer.md#after-a-break-in.";
        CheckSignerAhead "check.signer_ahead" 503 CheckFailed "The watermark taken from the signer is far ahead of the chain" "A thief on an earlier node may have moved it. Never lower it. Set up a new signer home and key, and a new home for this node with palisade init: docs/operations/signer.md#after-a-break-in.";
        CheckSigning "check.signing" 503 CheckFailed "This validator is not signing blocks" "If no other check of palisade status --why fails, the node signs again within 20 blocks; otherwise fix that check.";
        CheckStake "check.stake" 503 CheckFailed "The validator has too little stake to vote" "palisade validator bond AMOUNT";
        CheckSync "check.sync" 503 CheckFailed "The node is not in sync with the chain" "Wait; `palisade status --watch` shows the progress.";
        CheckTurns "check.turns" 503 CheckFailed "The validator misses its turns to propose a block" "Each miss delays the chain, and costs the validator its next turns, but it still votes and runs jobs. Check that the clock is not ahead (timedatectl), then the load, the disk and the uplink: palisade node check. After a repair, this check fails until the validator builds blocks again; palisade status --why shows the wait.";
        CheckValidators "check.validators" 503 CheckFailed "A validator does not vote, or cannot be reached from here" "Keep this node running, and call that operator: palisade status --why on its host prints the fix. If it votes but cannot be reached, one of you must open the port of net.listen or run a sentry; palisade status --peers lists the connections.";
        CheckVersion "check.version" 503 CheckFailed "Most connected validators run a release for a newer protocol" "palisade gov show prints the upgrade; palisade node upgrade FILE puts its release in place.";
        CheckWatermark "check.watermark" 503 CheckFailed "The node has lost the blocks or the log of its last votes" "It signs again once the chain has passed that height: palisade status --until earning. Do not touch the sign-state. If the chain needs this vote, follow docs/operations/chain-stopped.md.";
        CheckWorkers "check.workers" 503 CheckFailed "No worker can take a seat" "Start palisade node worker. If one runs, its log says what is wrong, and palisade status on the node's host lists refused workers.";
        CheckpointInvalid "checkpoint.invalid" 400 Usage "Invalid checkpoint" "Give SIZE:ROOT, as palisade chain checkpoint prints it, or the https:// URL of a source that you trust. Plain HTTP is accepted only on loopback.";
        CheckpointNeeded "checkpoint.needed" 503 Unavailable "The client cannot tell who the chain's validators are now" "Ask an operator that you trust to run palisade chain checkpoint, and add --checkpoint SIZE:ROOT to your command. The URL of its node works too, with HTTPS or on loopback.";
        CodeUnknown "code.unknown" 404 NotFound "Unknown error code" "palisade explain all";
        ConfigChain "config.chain" 422 Config "The configuration does not fit the chain" "The detail names the value. Development keys and chains work on loopback only. Then palisade node check --config-only.";
        ConfigInvalid "config.invalid" 422 Config "The configuration is invalid" "Correct the value that the detail names, then palisade node check --config-only; palisade node print default-config prints every key.";
        ConfigPlain "config.plain" 422 Config "Unencrypted listeners are allowed on loopback only" "palisade node certs creates a certificate for API and metrics. Otherwise listen on 127.0.0.1, or set allow_plain = true behind a TLS proxy.";
        DemoDown "demo.down" 503 Unavailable "The demo's testnet did not stop" "palisade testnet down --name demo.";
        DemoFalse "demo.false" 422 CheckFailed "A check of the demo failed" "palisade testnet logs; the demo's files are kept.";
        DemoStart "demo.start" 503 Unavailable "The demo could not start" "palisade node check --sandbox.";
        DemoTimeout "demo.timeout" 503 CheckFailed "The demo ran out of time" "Raise the timeout: palisade demo --timeout 5m; palisade demo --help.";
        DoctorFailed "doctor.failed" 500 CheckFailed "A check failed" "Each failed row names its remedy; then run palisade node check again.";
        EvidenceUnknown "evidence.unknown" 404 NotFound "Unknown evidence" "palisade chain slashes";
        FaucetEmpty "faucet.empty" 503 Unavailable "The faucet is empty or not configured on this node" "Use another node of the testnet: palisade account faucet --api URL.";
        FaucetLocalOnly "faucet.local_only" 403 Refused "Only local chains have a faucet" "Ask another account for a transfer: palisade account transfer.";
        FileExists "file.exists" 409 Rejected "The file already exists" "Give another name, or move the file away; nothing was changed.";
        FileUnreadable "file.unreadable" 404 NotFound "A file cannot be read or written" "Check the path and its permissions.";
        GenesisEntry "genesis.entry" 422 Config "Invalid genesis entry for this chain" "Ask the founder who made it for a new entry: palisade chain genesis entry RULES --self-bond AMOUNT.";
        GovBadAction "gov.bad_action" 422 Rejected "The proposal is invalid" "palisade chain show --params prints the current values and limits, and palisade gov show the upgrade and the pause.";
        GovNotActive "gov.not_active" 422 Rejected "This validator cannot propose" "palisade status --validator shows why it is not in the set. Any other operator can propose instead.";
        GovNotGuardian "gov.not_guardian" 422 Rejected "This account cannot pause" "palisade gov show prints the guardian. Without one, the validators pause: palisade gov propose --pause.";
        GovNotOpen "gov.not_open" 422 Rejected "The proposal takes no votes" "palisade gov show";
        GovNotVoter "gov.not_voter" 422 Rejected "This account has no vote on the proposal" "palisade gov show ID lists the validators whose operators vote.";
        GovProposalOpen "gov.proposal_open" 422 Rejected "The validator has too many open proposals" "palisade gov show ID says when it closes. Any other operator can propose meanwhile.";
        GovUnknown "gov.unknown" 404 NotFound "Unknown proposal" "palisade gov show";
        HaltDivergence "halt.divergence" 500 Diverged "This node's state differs from the chain's" "Install the release that the other validators run, then palisade node run: it rebuilds its state.";
        HaltDoppelganger "halt.doppelganger" 500 Doppelganger "Another host signs with this validator's key" "Find that host, and stop it before you start this one. If you cannot, follow docs/operations/recovery.md#my-host-died. run/halt.json has the evidence. Do not delete the sign-state.";
        HaltFork "halt.fork" 500 Fork "Two blocks of one height are both certified" "Do not restart. Tell the other operators, and follow docs/reference/errors.md. run/halt.json has the evidence. Do not delete the sign-state.";
        HaltInvariant "halt.invariant" 500 Invariant "A rule of the ledger or of consensus is broken" "This is a bug: report it with the log. run/halt.json has the evidence. Do not delete the sign-state.";
        HaltOwnEvidence "halt.own_evidence" 500 OwnEvidence "This validator's key has signed twice" "Stop every host that has the key, and follow docs/reference/errors.md. run/halt.json has the evidence. Do not delete the sign-state.";
        HaltSignState "halt.sign_state" 500 SignState "The sign-state forbids this node to sign" "docs/reference/errors.md says what to do. run/halt.json has the evidence. Do not delete the sign-state.";
        HaltStuck "halt.stuck" 500 Panic "A part of the node has crashed or is stuck" "A restart recovers: palisade node run. If it happens again, report it with the log.";
        HistoryMissing "history.missing" 404 Unavailable "The node does not have this part of the history yet" "It fetches the tiles from its peers; palisade status shows how many are missing. Try again later, or ask another node or a mirror.";
        HistoryStatementsMissing "history.statements_missing" 404 NotFound "The node lacks the statements of a part of the period" "It has deleted them, or has yet to fetch them from its peers; palisade status shows how many it seeks. Try again later, or ask another member's node: palisade --api URL. Its operator can add them from a backup: see docs/operations/history.md#fill-a-gap.";
        HistoryUnknown "history.unknown" 404 NotFound "The node's history has not reached this size" "palisade status shows the node's newest checkpoint. If the node is behind, wait or ask another one.";
        HomeExists "home.exists" 409 Rejected "The home directory already exists" "Select another with palisade --home HOME; nothing was changed.";
        HomeMissing "home.missing" 404 NotFound "The home directory does not exist" "palisade join INVITATION for a validator, or palisade init --chain GENESIS --genesis-hash HEX --role client for a home that runs no node.";
        IdAmbiguous "id.ambiguous" 409 NotFound "Several ids begin with these digits" "Give more digits: palisade job list.";
        InputRefused "input.refused" 422 Rejected "The input does not fit the model" "`palisade model show MODEL` shows its task, and the names, types and shapes of its inputs. For tensors, save arrays with numpy.save and give each as FILE.npy, or as NAME=FILE.npy if the model has several inputs.";
        Internal "internal" 500 Unexpected "Unexpected error" "This is a bug: report it with the request id and the log.";
        JobBlobMissing "job.blob_missing" 422 Rejected "The node does not store the job's input" "Upload the input to the node that gets the job, as `palisade run` does.";
        JobFailed "job.failed" 422 JobFailed "The job failed, and its requests have no responses" "palisade job show JOB";
        JobHopeless "job.hopeless" 422 JobFailed "The job would end without a result" "The detail gives the reason; docs/reference/models.md lists what is supported. Nothing was sent. `palisade run --local` tries a model for free.";
        JobInDoubt "job.in_doubt" 503 InDoubt "The job was submitted, but this command did not get its result" "Do not submit it again: palisade job watch JOB.";
        JobNoValidators "job.no_validators" 422 Rejected "Too few validators can run the job" "Try again when they are back; their operators find the cause with palisade status --why. A priority fee does not help. With palisade run --expiry BLOCKS, the job waits for them.";
        JobNotDecided "job.not_decided" 409 Unavailable "The job is not decided yet" "palisade job watch JOB";
        JobNotQueued "job.not_queued" 422 Rejected "The job cannot be cancelled" "Only a queued job can be, unless it is the next to start. palisade job show JOB shows its state and what it costs.";
        JobNotYours "job.not_yours" 422 Rejected "The job belongs to another client" "palisade job show JOB shows its client; select that key with --key.";
        JobPaused "job.paused" 422 Rejected "New jobs are paused" "palisade gov show prints until when. Results, refunds and transfers continue.";
        JobPriceLimit "job.price_limit" 422 Rejected "The job costs more than the limit allows" "The job was not sent. palisade run --estimate shows its price; raise the limit, or lower the fuel limit or the priority fee.";
        JobQueueFull "job.queue_full" 422 Rejected "The queue of jobs is full" "Nothing was charged. Try again later, or outbid the queue: palisade run --priority-fee auto.";
        JobUnknown "job.unknown" 404 NotFound "Unknown job" "palisade job list";
        KeyAmbiguous "key.ambiguous" 409 Refused "Several keys match" "palisade keys list, then select one with --key NAME.";
        KeyBomb "key.bomb" 422 Refused "The key file's key derivation needs too much work" "Do not use the file: no ordinary tool writes such parameters.";
        KeyDev "key.dev" 422 Config "Development keys work on local chains only" "palisade keys new --role ROLE";
        KeyExists "key.exists" 409 Refused "A key of this name already exists" "palisade keys list; choose another --name. Nothing was overwritten.";
        KeyMalformed "key.malformed" 422 Refused "The key file is malformed" "Restore it from a backup, or repeat palisade keys import for a mnemonic.";
        KeyMnemonic "key.mnemonic" 422 Refused "Invalid BIP-39 mnemonic" "Check the spelling and the order of the words, then palisade keys import again.";
        KeyMode "key.mode" 403 Refused "Other users can read the key file" "Run chmod 600 FILE, and chmod 700 on its directory.";
        KeyMoved "key.moved" 409 SignState "The key was exported and may be in use on another host" "To move the key back, export it on that host and import it here: palisade keys import --role consensus --keystore FILE.";
        KeyPassword "key.password" 403 Refused "The password is wrong" "Try again; nothing was changed.";
        KeyPasswordMissing "key.password_missing" 403 Refused "No password available" "Give --password-file FILE, set $CREDENTIALS_DIRECTORY, or run on a terminal.";
        KeyRemote "key.remote" 409 Refused "The key is at a remote signer" "This file has only the public key. palisade status --signer shows the signer, and palisade node signer IP:PORT connects one.";
        KeyRotating "key.rotating" 409 Refused "The last rotation of this key is not finished" "Keep the node running (palisade node run): it finishes the rotation, or gives it up if the chain has refused it. palisade status --validator shows from which height the new key signs.";
        KeyUnknown "key.unknown" 404 NotFound "Unknown key" "palisade keys list shows the keys of this home; palisade keys new or palisade keys import adds one.";
        ListingNotYours "listing.not_yours" 422 Rejected "This account cannot list under that name" "Sign with the member's own account, not with a wallet. palisade member list shows it.";
        ListingSuspended "listing.suspended" 422 Rejected "The listing is suspended" "Its member can confirm it with palisade model publish, after a new admission if it was expelled. Until then, use another listing: palisade model list --listed.";
        ListingTaken "listing.taken" 422 Rejected "The name is bound to a model" "A listing never changes. Give a new version a new name, such as loan-v8. palisade model list --listed shows all.";
        ListingUnknown "listing.unknown" 404 NotFound "Unknown listing" "palisade model list --listed";
        ListingWithdrawn "listing.withdrawn" 422 Rejected "The listing is withdrawn" "Its member has removed the model, and can list it again with palisade model publish. Until then, use another listing: palisade model list --listed.";
        LockHeld "lock.held" 409 SignState "Another process uses this home" "Stop the process that the detail names, or query it with palisade status.";
        MemberAddressTaken "member.address_taken" 422 Rejected "The account already belongs to a member" "Use a new key (palisade keys new), or let the wallet leave first: palisade member wallet --remove.";
        MemberMayNotValidate "member.may_not_validate" 422 Rejected "This account may not validate" "The validators must vote for it. palisade join prints an application, which each of them passes to palisade member admit.";
        MemberNoOffer "member.no_offer" 422 Rejected "The member has not added this wallet" "The member runs palisade member wallet --add ADDRESS first.";
        MemberNotAccount "member.not_account" 422 Rejected "Only a member's account can do this" "Sign with the account that palisade member list shows.";
        MemberRequired "member.required" 403 Rejected "Only members may use this chain" "Ask a member to add your account as a wallet (palisade member wallet --add), or for an invitation (palisade member invite).";
        MemberTooManyWallets "member.too_many_wallets" 422 Rejected "The member has too many wallets" "Remove one first: palisade member wallet --remove ADDRESS.";
        MemberUnknownWallet "member.unknown_wallet" 422 Rejected "The member has no such wallet" "palisade member list";
        MempoolFull "mempool.full" 503 Unavailable "The mempool is full" "Try again in a moment, or raise the fee.";
        MempoolReplaceFee "mempool.replace_fee" 422 Rejected "Another pending transaction has this nonce" "Wait for it (palisade account show), or pay a fee that is at least a tenth higher.";
        MempoolSignerFull "mempool.signer_full" 429 Unavailable "Too many pending transactions of this sender" "Wait until some are included: palisade account show.";
        MempoolSuperseded "mempool.superseded" 409 Rejected "This validator already has a pending transaction for the same purpose" "Nothing to do: the mempool keeps the newest report and activation of a validator, and one copy of its evidence.";
        ModelNeedsUpgrade "model.needs_upgrade" 422 Rejected "The model needs a newer protocol than the chain has" "Nothing was paid. palisade gov show prints the chain's protocol, which its validators can upgrade: docs/operations/upgrades.md. Until then, import the model with ranges=None: gaps are still refused, but any number is decided.";
        ModelNoDeposit "model.no_deposit" 422 Rejected "You have no deposit on this model" "With its file, palisade model push FILE makes one, and waits until it counts. Without the file, name a listing of the model: palisade model list --listed. palisade model list shows all deposits.";
        ModelNotReady "model.not_ready" 422 Rejected "Too few validators hold the model yet" "palisade model push FILE uploads it and waits until it is ready.";
        ModelNotRegistered "model.not_registered" 422 Rejected "The model is not registered" "palisade model push FILE";
        ModelPriceTooHigh "model.price_too_high" 422 Rejected "The fee and the deposit for the model are above the limit" "Both rise as the registry fills. To pay them: palisade model push FILE --max-price AMOUNT.";
        ModelPrivate "model.private" 403 Rejected "On this chain only validators get the file of a model" "Jobs need only its card, which anybody can read. To run the model yourself, ask its owner for the file.";
        ModelRefused "model.refused" 422 Rejected "The model cannot be run" "The detail names the graph node and the reason; docs/reference/models.md says what is supported and how to export it.";
        ModelRegistryFull "model.registry_full" 422 Rejected "The registry of models is full" "palisade model list shows the deposits and the last use of each model. palisade model remove MODEL frees the space of one on which only you have a deposit. A proposal can raise registry_bytes_max.";
        ModelTooLargeForHosts "model.too_large_for_hosts" 422 Rejected "Too few validators have the memory for this model" "Use a smaller model, or fewer bits: palisade model import SOURCE --precision int4.";
        ModelUnknown "model.unknown" 404 NotFound "Unknown model" "palisade model list";
        NodeDrainStopsJobs "node.drain_stops_jobs" 409 Rejected "Jobs would stop without this validator" "Nothing was changed. Wait until the others can run them (palisade chain validators), or accept that jobs wait: palisade node drain --force.";
        NodeStopping "node.stopping" 503 Unavailable "The node is stopping" "Use another node: palisade --api URL.";
        OutputRefused "output.refused" 422 Rejected "A job cannot return these outputs" "The detail lists the model's outputs. Choose up to 64 with one `--output-name NAME` each; `palisade chain show --params` prints output_bytes_max.";
        PortTaken "port.taken" 409 Unavailable "A port is already in use" "Stop the process that uses it, or choose another port in node.toml; palisade node check shows all ports.";
        ProofFalse "proof.false" 422 CheckFailed "The proof is false" "Do not rely on anything that it claims. If the job is your own, ask another node: palisade job watch JOB --proof FILE --api URL.";
        ProofInconclusive "proof.inconclusive" 422 Undecided "The proof is true, but it has a warning or shows no answer" "Read the warnings that palisade verify FILE prints. If the model is unconfirmed, add --model with its name, file or root.";
        ProofUndecided "proof.undecided" 422 Undecided "The proof is neither proven nor false" "The detail says what is missing. Usually it is a recent checkpoint from a source that you trust, never from the sender: palisade verify FILE --checkpoint URL.";
        QuorumAtRisk "quorum.at_risk" 409 Rejected "This would stop the chain" "Nothing was changed. Wait until the missing validators vote again (palisade chain validators), or add --force.";
        RecordsClaimed "records.claimed" 409 Rejected "Another job already has these requests" "Nothing was paid. Repeat the call with the same Idempotency-Key to get that job's answers.";
        RecordsDailyLimit "records.daily_limit" 429 Rejected "The daily spending limit is reached" "Nothing was paid. Wait for the next day in UTC, or raise the limit: palisade gateway --help.";
        RecordsDamaged "records.damaged" 500 Storage "The database of records is damaged" "Copy its files before anything else, then restore it from a backup. palisade database status shows where it is.";
        RecordsFull "records.full" 507 Storage "The disk of the database is full" "Free some space on it. Records can still be read and erased: palisade decisions erase --help.";
        RecordsJobOpen "records.job_open" 409 Unavailable "A job with a matching request has not ended" "Try again when it has ended. If its sender has stopped, palisade job watch JOB finishes it.";
        RecordsMissing "records.missing" 404 NotFound "No database of records found" "The first job creates it. Select another with palisade --database FILE or URL.";
        RecordsRetention "records.retention" 409 Config "The database has no retention period" "Say how long it keeps records: add --keep 10y or --keep forever, or run palisade database retention PERIOD.";
        RecordsSchema "records.schema" 409 Config "The database has the schema of another release" "If it is older, make a backup and run palisade database migrate. If it is newer, use a newer release.";
        RecordsUnavailable "records.unavailable" 503 Unavailable "The database of records is unavailable" "The detail says why. palisade database status tries it again.";
        RecordsUnknown "records.unknown" 404 NotFound "The database has no such record" "palisade decisions find lists the records, and palisade --database FILE or URL selects another database.";
        RecordsUnsupported "records.unsupported" 503 Config "This PostgreSQL cannot keep the records" "It must be version 14 or newer, and a pooler must be in session mode. palisade database status tries it again.";
        RecordsVacuumIncomplete "records.vacuum_incomplete" 503 Unavailable "Old versions of rows may remain" "End what the detail names, or wait for it, then repeat palisade database vacuum.";
        RequestFailed "request.failed" 422 JobFailed "The job ran, but a request has no answer" "The detail has the error with which validators answered it. The job was paid for; `palisade run --local` tries a request for free and says more.";
        SandboxAttackSucceeded "sandbox.attack_succeeded" 500 CheckFailed "The sandbox did not stop an attack" "Do not run jobs on this host; palisade node check --sandbox.";
        SandboxTierTooLow "sandbox.tier_too_low" 503 CheckFailed "The sandbox lacks an isolation layer" "palisade node check --sandbox";
        SignStateExists "sign_state.exists" 409 SignState "The sign-state already exists" "It is never overwritten. palisade node sign-state shows it.";
        SignStateExported "sign_state.exported" 409 SignState "The export is not newer than this node's sign-state" "Export on the host that had the key last, then palisade keys import; add --unused only if no other host has used the key since it left this one.";
        SignStateMalformed "sign_state.malformed" 422 Refused "Malformed export of a consensus key" "Export it again on its former host: palisade keys export NAME --role consensus --to FILE.";
        SignStateMissing "sign_state.missing" 409 SignState "The consensus key has no sign-state" "For a key that has never signed: palisade node sign-state --init-at 0. If the sign-state was lost, follow docs/operations/recovery.md#my-host-died.";
        SignStateOtherKey "sign_state.other_key" 409 SignState "The sign-state belongs to another consensus key" "palisade keys list and palisade node sign-state name the keys; nothing was changed.";
        SignerRefused "signer.refused" 409 Refused "The signer refuses" "Run palisade-signer check on its host, and read its log. palisade status --signer shows what it has signed last.";
        SignerToken "signer.token" 503 Unavailable "The signer cannot use its PKCS#11 token" "Check that the device is connected, and [pkcs11] in signer.toml. palisade-signer check tries it on the signer's host, and palisade status --signer from the node.";
        SignerUnreachable "signer.unreachable" 503 Unavailable "The signer cannot be reached" "Check that palisade-signer runs, and that the firewalls let the node reach its port. palisade status --signer tries again.";
        StakingAlreadyActive "staking.already_active" 422 Rejected "All stake is already active" "Nothing to do: the node activates new stake by itself. `palisade status --why` shows what it waits for.";
        StakingAlreadyOperator "staking.already_operator" 422 Rejected "This account operates a validator already" "palisade validator rotate --takeover moves it to this host; palisade validator bond AMOUNT adds to its stake.";
        StakingBelowMinBond "staking.below_min_bond" 422 Rejected "The bond would be below the minimum" "Keep at least self_bond_min bonded, which palisade chain show --params prints; 1 PAL is 1,000,000 upal. To leave for good, withdraw everything: palisade validator unbond --all.";
        StakingChangeTooSmall "staking.change_too_small" 422 Rejected "The change of stake is too small" "Bond or unbond a larger amount. palisade status --validator shows the stake.";
        StakingEarnsNothing "staking.earns_nothing" 409 Rejected "This stake would earn nothing" "Nothing was paid. palisade status --validator shows why the validator is not active; to bond anyway, add --force.";
        StakingGone "staking.gone" 422 Rejected "The validator has left" "Its operator can return from a home with new keys, which takes a new vote on a members' chain: palisade --home NEW join INVITATION.";
        StakingJailed "staking.jailed" 422 Rejected "The jail period has not ended" "palisade status --validator shows when it ends. Keep the node running: it then returns by itself.";
        StakingKeySerial "staking.key_serial" 422 Rejected "The validator's keys have changed" "Another host has rotated them: palisade status --validator shows the current keys.";
        StakingKeyTaken "staking.key_taken" 422 Rejected "One of these keys was registered before" "A key can be registered only once. Create a home with new keys: palisade --home NEW init, palisade keys new, then palisade join; the operator's key can be the same.";
        StakingModelsMissing "staking.models_missing" 422 Rejected "The validator does not hold the chain's models yet" "Keep the node running: it fetches them, and then becomes active by itself. palisade status --validator shows the progress.";
        StakingNotBonded "staking.not_bonded" 422 Rejected "The validator has less stake than that" "palisade status --validator";
        StakingOperatorTaken "staking.operator_taken" 422 Rejected "This key cannot become the operator" "Create a new one: palisade keys new --role operator.";
        StakingRotationPending "staking.rotation_pending" 422 Rejected "The last rotation of keys has not taken effect" "Wait for the height in the detail; palisade status shows the current height.";
        StakingTombstoned "staking.tombstoned" 422 Rejected "The validator is tombstoned for double signing" "It cannot return. palisade status --validator; its remaining stake is paid out after the unbonding period.";
        StakingTooManyRotations "staking.too_many_rotations" 422 Rejected "Too many rotations of keys within an unbonding period" "Wait for the height in the detail; palisade status shows the current height.";
        StakingTooManyUnbonding "staking.too_many_unbonding" 422 Rejected "Too much is unbonding already" "Wait until the oldest entry is paid out: palisade status --validator.";
        StorageDenied "storage.denied" 500 Storage "Missing permission for files in the home" "If the node was ever started as root, its files belong to root: run chown -R USER HOME as root, then palisade node run.";
        StorageFailed "storage.failed" 500 Storage "A file cannot be read or written" "The detail names it and the cause. If it is a damaged file of the node: palisade node restore --from-peers, which keeps the keys and the sign-state.";
        TestnetConfig "testnet.config" 422 Config "Invalid manifest or option" "See the detail; palisade testnet COMMAND --help.";
        TestnetLeftOut "testnet.left_out" 422 Usage "This build has no byzantine profiles" "Build with the feature `byzantine`, on by default in the repository.";
        TestnetNotFound "testnet.not_found" 404 NotFound "Not found in this testnet" "palisade testnet status";
        TestnetTimeout "testnet.timeout" 503 Unavailable "The condition did not become true in time" "palisade testnet status.";
        TestnetUnavailable "testnet.unavailable" 503 Unavailable "The testnet is unreachable or did not start" "palisade testnet logs";
        TlsCertificate "tls.certificate" 422 Config "The certificate cannot be used" "palisade node certs creates a new one. A certificate from a public CA needs its full chain, and its key file must have mode 0600.";
        TxBadSignature "tx.bad_signature" 422 Rejected "The signature does not verify on this chain" "It may have been signed for another chain: palisade chain show prints the chain of the node.";
        TxExpired "tx.expired" 422 Rejected "The transaction has expired" "Sign it again; palisade status shows the current height.";
        TxFeeTooLow "tx.fee_too_low" 422 Rejected "The fee is too low" "The detail names the minimum; palisade account transfer and other commands compute it.";
        TxInDoubt "tx.in_doubt" 503 InDoubt "A transaction was sent, but it is unknown whether a block includes it" "Do not pay again before checking it: palisade chain show ID --wait.";
        TxInapplicable "tx.inapplicable" 422 Rejected "The ledger rejects this transaction in its current state" "The detail names the rule; palisade account broadcast --dry-run tries it without sending.";
        TxInsufficientBalance "tx.insufficient_balance" 422 Rejected "The balance is too low" "palisade account show. On a members' chain, the validators can grant money: palisade member grant NAME AMOUNT. On local chains: palisade account faucet.";
        TxMalformed "tx.malformed" 400 Rejected "Malformed transaction" "Send the canonical encoding of a signed transaction; palisade account broadcast --dry-run FILE checks it.";
        TxNonceGap "tx.nonce_gap" 422 Rejected "The nonce is too far ahead" "palisade account show prints the next nonce.";
        TxStaleNonce "tx.stale_nonce" 422 Rejected "The nonce was used before" "palisade account show prints the next nonce.";
        TxTooLong "tx.too_long" 422 Rejected "The transaction is too long" "The detail names the limit.";
        TxUnknown "tx.unknown" 404 NotFound "Unknown transaction" "It may wait at another node, or have expired. Before you pay again: palisade chain show ID --wait.";
        TxValidUntil "tx.valid_until" 422 Rejected "The transaction would be valid for too long" "Sign it again with a lower `valid_until`; palisade account transfer and other commands compute it.";
        UpgradeNeeded "upgrade.needed" 503 Upgrade "The node needs a newer release" "Get the release, run palisade node upgrade FILE, and start the service. Without systemd, start the new binary (docs/operations/upgrades.md).";
        UpgradeTrialFailed "upgrade.trial_failed" 422 CheckFailed "The release fails on a copy of this node's data" "Tell the other operators. They vote no during the timelock, and afterwards use palisade gov propose --cancel-upgrade.";
        UpgradeWrongBinary "upgrade.wrong_binary" 422 Rejected "This is not the binary of the upgrade" "palisade gov show prints the hashes that the validators have approved, and palisade status once the node has stopped.";
        Usage "usage" 400 Usage "Invalid command line" "palisade --help";
        ValidatorUnknown "validator.unknown" 404 NotFound "Unknown validator" "palisade chain validators";
    }
    ledger_rules {
        EvidenceExpired "evidence.expired";
        EvidenceFuture "evidence.future";
        EvidenceKnown "evidence.known";
        EvidenceNotContradicting "evidence.not_contradicting";
        EvidenceNotMember "evidence.not_member";
        EvidenceOffenderOut "evidence.offender_out";
        JobBadExpiry "job.bad_expiry";
        JobBadParams "job.bad_params";
        JobFuelLimit "job.fuel_limit";
        JobPriceTooLow "job.price_too_low";
        JobUnknownEngine "job.unknown_engine";
        LedgerBreach "ledger.breach";
        ModelBadLength "model.bad_length";
        ReportAhead "report.ahead";
        ReportMalformed "report.malformed";
        ReportSecond "report.second";
        ReportStale "report.stale";
        StakingBadHeartbeat "staking.bad_heartbeat";
        StakingBadMoniker "staking.bad_moniker";
        StakingBadPeerId "staking.bad_peer_id";
        StakingBadPossession "staking.bad_possession";
        StakingNoNewKey "staking.no_new_key";
        StakingNotOperator "staking.not_operator";
        StakingStaleHeartbeat "staking.stale_heartbeat";
        TxOverflow "tx.overflow";
        TxSessionFee "tx.session_fee";
        TxSessionNonce "tx.session_nonce";
        TxUnknownSession "tx.unknown_session";
        TxVersion "tx.version";
        TxWrongKey "tx.wrong_key";
        TxZeroAmount "tx.zero_amount";
    }
}

impl ErrorCode {
    /// Converts a code that arrives as text: from a response, or from an error of the crates below
    /// this one. An unknown code is kept as [`Self::Other`].
    #[must_use]
    pub fn parse(code: &str) -> Self {
        Self::find(code).unwrap_or_else(|| Self::Other(UnknownCode::new(code)))
    }
}

/// The text of a code that this release does not know. It is safe to print: it has at most 31
/// characters, and `?` in place of any that is not printable ASCII.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct UnknownCode([u8; 31]);

impl UnknownCode {
    fn new(code: &str) -> Self {
        let mut padded = [b' '; 31];
        for (slot, byte) in padded.iter_mut().zip(code.bytes()) {
            *slot = if byte.is_ascii_graphic() { byte } else { b'?' };
        }
        Self(padded)
    }

    fn as_str(&self) -> &str {
        str::from_utf8(self.0.trim_ascii_end()).unwrap_or_default()
    }
}

impl fmt::Debug for UnknownCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Debug::fmt(self.as_str(), f)
    }
}

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl Serialize for ErrorCode {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for ErrorCode {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        Ok(Self::parse(&String::deserialize(deserializer)?))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn registry_is_ordered_and_complete() {
        for codes in [ErrorCode::DESCRIBED, ErrorCode::LEDGER_RULES] {
            assert!(codes.windows(2).all(|pair| pair[0].as_str() < pair[1].as_str()));
            for code in codes {
                let info = code.info();
                assert!((400..600).contains(&info.status), "{code}");
                assert_ne!(info.exit, Exit::Ok, "{code}");
                assert!(!info.title.is_empty() && !info.hint.is_empty());
                assert!(code.as_str().chars().all(|c| c.is_ascii_lowercase() || "._".contains(c)));
                assert_eq!(ErrorCode::parse(code.as_str()), *code);
            }
        }
    }

    #[test]
    fn unknown_codes_are_kept_and_safe_to_print() {
        assert_eq!(ErrorCode::find("no.such_code"), None);
        assert_eq!(ErrorCode::parse("new\x1b.rule").as_str(), "new?.rule");
        assert_eq!(ErrorCode::parse(&"x".repeat(1000)).as_str(), "x".repeat(31));
    }
}
