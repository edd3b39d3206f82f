"""The commit log: in a cluster, each commit of the services' SQLite files is in the store first.

`entry` is the format, and `slots` keeps entries in the store. `writer` appends them, and `follower`
applies them to a folder. `log` changes the writer; `active` is what the running services use.
The design is in docs/design/failover.md.
"""

from atoll.control.commit_log.active import ActiveLog
from atoll.control.commit_log.errors import DamagedLogError, FencedError, NotReadyError
from atoll.control.commit_log.log import CommitLog

__all__ = ["ActiveLog", "CommitLog", "DamagedLogError", "FencedError", "NotReadyError"]
