"""A store of three devices that answers readers even if only one of them is left."""

from storage.proxy.registers.reachable import for_reader
from tests.storage.s3.replication.replication_steps import serve

AVAILABLE = {"devices": 3, "replicas": 3, "policies": ["3,available"]}


def only_dead(api, *numbers):
    for number, device in api.memory.devices.items():
        device.replica.failed = "its node is dead" if number in numbers else None


async def serve_readers(s3, *address):
    for_reader.set(True)  # as a worker does for a GET or HEAD
    await serve(s3, *address)
