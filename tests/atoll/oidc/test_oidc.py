"""The shared verifier of OpenID Connect: tokens, the cache of keys, and the settings."""

import hmac
import json
from pathlib import Path

import pytest
import trio
from joserfc.jwk import OKPKey, RSAKey

from atoll.config import Config
from atoll.errors import ConfigError
from atoll.oidc.errors import ExpiredIdTokenError, InvalidIdTokenError, ProviderUnavailableError
from atoll.oidc.provider import FETCH_INTERVAL_S_MIN, KEYS_AGE_S_MAX, REFRESH_S, Provider
from atoll.oidc.settings import ProviderSettings
from atoll.oidc.tokens import read_keys
from atoll.world.simulated import simulated_world
from tests.atoll.oidc_provider import DISCOVERY, FakeProvider, encode, new_key

DOWN = b"HTTP/1.1 503 X\r\nContent-Length: 2\r\n\r\n{}"


@pytest.fixture
async def fake(nursery):
    fake = FakeProvider(simulated_world(1))
    await nursery.start(fake.serve)
    return fake


@pytest.fixture
async def provider(fake):
    return Provider("corp", ProviderSettings(issuer=fake.issuer), fake.world)


async def test_claims_are_flattened_and_keys_are_fetched_once(fake, provider):
    text = fake.token(aud=["a", "b"], ok=True, realm={"roles": ["x", 2, {}]})
    async with trio.open_nursery() as nursery:
        for _ in range(5):
            nursery.start_soon(provider.verify, text)
    token = await provider.verify(text)
    assert (token.claims["ok"], token.claims["realm.roles"]) == (("true",), ("x", "2"))
    assert token.check_audience(["b"]) == "b"
    with pytest.raises(InvalidIdTokenError, match="audience"):
        token.check_audience(["c"])
    assert fake.requests == [DISCOVERY, "/realm/keys"]


async def test_other_key_types_work_also_without_key_ids(fake, provider):
    rsa, edwards = RSAKey.generate_key(2048), OKPKey.generate_key("Ed25519")
    fake.keys += [rsa, edwards]
    for key, alg in ((rsa, "RS256"), (rsa, "PS384"), (edwards, "Ed25519")):
        assert (await provider.verify(fake.token(key, alg))).subject == "user-17"


@pytest.mark.parametrize(
    ("changes", "message"),
    [
        ({"iss": "http://127.0.0.1:8443/realm/"}, "issuer is not"),
        ({"iss": None}, "with an issuer"),
        ({"sub": None}, "claim sub"),
        ({"sub": ["a"]}, "claim sub"),
        ({"sub": "a\0"}, "claim sub"),
        ({"exp": None}, "claim exp"),
        ({"exp": "never"}, "claim exp"),
        ({"exp": 10**400}, "claim exp"),
        ({"iat": None}, "claim iat"),
        ({"nbf": 2**39}, "not valid yet"),
        ({"events": {}}, "logout token"),
        ({"pad": "x" * 20_000}, "20000 characters"),
    ],
)
async def test_wrong_claims_are_refused(fake, provider, changes, message):
    with pytest.raises(InvalidIdTokenError, match=message):
        await provider.verify(fake.token(**changes))


async def test_a_token_expires(fake, provider, autojump_clock):
    text = fake.token()
    await trio.sleep(301)
    with pytest.raises(ExpiredIdTokenError):
        await provider.verify(text)


@pytest.mark.parametrize("alg", ["none", "None", "HS256", ["ES256"], None])
async def test_unsigned_and_symmetric_tokens_are_refused(fake, provider, alg):
    parts = ({"alg": alg, "kid": "first"}, fake.claims())
    signed = ".".join(encode(json.dumps(part).encode()) for part in parts)
    mac = hmac.digest(fake.keys[0].as_pem(private=False), signed.encode(), "sha256")
    for signature in ("", encode(mac)):
        with pytest.raises(InvalidIdTokenError):
            await provider.verify(f"{signed}.{signature}")
    assert not fake.requests


async def test_malformed_tokens_are_refused(fake, provider):
    head, body, signature = fake.token().split(".")
    other = fake.token(sub="admin").split(".")[1]
    odd = [b"[]", b"1", b'"alg"', b'["alg"]', b"null", b"\xff", b"[" * 5000]
    odd += [b'{"alg":"ES256","crit":%b}' % crit for crit in (b"1", b'["x"]', b"[[]]")]
    odd += [b'{"alg":"ES256","kid":{}}', b'{"alg":"ES256","b64":false,"crit":["b64"]}']
    texts = ["", "é", "a.b.c", f"{head}.{body}", f"{head}.{body}.", f"{head}.{other}.{signature}"]
    texts += [f"{encode(part)}.{body}.{signature}" for part in odd]
    texts += [f"{head}.{encode(part)}.{signature}" for part in odd]
    for text in texts:
        with pytest.raises(InvalidIdTokenError):
            await provider.verify(text)


