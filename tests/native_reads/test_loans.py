"""When the front keeps a connection, and when it returns it."""

import socket
from unittest.mock import patch

import pytest
import trio
from trio.testing import wait_all_tasks_blocked

from atoll.world.real import SystemClock
from native.https import Https
from tests.native.test_https import CERTIFICATE, client_context
from tests.native_reads.in_process import running_worker, when_possible
from tests.storage.node.native_nodes import until

pytestmark = pytest.mark.slow


async def test_a_loan_takes_no_turn_until_the_next_request(tmp_path):
    """A pass of the event loop costs more than the request that began the loan."""
    async with running_worker(tmp_path) as worker:
        with patch.object(worker.front, "turn", wraps=worker.front.turn) as turn:
            sock = await worker.lent("a")
            await wait_all_tasks_blocked()
            assert turn.call_count == 0
            await worker.lent("a", sock)
            assert turn.call_count


async def test_a_client_that_leaves_within_a_tls_record_is_noticed(tmp_path):
    CERTIFICATE.private_key_and_cert_chain_pem.write_to_path(pem := tmp_path / "server.pem")
    secure = Https(pem, pem, SystemClock()).secure
    async with running_worker(tmp_path / "data", secure=secure) as worker:
        options = {"server_hostname": "store", "do_handshake_on_connect": False}
        with client_context().wrap_socket(worker.connect(), **options) as tls:
            await when_possible(tls.do_handshake)
            await worker.lent("a", tls)
            socket.socket.send(tls, b"\x17\x03\x03\x01\x00the start of 256 bytes")
            socket.socket.shutdown(tls, socket.SHUT_WR)
            with trio.fail_after(5):  # much less than the idle timeout
                await until(lambda: not worker.front._clients)
