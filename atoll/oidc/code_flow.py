"""Signs a browser in: the authorization code flow with PKCE (OpenID Connect Core 3.1, RFC 7636)."""

from __future__ import annotations

from base64 import b64encode, urlsafe_b64encode
from collections.abc import Mapping
from hashlib import sha256
from hmac import compare_digest
from typing import TYPE_CHECKING, NamedTuple
from urllib.parse import quote, urlencode

from atoll.http.client import HttpFailedError
from atoll.log import get_logger
from atoll.oidc.errors import InvalidIdTokenError
from atoll.world import Random

if TYPE_CHECKING:
    from atoll.oidc.provider import Provider

log = get_logger(part="oidc")


class CodeRequest(NamedTuple):
    """The secrets of one sign-in. The browser keeps them, encrypted, until it returns.

    Attributes:
        state: binds the provider's response to the browser.
        nonce: binds the ID token to it.
        verifier: binds the authorization code to it.
    """

    redirect_url: str
    state: str
    nonce: str
    verifier: str


def new_request(redirect_url: str, random: Random) -> CodeRequest:
    """Return the secrets for a new sign-in."""
    return CodeRequest(redirect_url, *(_encode(random.randbytes(32)) for _ in range(3)))


async def authorization_url(provider: Provider, request: CodeRequest) -> str:
    """Return the URL at which the user signs in.

    Raises:
        ProviderUnavailableError: its discovery document cannot be fetched.
    """
    endpoint: str = (await provider.metadata())["authorization_endpoint"]
    query = {
        "response_type": "code",
        "client_id": provider.settings.client_id,
        "redirect_uri": request.redirect_url,
        "scope": " ".join(dict.fromkeys(("openid", *provider.settings.scopes))),
        "state": request.state,
        "nonce": request.nonce,
        "code_challenge": _encode(sha256(request.verifier.encode()).digest()),
        "code_challenge_method": "S256",
    }
    return f"{endpoint}{'&' if '?' in endpoint else '?'}{urlencode(query)}"


async def redeem(provider: Provider, request: CodeRequest, response: Mapping[str, str]) -> str:
    """Exchange the code in the provider's response for an ID token; return it once verified.

    On cancel: the code may be used up.

    Args:
        response: the query with which the browser has returned.

    Raises:
        InvalidIdTokenError: the response belongs to another sign-in, or is a refusal.
        ProviderUnavailableError: the provider gave no valid response.
    """
    settings, metadata = provider.settings, await provider.metadata()
    if not compare_digest(response.get("state", "").encode(), request.state.encode()):
        raise InvalidIdTokenError("The response belongs to another sign-in.")
    # A code must not be sent to another provider than the one that issued it (RFC 9207).
    needs_issuer = metadata.get("authorization_response_iss_parameter_supported") is True
    if response.get("iss", "" if needs_issuer else settings.issuer) != settings.issuer:
        raise InvalidIdTokenError("The response comes from another provider.")
    if not response.get("code"):
        raise _refusal(response)
    text = await _request_token(provider, request, response["code"])
    token = await provider.verify(text)
    client = (token.check_audience((settings.client_id,)),)
    if token.claims.get("nonce") != (request.nonce,) or token.claims.get("azp", client) != client:
        raise InvalidIdTokenError("The ID token belongs to another sign-in.")
    return text


async def _request_token(provider: Provider, request: CodeRequest, code: str) -> str:
    metadata = await provider.metadata()
    client_id, secret = provider.settings.client_id, provider.client_secret
    form = {
        "grant_type": "authorization_code",
        "code": code,
        "redirect_uri": request.redirect_url,
        "code_verifier": request.verifier,
    }
    headers = [("Content-Type", "application/x-www-form-urlencoded")]
    methods = metadata.get("token_endpoint_auth_methods_supported")
    if not secret:
        form["client_id"] = client_id
    elif isinstance(methods, list) and "client_secret_basic" not in methods:
        form |= {"client_id": client_id, "client_secret": secret}
    else:
        pair = f"{quote(client_id, safe='')}:{quote(secret, safe='')}"  # RFC 6749, section 2.3.1
        headers.append(("Authorization", f"Basic {b64encode(pair.encode()).decode()}"))
    try:
        status, document = await provider.request(
            "POST", metadata["token_endpoint"], headers, urlencode(form).encode()
        )
        if status in (400, 401):
            raise _refusal(document)
        if status != 200 or not isinstance(document.get("id_token"), str):
            raise HttpFailedError(f"the token endpoint answered {status} without an ID token")
    except HttpFailedError as error:
        log.warning("cannot redeem a code", provider=provider.name, reason=str(error))
        raise provider.unavailable() from error
    return str(document["id_token"])


def _refusal(response: Mapping[str, object]) -> InvalidIdTokenError:
    code = str(response.get("error", "no reason given"))[:64]
    return InvalidIdTokenError(f"The identity provider refused the sign-in: {code}.")


def _encode(data: bytes) -> str:
    return urlsafe_b64encode(data).rstrip(b"=").decode("ascii")
