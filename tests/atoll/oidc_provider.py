"""A small OpenID provider on a World's network, whose keys and responses tests can change."""

from __future__ import annotations

import json
from base64 import urlsafe_b64encode
from contextlib import aclosing
from hashlib import sha256
from typing import Any
from urllib.parse import parse_qsl, urlencode, urlsplit

import trio
from joserfc import jwt
from joserfc.jwk import ECKey

from atoll.world import World, wall_s

DISCOVERY = "/realm/.well-known/openid-configuration"


def new_key(key_id: str) -> ECKey:
    return ECKey.generate_key("P-256", {"kid": key_id})


def encode(data: bytes) -> str:
    return urlsafe_b64encode(data).rstrip(b"=").decode()


class FakeProvider:
    """Serves discovery, keys and a token endpoint, and records the path of each request."""

    def __init__(self, world: World, port: int = 8443) -> None:
        self.world = world
        self.port = port
        self.issuer = f"http://127.0.0.1:{port}/realm"
        self.keys: list[Any] = [new_key("first")]
        self.metadata = {
            "issuer": self.issuer,
            "jwks_uri": f"{self.issuer}/keys",
            "authorization_endpoint": f"{self.issuer}/authorize",
            "token_endpoint": f"{self.issuer}/token",
        }
        self.requests: list[str] = []
        self.response: bytes | None = None
        """Sent instead of every real response."""
        self._codes: dict[str, tuple[dict[str, str], dict[str, Any]]] = {}

    def claims(self, **changes: Any) -> dict[str, Any]:
        """Return valid claims; a change to None removes one."""
        now_s = int(wall_s(self.world.clock))
        usual = {"iss": self.issuer, "sub": "user-17", "aud": "atoll", "iat": now_s}
        claims = {**usual, "exp": now_s + 300, **changes}
        return {name: value for name, value in claims.items() if value is not None}

    def token(self, key: Any = None, alg: str = "ES256", **changes: Any) -> str:
        key = key or self.keys[-1]
        header = {"alg": alg, **({"kid": key.kid} if key.kid else {})}
        return jwt.encode(header, self.claims(**changes), key, [alg])

    def authorize(self, url: str, **claims: Any) -> str:
        """Sign a user in at an authorization URL; return where the browser is sent."""
        query, code = dict(parse_qsl(urlsplit(url).query)), self.world.random.randbytes(8).hex()
        self._codes[code] = query, {"nonce": query["nonce"], **claims}
        return f"{query['redirect_uri']}?{urlencode({'code': code, 'state': query['state']})}"

    async def serve(self, task_status: Any = trio.TASK_STATUS_IGNORED) -> None:
        async with aclosing(await self.world.network.listen(f"127.0.0.1:{self.port}")) as listener:
            task_status.started()
            while True:
                async with aclosing(await listener.accept()) as stream:
                    head, _, body = (await stream.receive()).decode().partition("\r\n\r\n")
                    self.requests.append(head.split()[1])
                    await stream.send(self.response or self._respond(self.requests[-1], body))

    def _respond(self, path: str, body: str) -> bytes:
        document: Any = self.metadata
        if path.endswith("/keys"):
            document = {"keys": [key.as_dict(private=False) for key in self.keys]}
        elif path.endswith("/token"):
            document = self._redeem(dict(parse_qsl(body)))
        status, data = 400 if "error" in document else 200, json.dumps(document).encode()
        return b"HTTP/1.1 %d X\r\nContent-Length: %d\r\n\r\n%b" % (status, len(data), data)

    def _redeem(self, form: dict[str, str]) -> dict[str, str]:
        query, claims = self._codes.pop(form["code"], ({}, {}))
        proof = encode(sha256(form["code_verifier"].encode()).digest()), form["redirect_uri"]
        if proof != (query.get("code_challenge"), query.get("redirect_uri")):
            return {"error": "invalid_grant"}
        return {"id_token": self.token(**claims)}
