//! Attack tests: hostile peers and API clients against a running testnet, over real sockets.
//!
//! Each test has a testnet of real node processes: four honest validators, and a fifth whose keys
//! the attackers know. It runs one attack and then makes the same checks
//! ([`honest::HonestNet::check_unharmed`]): the chain continues, no honest validator has been
//! disconnected, penalized, jailed or slashed, and their memory has not grown much. During attacks on an
//! API, another client must get its responses ([`witness`]). Jobs that run meanwhile may take only a
//! few more blocks ([`honest_jobs`]). Response times are judged by the benchmarks, whose names start with `speed_`.
//!
//! Most tests whose names start with `long_` attack a chain with delayed links ([`founded_chain`]).
//!
//! Attackers use loopback addresses outside `127.77` to `127.99`, which belong to testnets.
//!
//! The table lists the attacks on the peer-to-peer layer and their tests. A prefix such as `net:`
//! names the crate of a test outside this suite. `clients`, `files` and `small_disk` have the attacks
//! on the HTTP API. Attacks by validators are tested in `byzantine*.rs` beside this folder.
//!
//! | # | attack | test |
//! |---|---|---|
//! | 1, 2 | silent sockets, one byte a second | `sockets::silent_and_slow_sockets_are_closed` |
//! | 3 | no handshake message (`hello`) | `net: hello::peers_without_a_handshake_are_disconnected` |
//! | 4 | wrong Noise prologue, wrong chain | `net: hello::wrong_chain_stops_at_hello`, `hello::wrong_chain_fails_in_the_noise_handshake` |
//! | 5 | oversized length prefixes | `net: oversize::oversize_length_prefix_closes_the_stream` |
//! | 6 | malformed and oversized gossipsub RPCs | `control::malformed_and_oversized_rpcs_do_no_harm` |
//! | 7 | full frames back to back | `net: frames_back_to_back::two_hundred_full_frames_all_arrive` |
//! | 8 | random signatures | `gossip::invalid_vote_signatures_get_the_sender_banned` |
//! | 9 | replays; the wrong topic | `gossip::replayed_votes_cause_no_ban`; `net: forged_envelopes::a_vote_on_the_transaction_topic_is_malformed` |
//! | 10 | altered copies of a message: high-S signature, trailing byte, body removed | `net: verify::a_block_can_be_neither_removed_nor_added_nor_replaced` and its neighbours |
//! | 11 | a forged copy sent before the valid vote | `net: forged_envelopes::a_forged_copy_does_not_suppress_the_valid_vote` |
//! | 12 | a thousand conflicting votes of one validator | `gossip::conflicting_votes_slash_only_their_signer`; `net: forged_envelopes::only_two_conflicting_votes_are_accepted` |
//! | 13 | stolen and expired validator proofs | `net: hello::a_peer_with_the_proof_of_another_peer_is_banned`, `hello::expired_forged_and_missing_proofs_give_no_role` |
//! | 14 | many identities from one address or subnet | `sockets::connections_from_one_subnet_are_limited` |
//! | 15, 16 | floods of control messages and subscriptions, or of messages that are only ignored | `floods::long_floods_of_unstaked_peers_cost_little_memory_and_no_job` |
//! | 17 | request flood | `streams::a_request_flood_gets_the_peer_disconnected` |
//! | 18 | a peer that never reads | `streams::a_peer_that_never_reads_does_no_harm` |
//! | 19 | truncated request | `streams::truncated_requests_fail` |
//! | 20 | wrong chunk | `actors: blob_fetch::tests` |
//! | 21 | a false claim of a very high chain tip | `streams::a_false_height_claim_does_no_harm` |
//! | 22 | eclipse | `net: eclipse::a_node_among_hostile_peers_reaches_a_validator` |
//! | 23 | private and invented addresses | `net: poisoned_records::private_addresses_are_not_stored` and its neighbours |
//! | 24 | rapid reconnects | `sockets::rapid_reconnects_are_refused` |
//! | 25 | partitions | `link_faults::a_split_network_halts_and_recovers`, `link_faults::a_disconnected_validator_catches_up` |
//! | 26 | banned, then the node restarts | `net: ban_survives_restart::banned_peer_is_refused_after_a_restart` |
//! | 27 | invented identities | `net: peer_score::tests::a_full_table_keeps_the_worst_scores`, `rate_limits::token_bucket::tests::pruning_forgets_idle_keys` |
//! | 28 | a flood during honest voting | `net: flood::other_messages_arrive_during_a_flood` |
//! | 29 | validators that are only registered; many peers that request public data, or never respond | `unstaked_peers::registered_validators_get_no_privileges`, `unstaked_peers::long_large_inputs_arrive_despite_floods_and_silence` |
//! | 30 | transactions that the next block makes unpayable | `unpayable_bursts::long_relaying_unpayable_transactions_is_not_punished` |
//! | 31 | a validator's address announced as one's own | `false_addresses::long_false_addresses_disconnect_no_validator` |

mod api_exhaustion;
mod clients;
mod control;
mod cut_audit_log;
mod delayed_join;
mod false_addresses;
mod files;
mod floods;
mod founded_chain;
mod gossip;
mod honest;
mod honest_jobs;
mod retired_keys;
mod rpc;
mod small_disk;
mod sockets;
mod streams;
mod unpayable_bursts;
mod unstaked_peers;
mod witness;

pub(crate) use honest::connect_unstaked_peer;
