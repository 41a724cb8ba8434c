//! The messages between a [`Tokenizer`](crate::Tokenizer) and its worker.
//!
//! A frame is a length of 8 bytes, little-endian, and that many bytes. The worker reads a [`Setup`], the
//! file `tokenizer.json`, and then [`Request`]s. It answers the file and each request with a [`Reply`].

use std::io::{self, Read, Write};
use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use crate::{Chat, RowLimit, ShownToken, TextSettings};

/// More than the largest `tokenizer.json`, or the largest request of the gateway after escaping.
pub(crate) const REQUEST_BYTES_MAX: u64 = 128 << 20;
/// Enough for a million token ids.
pub(crate) const REPLY_BYTES_MAX: u64 = 8 << 20;

#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Setup {
    pub(crate) settings: TextSettings,
    pub(crate) memory_bytes: u64,
    /// For each request.
    pub(crate) cpu_time: Duration,
}

/// A call of the method of [`Pipeline`](crate::Pipeline) with the same name.
#[derive(Serialize, Deserialize)]
pub(crate) enum Request {
    Encode(String),
    EncodeRow { first: String, second: Option<String>, limit: RowLimit },
    Spans { text: String, limit: RowLimit },
    Join(Vec<Vec<String>>),
    EncodeChat(Chat),
    Decode { context: Vec<u32>, ids: Vec<u32> },
    CheckTemplate,
    CallSyntax,
    IsUsualSplit(Vec<ShownToken>),
}

pub(crate) type Reply<T> = Result<T, String>;

pub(crate) fn write_frame(pipe: &mut impl Write, bytes: &[u8]) -> io::Result<()> {
    pipe.write_all(&(bytes.len() as u64).to_le_bytes())?;
    pipe.write_all(bytes)?;
    pipe.flush()
}

pub(crate) fn read_frame(pipe: &mut impl Read, bytes_max: u64) -> io::Result<Vec<u8>> {
    let mut length = [0; 8];
    pipe.read_exact(&mut length)?;
    let length = u64::from_le_bytes(length);
    if length > bytes_max {
        return Err(io::ErrorKind::FileTooLarge.into());
    }
    let mut bytes = vec![0; usize::try_from(length).map_err(io::Error::other)?];
    pipe.read_exact(&mut bytes)?;
    Ok(bytes)
}

pub(crate) fn write(pipe: &mut impl Write, message: &impl Serialize) -> io::Result<()> {
    write_frame(pipe, &serde_json::to_vec(message)?)
}

pub(crate) fn read<T: DeserializeOwned>(pipe: &mut impl Read, bytes_max: u64) -> io::Result<T> {
    Ok(serde_json::from_slice(&read_frame(pipe, bytes_max)?)?)
}
