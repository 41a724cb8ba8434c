//! Who has read, exported or erased which records, and who was refused.
//!
//! An entry names records by their ids. It never has a reference or a search term, so an erasure need
//! not touch the log.
//!
//! Anybody who can reach a gateway can cause refusals. So they are counted by hour and caller, and only
//! the newest of those entries are kept. No other entry is ever removed.

use std::collections::BTreeMap;
use std::net::IpAddr;

use palisade_protocol::digest::JobId;
use palisade_protocol::units::TimeMs;
use parking_lot::Mutex;

use crate::sql::{Sql, SqlRow};
use crate::{Database, RecordId, Result, addresses, damaged, private};

/// The most callers whose refusals are counted apart in one hour. Further ones are counted together,
/// without an address, and by name if they have a valid token.
pub const REFUSED_CALLERS_MAX: usize = 100;
/// The most entries for refusals: those of four days of a flood, and about a megabyte.
pub const REFUSAL_ENTRIES_MAX: usize = 10_000;
/// The most records in one entry, which bounds the memory for reading a page of the log.
const ENTRY_RECORDS_MAX: usize = 1_000;
const HOUR_MS: u64 = 3_600_000;
const SELECT_ENTRIES: &str = "
    SELECT access_log.id, time_ms, actor, private.value AS address, action, count, subject
    FROM access_log LEFT JOIN private ON private.id = access_log.address";

/// Who does something.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Principal {
    /// The name of a token, or `user:LOGIN` for a command. Empty for a caller without a valid token.
    pub name: String,
    /// Where an HTTP call came from. An entry loses it after [`Database::address_retention`].
    pub address: Option<IpAddr>,
}

