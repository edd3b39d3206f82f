"""Client for the QEMU guest agent. It speaks QMP without a greeting, and is not trusted.

https://www.qemu.org/docs/master/interop/qemu-ga-ref.html
"""

from __future__ import annotations

from base64 import b64encode

import trio

from atoll.qmp import LostError, Monitor, RefusedError

_PING_DEADLINE_S = 5.0
_REASON_LENGTH_MAX = 200


async def set_password(connection: trio.socket.SocketType, user: str, password: str) -> None:
    """Set a user's password, and close the connection. On cancel: it may be set.

    Raises:
        RefusedError: the guest agent does not respond, or refuses.
    """
    agent, reason = Monitor(connection), ""
    arguments = {
        "username": user,
        "password": b64encode(password.encode()).decode(),
        "crypted": False,
    }
    async with trio.open_nursery() as nursery:
        nursery.start_soon(agent.run)
        try:
            # Without this, the password would wait in the channel for an agent that starts later.
            await agent.execute("guest-ping", deadline_s=_PING_DEADLINE_S)
            await agent.execute("guest-set-user-password", arguments)
        except LostError:
            reason = "its guest agent does not answer"
        except RefusedError as error:
            reason = f"its guest agent says: {str(error)[:_REASON_LENGTH_MAX]}"
        nursery.cancel_scope.cancel()
    if reason:
        raise RefusedError(reason)
