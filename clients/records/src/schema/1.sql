-- For PostgreSQL, BLOB becomes BYTEA and INTEGER becomes BIGINT. Times are in milliseconds since 1970,
-- amounts in upal, and a truth value is 0 or 1.

-- All bytes that an erasure must remove. See private.rs for the rules of this table.
CREATE TABLE private (
    id INTEGER PRIMARY KEY,
    reference BLOB,
    decision BLOB,
    value BLOB
);

CREATE TABLE accounts (
    id INTEGER PRIMARY KEY,
    chain BLOB NOT NULL,
    address BLOB NOT NULL,
    revision INTEGER NOT NULL,
    -- One more than the highest nonce that was issued here, and how many lower ones were not.
    next_nonce INTEGER,
    skipped_nonces INTEGER NOT NULL DEFAULT 0,
    -- The number of a day in UTC, and the sum of the account's charges, which are all of that day.
    spending_day INTEGER NOT NULL DEFAULT 0,
    spent INTEGER NOT NULL DEFAULT 0,
    UNIQUE (chain, address)
);

CREATE TABLE transactions (
    id BLOB PRIMARY KEY,
    account INTEGER NOT NULL,
    nonce INTEGER NOT NULL,
    is_rejected INTEGER NOT NULL,
    -- In `private`.
    secret INTEGER,
    bytes BLOB NOT NULL
);
CREATE INDEX transactions_by_nonce ON transactions (account, nonce);

CREATE TABLE charges (
    account INTEGER NOT NULL,
    nonce INTEGER NOT NULL,
    -- The last transaction that was signed with the nonce.
    tx BLOB NOT NULL,
    amount INTEGER NOT NULL,
    PRIMARY KEY (account, nonce)
);

-- A root has a row for each pair of names under which it has run. A name that is unknown is empty.
CREATE TABLE models (
    id INTEGER PRIMARY KEY,
    root BLOB NOT NULL,
    name TEXT NOT NULL,
    listing TEXT NOT NULL,
    UNIQUE (root, name, listing)
);

-- A job that provably never runs is deleted.
CREATE TABLE jobs (
    id INTEGER PRIMARY KEY,
    job BLOB NOT NULL UNIQUE,
    first_job BLOB NOT NULL,
    account INTEGER NOT NULL,
    nonce INTEGER NOT NULL,
    tx_id BLOB NOT NULL,
    fee INTEGER NOT NULL,
    model_root BLOB NOT NULL,
    opened_ms INTEGER NOT NULL,
    is_rejected INTEGER NOT NULL,
    is_stored INTEGER NOT NULL,
    -- In `private`: its own input, and that of the first job of its order.
    input INTEGER NOT NULL,
    first_input INTEGER NOT NULL,
    -- These are NULL while the job is open. A job without an output has no records.
    cost INTEGER,
    first_record INTEGER,
    record_count INTEGER,
    expires_ms INTEGER,
    -- The same as `expires_ms`, until the records have expired.
    due_ms INTEGER,
    -- These are NULL once it is closed. A position has 8 bytes, the most significant first.
    tx BLOB,
    positions BLOB,
    -- The end of each proof file of the job.
    job_part BLOB
);
CREATE INDEX jobs_open ON jobs (account) WHERE cost IS NULL;
CREATE INDEX jobs_by_order ON jobs (first_job);
CREATE INDEX jobs_by_due ON jobs (due_ms) WHERE due_ms IS NOT NULL;

-- The records of a job have consecutive ids, in the order of its requests. No record is ever deleted.
CREATE TABLE records (
    id INTEGER PRIMARY KEY,
    job INTEGER NOT NULL,
    time_ms INTEGER NOT NULL,
    model INTEGER NOT NULL,
    state INTEGER NOT NULL,
    -- All attempts at a request have the same two values. `call` is the id of a call, or else the
    -- `first_input` of the job.
    call INTEGER NOT NULL,
    position INTEGER NOT NULL,
    reference_hash INTEGER,
    decision_hash INTEGER,
    is_error INTEGER NOT NULL,
    -- In `private`: the beginning of the proof file, with request and response, and its length.
    body INTEGER,
    bytes INTEGER NOT NULL,
    -- The beginning of the proof file with neither half.
    bare BLOB NOT NULL
);
-- The further columns let totals.rs count without reading the rows.
CREATE INDEX records_by_time ON records (time_ms, id, model, decision_hash, state, is_error);
CREATE INDEX records_by_model ON records (model, time_ms, id);
CREATE INDEX records_by_call ON records (call, position);
CREATE INDEX records_by_reference ON records (reference_hash, time_ms, id)
    WHERE reference_hash IS NOT NULL;
CREATE INDEX records_by_decision ON records (decision_hash, time_ms, id)
    WHERE decision_hash IS NOT NULL;

CREATE TABLE calls (
    -- Also the row of `private` with its fingerprint and salt.
    id INTEGER PRIMARY KEY,
    key_hash INTEGER NOT NULL,
    is_idempotent INTEGER NOT NULL,
    created_ms INTEGER NOT NULL,
    ended_ms INTEGER,
    has_failed INTEGER NOT NULL DEFAULT 0,
    -- When it is to be wiped or deleted.
    due_ms INTEGER NOT NULL
);
CREATE INDEX calls_by_key ON calls (key_hash);
CREATE INDEX calls_by_due ON calls (due_ms);

-- `count` requests of a call, from `position`, are those of a job from `first_index`.
CREATE TABLE claims (
    job INTEGER NOT NULL,
    call INTEGER NOT NULL,
    position INTEGER NOT NULL,
    count INTEGER NOT NULL,
    first_index INTEGER NOT NULL
);
CREATE INDEX claims_by_job ON claims (job);
CREATE INDEX claims_by_call ON claims (call);

CREATE TABLE tokens (
    name TEXT PRIMARY KEY,
    role TEXT NOT NULL,
    hash BLOB NOT NULL UNIQUE,
    created_ms INTEGER NOT NULL,
    revoked_ms INTEGER
);

CREATE TABLE access_log (
    id INTEGER PRIMARY KEY AUTOINCREMENT,
    time_ms INTEGER NOT NULL,
    actor TEXT NOT NULL,
    address TEXT NOT NULL,
    action TEXT NOT NULL,
    count INTEGER NOT NULL,
    subject TEXT NOT NULL
);
CREATE INDEX access_log_by_action ON access_log (action, time_ms);
