"""The world as a parameter: clock, random numbers, disk and network in one object.

Code outside this package never asks the operating system for the time, for randomness, for a file
or for a socket. It receives a `World` instead. So a whole cluster can run in one process from one
seed (see `atoll.world.simulated`), with disks that tear writes and clocks that jump.
"""

from atoll.world.interface import (
    BlockFile,
    Clock,
    Disk,
    DiskError,
    DiskFullError,
    ExhaustedError,
    File,
    FileFeature,
    Listener,
    Network,
    Random,
    Stream,
    Threads,
    UnreadableError,
    World,
)
from atoll.world.moment import Moment, moment
from atoll.world.real import real_world
from atoll.world.small_file import FileTooLargeError, read_file
from atoll.world.unix_address import unix_address
from atoll.world.wall import wall_ms, wall_s

__all__ = [
    "BlockFile",
    "Clock",
    "Disk",
    "DiskError",
    "DiskFullError",
    "ExhaustedError",
    "File",
    "FileFeature",
    "FileTooLargeError",
    "Listener",
    "Moment",
    "Network",
    "Random",
    "Stream",
    "Threads",
    "UnreadableError",
    "World",
    "moment",
    "read_file",
    "real_world",
    "unix_address",
    "wall_ms",
    "wall_s",
]