impl Principal {
    fn without_address(&self) -> Self {
        Self { name: self.name.clone(), address: None }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum AccessAction {
    /// Saw the references and decisions of records.
    List,
    /// Saw requests and responses.
    Read,
    Export,
    Erase,
    /// Called without a token that allows the call.
    Refused,
    CreateToken,
    RevokeToken,
    SetRetention,
    /// Copied the whole database.
    Backup,
    Import,
    /// Removed records whose retention had ended.
    Expire,
    /// Confirmed the host's clock, so that what was overdue expired.
    ConfirmTime,
    SetAddressRetention,
}

impl AccessAction {
    const ALL: [Self; 13] = [
        Self::List,
        Self::Read,
        Self::Export,
        Self::Erase,
        Self::Refused,
        Self::CreateToken,
        Self::RevokeToken,
        Self::SetRetention,
        Self::Backup,
        Self::Import,
        Self::Expire,
        Self::ConfirmTime,
        Self::SetAddressRetention,
    ];

    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::List => "list",
            Self::Read => "read",
            Self::Export => "export",
            Self::Erase => "erase",
            Self::Refused => "refused",
            Self::CreateToken => "create_token",
            Self::RevokeToken => "revoke_token",
            Self::SetRetention => "set_retention",
            Self::Backup => "backup",
            Self::Import => "import",
            Self::Expire => "expire",
            Self::ConfirmTime => "confirm_time",
            Self::SetAddressRetention => "set_address_retention",
        }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessEntry {
    /// Later entries have higher numbers. There can be gaps.
    pub number: u64,
    /// By the clock of the process that wrote it. For refusals, that of the first one.
    pub time: TimeMs,
    pub actor: Principal,
    pub action: AccessAction,
    /// The number of records, or of refusals.
    pub count: u64,
    pub records: Vec<RecordId>,
    /// The name of the token that was created or revoked.
    pub token: Option<String>,
}

impl AccessEntry {
    fn from_row(row: &SqlRow) -> Result<Self> {
        let number: u64 = row.get("id")?;
        let unreadable = || damaged(format!("entry {number} of the access log is unreadable"));
        let decode = |bytes: Vec<u8>| addresses::decode(&bytes).ok_or_else(unreadable);
        let address = row.get::<Option<Vec<u8>>>("address")?.map(decode).transpose()?;
        let name: String = row.get("action")?;
        let action = AccessAction::ALL.into_iter().find(|action| action.name() == name);
        let mut entry = Self {
            number,
            time: row.get("time_ms")?,
            actor: Principal { name: row.get("actor")?, address },
            action: action.ok_or_else(unreadable)?,
            count: row.get("count")?,
            records: Vec::new(),
            token: None,
        };
        let subject: String = row.get("subject")?;
        match entry.action {
            AccessAction::CreateToken | AccessAction::RevokeToken => entry.token = Some(subject),
            _ => entry.records = parse_ids(&subject).ok_or_else(unreadable)?,
        }
        Ok(entry)
    }
}

impl Database {
    /// Writes an entry, also on a full disk. Call this before records are handed out, and hand out
    /// nothing if it fails.
    pub fn log_access(&self, by: &Principal, action: AccessAction, ids: &[RecordId]) -> Result<()> {
        self.write_with_reserve(|sql| append(sql, by, action, ids))
    }

    /// Up to `limit` entries whose numbers are above `after`, the oldest first.
    pub fn access_log(&self, after: Option<u64>, limit: usize) -> Result<Vec<AccessEntry>> {
        let query =
            format!("{SELECT_ENTRIES} WHERE access_log.id > ? ORDER BY access_log.id LIMIT ?");
        let values = [after.unwrap_or(0).into(), limit.into()];
        self.read(|sql| sql.query(&query, &values)?.iter().map(AccessEntry::from_row).collect())
    }
}

/// Counts refusals in memory, so that a flood of them costs one transaction for each [`Self::flush`].
#[derive(Debug, Default)]
pub struct Refusals {
    counts: Mutex<BTreeMap<Principal, u64>>,
}

impl Refusals {
    /// Counts one refusal, without any I/O. The name must be empty or that of a valid token, and never a
    /// text that the caller chose.
    pub fn note(&self, caller: Principal) {
        self.add(caller, 1);
    }

    /// Writes what was counted to the log. If that fails, the next call tries again.
    pub fn flush(&self, database: &Database) -> Result<()> {
        let counts = std::mem::take(&mut *self.counts.lock());
        if counts.is_empty() {
            return Ok(());
        }
        // Strangers must not use up the reserve, which is for erasures.
        let written = database.write(|sql| count_refusals(sql, &counts));
        if written.is_err() {
            for (caller, count) in counts {
                self.add(caller, count);
            }
        }
        written
    }

    fn add(&self, caller: Principal, count: u64) {
        let mut counts = self.counts.lock();
        // A caller can have any number of addresses, so further ones are counted without theirs.
        let has_room = counts.len() < REFUSED_CALLERS_MAX || counts.contains_key(&caller);
        let caller = if has_room { caller } else { caller.without_address() };
        *counts.entry(caller).or_default() += count;
    }
}

/// Writes an entry in the transaction that does what it says. An address takes a row of `private`, so the
/// transaction must have none that are still to be appended.
pub(crate) fn append(
    sql: &mut Sql,
    by: &Principal,
    action: AccessAction,
    ids: &[RecordId],
) -> Result<()> {
    if ids.is_empty() {
        return insert(sql, by, action, 0, "");
    }
    ids.chunks(ENTRY_RECORDS_MAX)
        .try_for_each(|ids| insert(sql, by, action, ids.len() as u64, &format_ids(ids)))
}

pub(crate) fn append_token(
    sql: &mut Sql,
    by: &Principal,
    action: AccessAction,
    name: &str,
) -> Result<()> {
    insert(sql, by, action, 0, name)
}

fn insert(
    sql: &mut Sql,
    by: &Principal,
    action: AccessAction,
    count: u64,
    subject: &str,
) -> Result<()> {
    let now = palisade_clock::wall();
    let address = by.address.map(|address| addresses::store(sql, address, now)).transpose()?;
    let (address, since) = address.unzip();
    let row = [
        now.into(),
        by.name.as_str().into(),
        address.into(),
        since.into(),
        action.name().into(),
        count.into(),
        subject.into(),
    ];
    sql.insert("access_log (time_ms, actor, address, address_ms, action, count, subject)", &[row])
}

fn count_refusals(sql: &mut Sql, counts: &BTreeMap<Principal, u64>) -> Result<()> {
    let mut entries = refusals_of_this_hour(sql)?;
    let entries_before = entries.len();
    for (caller, &count) in counts {
        let has_room = entries.len() < REFUSED_CALLERS_MAX || entries.contains_key(caller);
        let caller = if has_room { caller.clone() } else { caller.without_address() };
        if let Some(&number) = entries.get(&caller) {
            let text = "UPDATE access_log SET count = count + ? WHERE id = ?";
            sql.execute(text, &[count.into(), number.into()])?;
        } else {
            insert(sql, &caller, AccessAction::Refused, count, "")?;
            entries.insert(caller, sql.number("SELECT MAX(id) FROM access_log", &[])?);
        }
    }
    // Only refusals are deleted, so that a flood of them cannot push other entries out of the log.
    if entries.len() > entries_before {
        let refused = AccessAction::Refused.name();
        let deleted = sql.query(
            "DELETE FROM access_log WHERE action = ? AND id <= \
             (SELECT id FROM access_log WHERE action = ? ORDER BY id DESC LIMIT 1 OFFSET ?) \
             RETURNING address",
            &[refused.into(), refused.into(), REFUSAL_ENTRIES_MAX.into()],
        )?;
        let addresses: Vec<Option<u64>> =
            deleted.iter().map(|row| row.get("address")).collect::<Result<_>>()?;
        private::wipe(sql, addresses.into_iter().flatten())?;
    }
    Ok(())
}

/// The number of each caller's entry.
fn refusals_of_this_hour(sql: &mut Sql) -> Result<BTreeMap<Principal, u64>> {
    let hour = palisade_clock::wall().0 / HOUR_MS * HOUR_MS;
    // A clock that was ahead may have left entries of later hours.
    let query = format!("{SELECT_ENTRIES} WHERE action = ? AND time_ms >= ? AND time_ms < ?");
    let values = [AccessAction::Refused.name().into(), hour.into(), (hour + HOUR_MS).into()];
    let read = |row: &SqlRow| AccessEntry::from_row(row).map(|entry| (entry.actor, entry.number));
    sql.query(&query, &values)?.iter().map(read).collect()
}

/// Writes consecutive requests of a job as `JOB:FIRST-LAST`. An export of a million records would
/// otherwise add 70 MB to the log.
fn format_ids(ids: &[RecordId]) -> String {
    let follows = |id: &RecordId, next: &RecordId| {
        id.job == next.job && id.index.checked_add(1) == Some(next.index)
    };
    let range =
        |run: &[RecordId]| format!("{}:{}-{}", run[0].job, run[0].index, run[run.len() - 1].index);
    ids.chunk_by(follows).map(range).collect::<Vec<_>>().join(" ")
}

fn parse_ids(text: &str) -> Option<Vec<RecordId>> {
    let mut ids = Vec::new();
    for range in text.split_whitespace() {
        let (job, indices) = range.split_once(':')?;
        let (first, last) = indices.split_once('-')?;
        let job: JobId = job.parse().ok()?;
        let indices = first.parse().ok()?..=last.parse().ok()?;
        // A damaged range could stand for billions of records.
        ids.extend(indices.map(|index| RecordId { job, index }).take(ENTRY_RECORDS_MAX + 1));
        if ids.len() > ENTRY_RECORDS_MAX {
            return None;
        }
    }
    Some(ids)
}
