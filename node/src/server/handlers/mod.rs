//! The handlers of the routes, by subject. They get requests that have passed all checks.

pub(super) mod accounts;
pub(super) mod admin;
pub(super) mod audit;
pub(super) mod blobs;
pub(super) mod blocks;
pub(super) mod chain;
pub(super) mod earnings;
pub(super) mod events;
pub(super) mod evidence;
pub(super) mod faucet;
pub(super) mod governance;
pub(super) mod health;
pub(super) mod history;
pub(super) mod job_output;
pub(super) mod job_price;
pub(super) mod jobs;
pub(super) mod members;
pub(super) mod models;
pub(super) mod network;
pub(super) mod pages;
pub(super) mod registry;
pub(super) mod sandbox;
pub(super) mod search;
pub(super) mod stake_preview;
pub(super) mod txs;
pub(super) mod validators;
