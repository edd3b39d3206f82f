"""A plug-in that counts GPUs."""

from collections.abc import Sequence

from atoll.usage import Usage
from atoll.web import ServiceContext
from metering.sources import Meter, Source


async def look(_context: ServiceContext) -> Sequence[Usage]:
    return [Usage(kind="gpu", id="gpu-1", project_id="demo", amounts={"gpus": 2})]


PLUGGED = Source(meters={"gpus": Meter(unit="gpu")}, look=look)
