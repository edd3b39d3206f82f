"""A worker of a large cluster has hundreds of channels, so each must be cheap."""

import re
import sys
from contextlib import aclosing
from pathlib import Path

import pytest

from atoll.world.real_network import stream_pair
from native._kernels import ffi
from native.connection import NativeStream
from native.store import NO_CHANNEL, SALT_BYTES, Reader


@pytest.fixture
def reader():
    return Reader(bytes(SALT_BYTES))


@pytest.fixture
async def channel(reader):
    near, far = stream_pair()
    async with aclosing(near), aclosing(far):
        channel = reader.open_channel(NativeStream(near), is_server=False)
        yield channel
        reader.close_channel(channel)


@pytest.mark.skipif(
    not Path("/sys/kernel/mm/transparent_hugepage").exists(), reason="there are no large pages"
)
async def test_the_buffers_get_no_large_pages(channel):
    address, maps = int(ffi.cast("uintptr_t", channel.pointer)), Path("/proc/self/smaps")
    mappings = re.findall(r"^(\w+)-(\w+) .*?^VmFlags:(.*?)$", maps.read_text(), re.M | re.S)
    (flags,) = (one for start, end, one in mappings if int(start, 16) <= address < int(end, 16))
    assert "nh" in flags.split()


async def test_closing_costs_no_python_for_each_device(reader, channel):
    def trace(frame, event, argument):
        events.append(event)
        return trace

    events, device, previous = [], reader.device(1000), sys.gettrace()
    device.channels = [NO_CHANNEL, channel.pointer]
    sys.settrace(trace)
    try:
        reader.close_channel(channel)
    finally:
        sys.settrace(previous)
    assert list(device.channels) == [NO_CHANNEL, NO_CHANNEL]
    assert len(events) < 100
