"""The NBD requests that a device has sent and no node has answered yet. It does no I/O."""

from __future__ import annotations

from storage.volume.nbd.wire import (
    REQUEST,
    REQUEST_MAGIC,
    SIMPLE_REPLY,
    SIMPLE_REPLY_MAGIC,
    Command,
    Errno,
    simple_reply,
)


class InFlight:
    """Passes on only whole messages, so that the server can be replaced at any byte.

    Attributes:
        size_bytes: of the unanswered requests, with their data.
        unsent: those that the current server has not been given.
        has_disconnected: whether the device has announced its end.
    """

    def __init__(self) -> None:
        self.size_bytes = 0
        self.unsent: list[bytearray] = []
        self.has_disconnected = False
        self._requests: dict[int, bytearray] = {}
        self._from_device = bytearray()
        self._from_server = bytearray()

    def add_requests(self, data: bytes | memoryview) -> None:
        """Take bytes from the device; raises ConnectionError if they are not requests."""
        buffer = self._from_device
        buffer += data
        while len(buffer) >= REQUEST.size:
            magic, _, command, cookie, _, length = REQUEST.unpack_from(buffer)
            if magic != REQUEST_MAGIC or cookie in self._requests:
                raise ConnectionAbortedError("the device sent an invalid NBD request")
            self.has_disconnected = command == Command.DISC
            end = REQUEST.size + (length if command == Command.WRITE else 0)
            if self.has_disconnected or len(buffer) < end:
                return
            self._requests[cookie] = request = buffer[:end]
            del buffer[:end]
            self.unsent.append(request)
            self.size_bytes += end

    def take_unsent(self) -> bytes:
        """Return what to send to the server."""
        requests, self.unsent = self.unsent, []
        return b"".join(requests)

    def add_replies(self, data: bytes | memoryview) -> bytearray:
        """Take bytes from the server, and return the complete replies, which the device must get.

        Raises:
            ConnectionError: they are not replies. No request counts as answered by them.
        """
        buffer, end, answered = self._from_server, 0, set[int]()
        buffer += data
        while len(buffer) - end >= SIMPLE_REPLY.size:
            magic, error, cookie = SIMPLE_REPLY.unpack_from(buffer, end)
            if magic != SIMPLE_REPLY_MAGIC or cookie not in self._requests or cookie in answered:
                raise ConnectionAbortedError("the node sent an invalid NBD reply")
            _, _, command, _, _, length = REQUEST.unpack_from(self._requests[cookie])
            size = SIMPLE_REPLY.size + (length if command == Command.READ and not error else 0)
            if len(buffer) - end < size:
                break
            end += size
            answered.add(cookie)
        for cookie in answered:
            self.size_bytes -= len(self._requests.pop(cookie))
        replies = buffer[:end]
        del buffer[:end]
        return replies

    def restart(self) -> None:
        """Prepare for a new server, which gets all unanswered requests in their order."""
        self.unsent = list(self._requests.values())
        self._from_server.clear()

    def fail(self) -> bytes:
        """Return an error reply for each unanswered request. No server may be connected."""
        cookies, self._requests = self._requests, {}
        self.size_bytes = 0
        self.restart()
        return b"".join(simple_reply(cookie, Errno.EIO) for cookie in cookies)
