-- For PostgreSQL, BLOB becomes BYTEA and INTEGER becomes BIGINT. Times are in milliseconds since 1970,
-- amounts in upal, and a truth value is 0 or 1.

-- All bytes that an erasure must remove. See private.rs for the rules of this table.
CREATE TABLE private (
    id INTEGER PRIMARY KEY,
    reference BLOB,
    decision BLOB,
    value BLOB
);

-- The time of the newest block that a client has verified.
CREATE TABLE chains (
    chain BLOB PRIMARY KEY,
    proven_ms INTEGER NOT NULL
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
    -- These two are NULL if the job was imported, and not paid through this database.
    nonce INTEGER,
    tx_id BLOB,
    fee INTEGER NOT NULL,
    model_root BLOB NOT NULL,
    opened_ms INTEGER NOT NULL,
    is_rejected INTEGER NOT NULL,
    is_stored INTEGER NOT NULL,
    -- In `private`: its own input, and that of the first job of its order.
    input INTEGER NOT NULL,
    first_input INTEGER NOT NULL,
    -- In `private`: the input of a job without answers, from which they can still be computed.
    spare_input INTEGER,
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
    -- The indices of the requests that were erased while it was open, with 4 bytes each.
    erased BLOB,
    -- The end of each proof file of the job. NULL if it was closed when no node had its statement.
    job_part BLOB,
    -- How many of its requests have no record, because an import had only the others.
    missing_count INTEGER NOT NULL
);
CREATE INDEX jobs_open ON jobs (account) WHERE cost IS NULL;
CREATE INDEX jobs_by_order ON jobs (first_job);
CREATE INDEX jobs_by_due ON jobs (account, due_ms) WHERE due_ms IS NOT NULL;
CREATE INDEX jobs_unanswered ON jobs (account) WHERE spare_input IS NOT NULL;

-- The salted hashes from which the proofs of a job are built, as `JobLeaves` writes them. An erasure does not
-- change them.
CREATE TABLE leaves (
    job INTEGER PRIMARY KEY,
    hashes BLOB NOT NULL
);

-- The id of a record is the `first_record` of its job plus the index of its request. No record is ever
-- deleted.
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
    -- An erasure sets all that follow to NULL or 0.
    reference_hash INTEGER,
    decision_hash INTEGER,
    is_error INTEGER NOT NULL,
    -- In `private`: request, response and their salts, as body.rs writes them.
    body INTEGER,
    -- The length of request and response.
    body_bytes INTEGER NOT NULL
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
    account INTEGER NOT NULL,
    key_hash INTEGER NOT NULL,
    is_idempotent INTEGER NOT NULL,
    created_ms INTEGER NOT NULL,
    ended_ms INTEGER,
    has_failed INTEGER NOT NULL DEFAULT 0,
    -- When it is to be wiped or deleted.
    due_ms INTEGER NOT NULL,
    -- When it is to be deleted.
    forget_ms INTEGER NOT NULL
);
CREATE INDEX calls_by_key ON calls (key_hash);
CREATE INDEX calls_by_due ON calls (account, due_ms);

-- `count` requests of a call, from `position`, are those of a job from `first_index`.
CREATE TABLE claims (
    job INTEGER NOT NULL,
    call INTEGER NOT NULL,
    position INTEGER NOT NULL,
    count INTEGER NOT NULL,
    first_index INTEGER NOT NULL,
    PRIMARY KEY (job, call, position)
);
CREATE INDEX claims_by_call ON claims (call);

-- Recent erasures, for replicas that hold proofs of unstored records in memory.
CREATE TABLE erasure_notices (
    -- Also the row of `private` with its filter.
    id INTEGER PRIMARY KEY,
    due_ms INTEGER NOT NULL
);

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
    -- In `private`: the actor's address, and the time from which its period counts. NULL once it has expired.
    address INTEGER,
    address_ms INTEGER,
    action TEXT NOT NULL,
    count INTEGER NOT NULL,
    subject TEXT NOT NULL
);
CREATE INDEX access_log_by_action ON access_log (action, time_ms);
CREATE INDEX access_log_by_address ON access_log (address_ms) WHERE address_ms IS NOT NULL;
