"""Runs the services on one node of a cluster at a time; see docs/design/failover.md.

lease.py      the record that names the active node, and when another may claim it; no I/O
election.py   reads, claims, renews and releases the lease in the store
node.py       what every node runs, and the role `forwarder`
standby.py    the control process: standby, active, and standby again
candidacy.py  whether this node could run the services
front.py      accepts clients and agents on every node, and passes them to the active one
uplink.py     a node's connections to the active one
splice.py     relays bytes between two connections
handover.py   moves the services at an operator's request
"""
