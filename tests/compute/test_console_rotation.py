"""A rotation of the cluster's keys ends the URLs of consoles, and the authority of key pairs."""

import pytest

from compute.console.proxy import Proxy
from compute.console.tokens import console_url
from compute.driver.interface import Console
from tests.compute.nova import nova
from tests.rotation import WORLD, rotate_secret

pytestmark = pytest.mark.slow

SERVER = "11111111-1111-4111-8111-111111111111"


async def test_a_rotation_ends_console_urls(tmp_path, monkeypatch):
    def new_token():
        key, now_s = cloud.compute.console_keys.current, cloud.compute.now_s()
        return console_url(key, "http://cloud", console, SERVER, now_s).partition("=")[2]

    async with nova(tmp_path) as cloud:
        proxy, console = Proxy(cloud.compute, WORLD, None, None), Console.SERIAL
        assert proxy.check(token := new_token(), console)
        authority_key = cloud.compute.authority_key
        rotate_secret(tmp_path, monkeypatch)
        assert cloud.compute.authority_key != authority_key
        assert not proxy.check(token, console)
        assert proxy.check(new_token(), console)
