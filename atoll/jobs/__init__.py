"""Jobs: work on many bytes, which a service leaves to the store's workers.

The control process decides, and sends an order to a worker of its machine. With the order it may
lend a client's connection, so that the bytes never pass through it. A job keeps no record and ends
with whoever asked for it. `JOBS` in `atoll.registry` lists the jobs.
"""
