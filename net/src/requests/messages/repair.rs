//! Encoding of the requests of [`RequestProtocol::Repair`], with which validators replace forwarding
//! (`crate::gossip::direct`). The response is a list of envelopes, encoded as that of `voteset`.
//!
//! ```text
//! flag [ u16 count | peer ids ]  flag [ u64 salt | u16 count | short ids ]
//! ```

use std::collections::BTreeSet;

use libp2p::PeerId;
use palisade_protocol::limits::{PEER_ID_BYTES_MAX, VALIDATORS_MAX};

use crate::requests::request_protocol::RequestProtocol;
use crate::requests::wire::{COUNT_BYTES, Reader, WireError, put_count, put_peer_id};

/// Maximal length of [`Inventory::ids`].
pub(crate) const INVENTORY_MAX: usize = 8_192;

const _: () = assert!(
    2 * (1 + COUNT_BYTES)
        + VALIDATORS_MAX * (1 + PEER_ID_BYTES_MAX)
        + size_of::<u64>()
        + INVENTORY_MAX * size_of::<ShortId>()
        <= RequestProtocol::Repair.request_bytes_max()
);
const _: () = assert!(
    RequestProtocol::Repair.response_bytes_max() == RequestProtocol::Voteset.response_bytes_max()
);

/// The first bytes of a salted hash of a message.
pub(crate) type ShortId = [u8; 4];

/// The messages that a node has received lately.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Inventory {
    /// Random for each request, so that a signer cannot give two votes the same short id.
    pub(crate) salt: u64,
    pub(crate) ids: Vec<ShortId>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct RepairRequest {
    /// The nodes whose own messages the sender gets directly, and so does not want forwarded.
    /// `None` leaves the previous list in force.
    pub(crate) direct: Option<BTreeSet<PeerId>>,
    /// If present, the receiver responds with its recent messages that are not listed.
    pub(crate) inventory: Option<Inventory>,
}

impl RepairRequest {
    /// Truncates both lists to their limits, which only causes redundant copies.
    pub(crate) fn encode(&self) -> Vec<u8> {
        let mut out = vec![u8::from(self.direct.is_some())];
        if let Some(direct) = &self.direct {
            put_count(&mut out, direct.len().min(VALIDATORS_MAX));
            direct.iter().take(VALIDATORS_MAX).for_each(|peer| put_peer_id(&mut out, peer));
        }
        out.push(u8::from(self.inventory.is_some()));
        if let Some(Inventory { salt, ids }) = &self.inventory {
            out.extend_from_slice(&salt.to_be_bytes());
            put_count(&mut out, ids.len().min(INVENTORY_MAX));
            out.extend(ids.iter().take(INVENTORY_MAX).flatten());
        }
        out
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, WireError> {
        let (mut reader, mut request) = (Reader::new(bytes), Self::default());
        if reader.flag("direct")? {
            let count = reader.count(VALIDATORS_MAX)?;
            request.direct = Some((0..count).map(|_| reader.peer_id()).collect::<Result<_, _>>()?);
        }
        if reader.flag("inventory")? {
            let (salt, count) = (reader.u64()?, reader.count(INVENTORY_MAX)?);
            let ids = (0..count).map(|_| reader.array()).collect::<Result<_, _>>()?;
            request.inventory = Some(Inventory { salt, ids });
        }
        reader.end()?;
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_whole_requests_decode() {
        let direct = Some(BTreeSet::from([PeerId::random(), PeerId::random()]));
        let inventory = Some(Inventory { salt: 7, ids: vec![[1; 4], [2; 4]] });
        for request in [RepairRequest::default(), RepairRequest { direct, inventory }] {
            let bytes = request.encode();
            assert_eq!(RepairRequest::decode(&bytes), Ok(request));
            assert!((0..bytes.len()).all(|cut| RepairRequest::decode(&bytes[..cut]).is_err()));
            assert!(RepairRequest::decode(&[bytes, vec![0]].concat()).is_err());
        }
        let too_many = RepairRequest::decode(&[1, 0xff, 0xff]);
        assert_eq!(too_many, Err(WireError::TooMany { found: 0xffff, max: VALIDATORS_MAX }));
    }
}
