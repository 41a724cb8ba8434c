"""HTTP Message Signatures (RFC 9421), profile `palisade-api-v1`."""

from __future__ import annotations

import secrets
import time
from base64 import b64encode, urlsafe_b64encode

from palisade.protocol.digests import sha256, tagged
from palisade.protocol.keys import SecretKey

_COMPONENTS = '("@method" "@authority" "@path" "@query" "content-digest" "palisade-node")'
_LIFETIME_SECONDS = 60


def signature_headers(
    key: SecretKey,
    chain: bytes,
    method: str,
    authority: str,
    node: str,
    target: str,
    body: bytes,
    created: int | None = None,
    nonce: bytes | None = None,
) -> dict[str, str]:
    """Signs a request for the node whose responses have `node` as their header `Palisade-Node`.

    By default, `created` is now and `nonce` 16 random bytes.
    """
    created = int(time.time()) if created is None else created
    nonce_text = urlsafe_b64encode(nonce or secrets.token_bytes(16)).decode().rstrip("=")
    digest = f"sha-256=:{b64encode(sha256(body)).decode()}:"
    params = (
        f"{_COMPONENTS};created={created};expires={created + _LIFETIME_SECONDS}"
        f';nonce="{nonce_text}";keyid="palisade:{chain.hex()[:8]}:{key.public.hex()}"'
        ';tag="palisade-api-v1"'
    )
    path, _, query = target.partition("?")
    base = "\n".join(
        (
            f'"@method": {method}',
            f'"@authority": {authority}',
            f'"@path": {path}',
            f'"@query": ?{query}',
            f'"content-digest": {digest}',
            f'"palisade-node": {node}',
            f'"@signature-params": {params}',
        )
    )
    signature = key.sign(tagged("http", chain, base.encode()))
    return {
        "Content-Digest": digest,
        "Palisade-Node": node,
        "Signature-Input": f"pal={params}",
        "Signature": f"pal=:{b64encode(signature).decode()}:",
    }
