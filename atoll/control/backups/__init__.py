"""Backup copies of the services' tables, in the object store, where they survive a lost machine.

`snapshot` makes a copy, `repository` keeps it in the store, and `retention` decides for how long.
`duty` does all of this every minute. `restore` restores a copy on any node; `newest` finds the
newest tables for it, and `merging` lets the services correct the older ones from them.
"""
