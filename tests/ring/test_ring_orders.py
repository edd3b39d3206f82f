"""A ring that is built apart is the same ring, and leaves no numpy behind."""

import subprocess
import sys

import pytest

from ring.orders import Order, build


@pytest.mark.slow
def test_a_ring_is_built_without_numpy_in_the_process():
    device = {"region": 1, "zone": 1, "node": "a", "port": 1, "device": "d", "weight": 1.0}
    order = Order(4, 1.0, "ab" * 16, [device], 1, 2.5)
    code = f"from ring.orders import *; print(build_apart([{order}]), 'numpy' in sys.modules)"
    said = subprocess.check_output([sys.executable, "-c", code], text=True)
    assert said == f"{[build(order)]} False\n"
