"""Jobs: work on many bytes, which a service leaves to the store's workers.

The control process sends a job's name and arguments to a worker on its machine. It may also lend a
client's connection, so that the bytes never pass through it. A job keeps no record, and ends when
its caller does. `JOBS` in `atoll.registry` lists the jobs.
"""
