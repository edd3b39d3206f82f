"""Questions to a running supervisor over its Unix socket: one JSON line each way."""

from __future__ import annotations

import json
from collections.abc import Awaitable, Callable
from contextlib import suppress
from pathlib import Path
from typing import Any, TypeVar

import trio

from atoll.data_folder import DataFolder
from atoll.errors import NotRunningError, OperatorError
from atoll.log import get_logger
from atoll.supervisor.lock import holder
from atoll.world import Listener, Network, Stream

QUESTION_SIZE_BYTES_MAX = 64 * 1024
QUESTION_DEADLINE_S = 5.0
WAKE_S_MAX = 60.0
ACCEPT_RETRY_S = 0.5
ASKERS_MAX = 64

log = get_logger()

Answer = dict[str, Any]
T = TypeVar("T")


class Answerer:
    """Answers every process that may open the socket: only those of the data folder's owner can."""

    def __init__(self, network: Network, path: Path, listener: Listener | None = None) -> None:
        """Set where to listen. Unless `listener` is there already, any socket is replaced."""
        self._listener = listener
        self._network = network
        self._path = path
        self._limit = trio.CapacityLimiter(ASKERS_MAX)

    async def run(
        self,
        answer: Callable[[str], Awaitable[Answer]],
        task_status: trio.TaskStatus[None] = trio.TASK_STATUS_IGNORED,
    ) -> None:
        """Answer questions, for ever. On cancel: open connections are closed.

        Args:
            answer: returns the answer to a question.
            task_status: started once questions are accepted.
        """
        listener = self._listener or await self._network.listen(str(self._path))
        task_status.started()
        try:
            async with trio.open_nursery() as nursery:
                while True:
                    try:
                        stream = await listener.accept()
                    except OSError as error:  # out of descriptors; this passes
                        log.error("cannot accept a connection on the supervisor's socket", error)
                        await trio.sleep(ACCEPT_RETRY_S)
                        continue
                    nursery.start_soon(self._serve, stream, answer)
        finally:
            await _close(listener)

    async def _serve(self, stream: Stream, answer: Callable[[str], Awaitable[Answer]]) -> None:
        try:
            async with self._limit:
                with trio.fail_after(QUESTION_DEADLINE_S):
                    question = await _receive_line(stream, QUESTION_SIZE_BYTES_MAX)
                reply = await answer(question.decode(errors="replace"))
                await stream.send(json.dumps(reply, default=str).encode() + b"\n")
        except (ConnectionError, ValueError, trio.TooSlowError) as error:
            log.debug("a request to the supervisor was interrupted", reason=str(error))
        finally:
            await _close(stream)


async def ask(network: Network, path: Path, question: str) -> Answer:
    """Return a supervisor's answer. On cancel: nothing has changed.

    Args:
        network: connects to it.
        path: the path of its socket.
        question: "status"; "screen" to wait until the cloud is up; "plan" after a change below the
            data folder, to start and stop roles accordingly; "wake" to start sleeping ones.

    Raises:
        ConnectionError: no supervisor is running, or it ended before it answered.
    """
    stream = await network.connect(str(path))
    try:
        await stream.send(question.encode() + b"\n")
        answer: Answer = json.loads(await _receive_line(stream, 2**26))
        return answer
    except ValueError as error:
        raise ConnectionAbortedError("the supervisor broke off its answer") from error
    finally:
        await _close(stream)


async def wake_roles(network: Network, folder: DataFolder) -> None:
    """Have a cloud start its sleeping processes, if it is running, and wait for them."""
    with trio.move_on_after(WAKE_S_MAX), suppress(ConnectionError):
        await ask(network, folder.socket, "wake")


def ask_running(folder: DataFolder, questions: Callable[[], Awaitable[T]]) -> T:
    """Run a command's questions to a supervisor, and return their result.

    Raises:
        OperatorError: the supervisor does not answer.
    """
    try:
        return trio.run(questions)
    except BrokenPipeError:  # the reader of the command's output is gone, not the supervisor
        raise
    except ConnectionError as error:
        if holder(folder.lock) is None:
            raise NotRunningError(folder.root) from error
        raise OperatorError(f"the cloud in {folder.root} is starting or stopping") from error


async def _close(thing: Stream | Listener) -> None:
    """Close without waiting, so it also works when cancelled."""
    with trio.CancelScope(shield=True, deadline=trio.current_time() + 1):
        await thing.aclose()


async def _receive_line(stream: Stream, size_bytes_max: int) -> bytes:
    """Return a line without its line end.

    Raises:
        ValueError: it is too long, or the stream ended within it.
    """
    data = bytearray()
    while not data.endswith(b"\n"):
        part = await stream.receive()
        data += part
        if not part or len(data) > size_bytes_max:
            raise ValueError("not a line")
    return bytes(data[:-1])
