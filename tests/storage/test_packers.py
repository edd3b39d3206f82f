"""Encoding a value is not disturbed by another one that is encoded meanwhile."""

from concurrent.futures import ThreadPoolExecutor

import pytest

from storage.model.checksum import pack
from storage.rpc.message import encode


@pytest.mark.parametrize(
    "encoded",
    [lambda one: pack(b"key", one), lambda one: encode(1, 1, one, b"", 999)],
    ids=["record", "message"],
)
def test_another_thread_may_run_in_the_middle_of_a_value(encoded):
    """In production, a finalizer that the garbage collector calls lets other threads run."""
    others = []

    class Interrupted(list):
        def __iter__(self):
            with ThreadPoolExecutor() as pool:
                others.append(pool.submit(encoded, ["b", 2]).result())
            return super().__iter__()

    assert encoded(["a", Interrupted([1])]) == encoded(["a", [1]])
    assert others == [encoded(["b", 2])]