def test_unusable_keys_are_skipped():
    good = new_key("good").as_dict(private=False)
    secret = {"kty": "oct", "k": encode(bytes(32))}
    entries = [1, None, "x", {}, {"kty": "RSA"}, secret, {**good, "use": "enc"}, {**good, "x": "A"}]
    assert [key.kid for key in read_keys([*entries, good])] == ["good"]


async def test_a_new_key_is_found_and_a_withdrawn_one_expires(fake, provider, autojump_clock):
    old = fake.token(exp=2**39)
    await provider.verify(old)
    await trio.sleep(FETCH_INTERVAL_S_MIN)
    fake.keys.append(new_key("second"))
    await provider.verify(fake.token())
    del fake.keys[0]
    await provider.verify(old)
    await trio.sleep(REFRESH_S + 1)
    with pytest.raises(InvalidIdTokenError, match="not signed with a key"):
        await provider.verify(old)


@pytest.mark.parametrize("response", [None, DOWN])
async def test_unknown_keys_cause_no_flood_of_fetches(fake, provider, autojump_clock, response):
    fake.response = response
    for number in range(50):
        with pytest.raises(ProviderUnavailableError if response else InvalidIdTokenError):
            await provider.verify(fake.token(new_key(str(number))))
        await trio.sleep(FETCH_INTERVAL_S_MIN / 20)
    assert fake.requests.count(DISCOVERY) == 3


async def test_known_keys_outlast_an_outage_for_a_while(fake, provider, autojump_clock):
    await provider.verify(fake.token())
    fake.response = DOWN
    await trio.sleep(KEYS_AGE_S_MAX - 20)
    await provider.verify(fake.token())
    await trio.sleep(21)
    with pytest.raises(ProviderUnavailableError):
        await provider.verify(fake.token())


@pytest.mark.parametrize(
    "change",
    [
        {"issuer": "https://other.test"},
        {"jwks_uri": "http://other.test/keys"},
        {"jwks_uri": "http://127.0.0.1:8443/a b"},
        {"jwks_uri": None},
        b"HTTP/1.1 302 X\r\nLocation: /realm/keys\r\nContent-Length: 0\r\n\r\n",
        b"HTTP/1.1 200 X\r\nContent-Length: 2\r\n\r\n[]",
        b"HTTP/1.1 200 X\r\nContent-Length: 9\r\n\r\n{",
    ],
)
async def test_an_invalid_discovery_document_is_not_followed(fake, provider, change):
    if isinstance(change, bytes):
        fake.response = change
    else:
        fake.metadata |= change
    with pytest.raises(ProviderUnavailableError):
        await provider.verify(fake.token())
    assert fake.requests == [DISCOVERY]


async def test_a_url_of_keys_replaces_discovery(fake):
    issuer = "https://kubernetes.default.svc"
    settings = ProviderSettings(issuer=issuer, keys_url=f"{fake.issuer}/keys")
    await Provider("k8s", settings, fake.world).verify(fake.token(iss=issuer))
    assert fake.requests == ["/realm/keys"]


@pytest.mark.parametrize(
    ("providers", "message"),
    [
        ({"a": {}}, "issuer must be a URL"),
        ({"a": {"issuer": "http://id.test"}}, "must begin with https"),
        ({"a": {"issuer": "https://u:p@id.test"}}, "without credentials"),
        ({"a": {"issuer": "https://id.test:x"}}, "must be a URL"),
        ({"default": {"issuer": "https://id.test"}}, "provider name"),
        ({"a": {"issuer": "https://id.test"}, "b": {"issuer": "https://id.test/"}}, "same issuer"),
        ({"a": {"issuer": "https://id.test", "client_id": "c"}}, "needs both rules"),
        ({"a": {"issuer": "https://id.test", "rules": [{"project": "p"}]}}, "project and roles"),
    ],
)
def test_wrong_settings_are_refused(providers, message):
    with pytest.raises(ConfigError, match=message):
        Config({"oidc": {"providers": providers}}).check()


@pytest.mark.parametrize(
    ("data", "message"), [(None, "cannot read"), (b"", "empty"), (b"x", "PEM")]
)
def test_a_wrong_file_of_authorities_is_refused(data, message):
    world, path = simulated_world(1), Path("/etc/ca.pem")
    world.disk.make_folder(path.parent)
    if data is not None:
        world.disk.replace(path, data)
    with pytest.raises(ConfigError, match=f"providers.corp.ca_file: .*{message}"):
        Provider("corp", ProviderSettings(issuer="https://id.test", ca_file=path), world)
