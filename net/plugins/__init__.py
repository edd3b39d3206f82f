"""Plug-ins: what carries frames between a network's guests, and to other hosts.

`interface` is what they have in common. `linuxbridge` and `openvswitch` come with Atoll; others are
entry points of the group `atoll.net.plugins`.
"""
