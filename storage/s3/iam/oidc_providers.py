"""Operations on an account's OpenID Connect providers, as pure functions of a call.

An account can only register an issuer that the administrator has configured. The registration says
which audiences the account accepts; it never decides where the server connects, or whom it trusts.
"""

from __future__ import annotations

import re
from typing import Final

from atoll.oidc.settings import without_scheme
from storage.auth.account_ids import account_id
from storage.s3.iam.call import Call, Fields, date, members, tag_members
from storage.s3.iam.errors import IamError, exceeded, invalid
from storage.s3.iam.limits import CLIENT_IDS_MAX, THUMBPRINTS_MAX
from storage.s3.iam.model import OidcProvider
from storage.s3.iam.names import OIDC_PROVIDER, read_provider_arn

_ARN: Final = "OpenIDConnectProviderArn"
_TEXT_LENGTH_MAX: Final = 255
_THUMBPRINT: Final = re.compile(r"[0-9a-fA-F]{40}")


def create_provider(call: Call) -> Fields:
    """CreateOpenIDConnectProvider."""
    parameters, providers = call.parameters, call.directory.oidc_providers
    url = parameters.required("Url")
    if url.removesuffix("/") not in {issuer.removesuffix("/") for issuer in call.issuers}:
        raise IamError(
            "InvalidInput",
            f"This cloud does not trust the issuer {url[:_TEXT_LENGTH_MAX]!a}. Ask its "
            "administrator to add it to oidc.providers.",
        )
    client_ids = _client_ids(*parameters.members("ClientIDList"))
    provider = OidcProvider(
        without_scheme(url), call.now_s, client_ids, _thumbprints(call), parameters.tags()
    )
    if provider.name.lower() in providers:
        raise IamError("EntityAlreadyExists", f"Provider with url {url} already exists.")
    store(call, provider)
    return [(_ARN, arn_of(call, provider.name)), ("Tags", tag_members(provider.tags))]


def get_provider(call: Call) -> Fields:
    """GetOpenIDConnectProvider."""
    provider = requested(call)
    return [
        ("Url", provider.name),
        ("ClientIDList", members(provider.client_ids)),
        ("ThumbprintList", members(provider.thumbprints)),
        ("CreateDate", date(provider.created_s)),
        ("Tags", tag_members(provider.tags)),
    ]


def list_providers(call: Call) -> Fields:
    """ListOpenIDConnectProviders."""
    names = sorted(provider.name for provider in call.directory.oidc_providers.values())
    return [("OpenIDConnectProviderList", members([("Arn", arn_of(call, n))] for n in names))]


def delete_provider(call: Call) -> Fields:
    """DeleteOpenIDConnectProvider. Sessions that were obtained through it stay valid."""
    del call.directory.oidc_providers[requested(call).name.lower()]
    return []


def add_client_id(call: Call) -> Fields:
    """AddClientIDToOpenIDConnectProvider; idempotent."""
    provider = requested(call)
    client_ids = _client_ids(*provider.client_ids, call.parameters.required("ClientID"))
    store(call, provider._replace(client_ids=client_ids))
    return []


def remove_client_id(call: Call) -> Fields:
    """RemoveClientIDFromOpenIDConnectProvider; idempotent."""
    provider, removed = requested(call), call.parameters.required("ClientID")
    client_ids = tuple(one for one in provider.client_ids if one != removed)
    store(call, provider._replace(client_ids=client_ids))
    return []


def update_thumbprints(call: Call) -> Fields:
    """UpdateOpenIDConnectProviderThumbprint."""
    store(call, requested(call)._replace(thumbprints=_thumbprints(call)))
    return []


def requested(call: Call) -> OidcProvider:
    """Return the requested provider.

    Raises:
        IamError: NoSuchEntity.
    """
    arn = call.parameters.required(_ARN)
    provider = call.directory.oidc_providers.get(_own_name(call, arn).lower())
    if provider is None:
        raise IamError("NoSuchEntity", f"OpenIDConnect Provider not found for arn {arn[:512]}")
    return provider


def resource(call: Call) -> str:
    """Return the ARN of the requested provider as policies see it, however the client spells it."""
    name = _own_name(call, call.parameters.get(_ARN))
    provider = call.directory.oidc_providers.get(name.lower())
    return arn_of(call, name if provider is None else provider.name)


def new_resource(call: Call) -> str:
    """Return the ARN of the provider that a request would create."""
    return arn_of(call, without_scheme(call.parameters.get("Url")))


def arn_of(call: Call, name: str) -> str:
    """Return the ARN of a provider of the caller's account."""
    return call.arn(OIDC_PROVIDER, "/", name)


def store(call: Call, provider: OidcProvider) -> None:
    """Add or replace a provider."""
    call.directory.oidc_providers[provider.name.lower()] = provider


def _own_name(call: Call, text: str) -> str:
    """Return the provider's name in an ARN; empty unless the ARN is of the caller's account."""
    arn = read_provider_arn(text)
    is_own = arn is not None and account_id(arn.account) == account_id(call.account)
    return arn.name if arn is not None and is_own else ""


def _client_ids(*client_ids: str) -> tuple[str, ...]:
    for client_id in client_ids:
        if not (0 < len(client_id) <= _TEXT_LENGTH_MAX and client_id.isprintable()):
            constraint = f"Member must have between 1 and {_TEXT_LENGTH_MAX} printable characters"
            raise invalid("ClientIDList", client_id, constraint)
    unique = tuple(dict.fromkeys(client_ids))
    if len(unique) > CLIENT_IDS_MAX:
        raise exceeded("ClientIdsPerOpenIdConnectProvider", CLIENT_IDS_MAX)
    return unique


def _thumbprints(call: Call) -> tuple[str, ...]:
    thumbprints = call.parameters.members("ThumbprintList")
    if len(thumbprints) > THUMBPRINTS_MAX:
        message = f"Thumbprint list must contain at most {THUMBPRINTS_MAX} entries."
        raise IamError("InvalidInput", message)
    for thumbprint in thumbprints:
        if not _THUMBPRINT.fullmatch(thumbprint):
            raise invalid("ThumbprintList", thumbprint, "Member must have 40 hexadecimal digits")
    return tuple(thumbprints)
