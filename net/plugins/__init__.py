"""Network plug-ins, which carry frames between a network's guests and to other hosts.

`interface` defines their base class. `linuxbridge` and `openvswitch` come with Atoll; others are
entry points in the group `atoll.net.plugins`.
"""
