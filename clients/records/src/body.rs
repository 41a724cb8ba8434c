//! The body of a record: request, response and their salts, as `private.value` has them.
//!
//! ```text
//! CRC-32C ‖ halves ‖ (salt ‖ length ‖ request)? ‖ response's salt? ‖ LZ4(limits? ‖ response?)
//! ```
//! Most of a response is the words of its format, so it is compressed. Each is compressed alone: no byte of
//! one record depends on another. A request would gain little, and stays as it was sent, so that a search
//! of the files shows whether it is gone.

use lz4_flex::block::{compress_prepend_size_with_dict, decompress_size_prepended_with_dict};
use palisade_proof::{Halves, RequestHalf, ResponseHalf};
use palisade_protocol::digest::Digest;
use palisade_protocol::job_files::RequestLimits;
use palisade_protocol::units::Fuel;

use crate::{RecordId, Result, damaged};

const HAS_REQUEST: u8 = 1;
const HAS_RESPONSE: u8 = 2;
const CHECKSUM_BYTES: usize = 4;

/// The words of responses, and nothing of any customer. Stored bodies refer to its bytes, so it can never change.
const DICTIONARY: &[u8] = concat!(
    r#"{"type":"generation","text":"","reasoning_content":null,"tool_calls":[],"end":"complete","#,
    r#""choices":[],"restricted":[],"tokens":"unread":[]},"logprobs":null}"#,
    r#"{"type":"embedding","tensors":[{"name":"embedding","dtype":"f32","shape":["#,
    r#"{"type":"classification","decision":,"logit":-"#,
    r#"}],"activation":"softmax","input":{"tokens":,"truncated":false,"unread":[]}}"#,
    "\0\0\0\0\0\0\0\0\0\0\0\x01\0\0\0\0\0\0\0\0\0\0\0\0",
    r#"{"type":"table","decision":{"band":"declined","label":"bad","score":0.,"favourable":"low","#,
    r#""bands":[{"name":"approved","from":null},{"name":"referred","from":0.},"#,
    r#"{"name":"declined","from":0.}]},"reasons":[{"column":"","baseline":""},{"column":""#,
    r#"}],"labels":[{"label":"good","score":0.},{"label":"bad","score":0.}],"value":null}"#,
)
.as_bytes();

/// The length of request and response.
pub(crate) fn size(halves: &Halves) -> usize {
    let request = halves.request.as_ref().map_or(0, |half| half.bytes.len());
    request + halves.response.as_ref().map_or(0, |half| half.bytes.len())
}

pub(crate) fn encode(id: RecordId, halves: &Halves) -> Vec<u8> {
    let mut body = vec![0; CHECKSUM_BYTES + 1];
    let mut block = Vec::new();
    if let Some(RequestHalf { salt, limits, bytes }) = &halves.request {
        body[CHECKSUM_BYTES] |= HAS_REQUEST;
        body.extend(salt.0);
        let length = u32::try_from(bytes.len()).expect("a request is part of a job's input");
        body.extend(length.to_be_bytes());
        body.extend_from_slice(bytes);
        let limits = [limits.fuel.0, limits.memory_bytes, limits.response_bytes];
        block.extend_from_slice(limits.map(u64::to_be_bytes).as_flattened());
    }
    if let Some(ResponseHalf { salt, bytes }) = &halves.response {
        body[CHECKSUM_BYTES] |= HAS_RESPONSE;
        body.extend(salt.0);
        block.extend_from_slice(bytes);
    }
    body.extend_from_slice(&compress_prepend_size_with_dict(&block, DICTIONARY));
    let sum = checksum(id, &body[CHECKSUM_BYTES..]);
    body[..CHECKSUM_BYTES].copy_from_slice(&sum);
    body
}

/// # Errors
/// `records.damaged` unless these are the bytes that were written for this record.
pub(crate) fn decode(id: RecordId, body: &[u8]) -> Result<Halves> {
    read(id, body).ok_or_else(|| damaged(format!("the request and response of {id} are damaged")))
}

fn read(id: RecordId, mut rest: &[u8]) -> Option<Halves> {
    if take(&mut rest)? != checksum(id, rest) {
        return None;
    }
    let [present] = take(&mut rest)?;
    let mut request = None;
    if present & HAS_REQUEST != 0 {
        let salt = Digest(take(&mut rest)?);
        let length = u32::from_be_bytes(take(&mut rest)?) as usize;
        request = Some((salt, rest.split_off(..length)?));
    }
    let response_salt = if present & HAS_RESPONSE == 0 { None } else { Some(take(&mut rest)?) };
    let mut block = decompress_size_prepended_with_dict(rest, DICTIONARY).ok()?;
    let mut halves = Halves::default();
    if let Some((salt, bytes)) = request {
        let mut numbers = block.as_chunks().0.iter().copied().map(u64::from_be_bytes);
        let limits = RequestLimits {
            fuel: Fuel(numbers.next()?),
            memory_bytes: numbers.next()?,
            response_bytes: numbers.next()?,
        };
        block.drain(..size_of::<[u64; 3]>());
        halves.request = Some(RequestHalf { salt, limits, bytes: bytes.to_vec() });
    }
    halves.response = response_salt.map(|salt| ResponseHalf { salt: Digest(salt), bytes: block });
    Some(halves)
}

/// Lists and tables build no proof, which would show damage. This covers the id too, so that a body is never
/// taken for that of another record.
fn checksum(id: RecordId, bytes: &[u8]) -> [u8; CHECKSUM_BYTES] {
    let of_id = crc32c::crc32c_append(crc32c::crc32c(id.job.as_bytes()), &id.index.to_be_bytes());
    crc32c::crc32c_append(of_id, bytes).to_be_bytes()
}

fn take<const N: usize>(rest: &mut &[u8]) -> Option<[u8; N]> {
    rest.split_off(..N)?.try_into().ok()
}

#[cfg(test)]
mod tests {
    use palisade_protocol::digest::JobId;

    use super::*;

    const ID: RecordId = RecordId { job: JobId(Digest([7; 32])), index: 3 };

    fn whole() -> Halves {
        let limits = RequestLimits { fuel: Fuel(1), memory_bytes: 2, response_bytes: 3 };
        let request = br#"{"task":"table","row":{"a":1},"reference":"7"}"#.to_vec();
        Halves {
            request: Some(RequestHalf { salt: Digest([1; 32]), limits, bytes: request }),
            response: Some(ResponseHalf { salt: Digest([2; 32]), bytes: b"\xff\n\0".to_vec() }),
        }
    }

    #[test]
    fn a_body_keeps_whichever_halves_it_has() {
        let only_request = Halves { response: None, ..whole() };
        let only_response = Halves { request: None, ..whole() };
        for halves in [whole(), only_request, only_response, Halves::default()] {
            assert_eq!(decode(ID, &encode(ID, &halves)).unwrap(), halves);
        }
    }

    #[test]
    fn a_body_that_is_changed_cut_or_another_records_is_refused() {
        let body = encode(ID, &whole());
        assert!(decode(RecordId { index: 4, ..ID }, &body).is_err());
        for at in 0..body.len() {
            let mut changed = body.clone();
            changed[at] ^= 1;
            assert!(decode(ID, &changed).is_err() && decode(ID, &body[..at]).is_err(), "{at}");
        }
    }

    #[test]
    fn the_dictionary_is_that_of_stored_bodies() {
        assert_eq!((DICTIONARY.len(), crc32c::crc32c(DICTIONARY)), (701, 0x988f_28bf));
    }
}
