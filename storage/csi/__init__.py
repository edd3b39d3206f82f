"""The CSI driver, a client of the remote volume API; see docs/how-to/kubernetes.md.

    mount → loop device → nbdfuse → qemu-storage-daemon → relay → any node, by NBD with TLS

The controller and node services keep no state. The *connector*, a process of its own, owns the
chain from the loop device on, so that they can restart while volumes are in use.
"""
