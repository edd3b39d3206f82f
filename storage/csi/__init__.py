"""The CSI driver, a client of the remote volume API; see docs/how-to/kubernetes.md.

    mount → the kernel's NBD client → bridge → any node, by NBD with TLS
    mount → loop device → nbdfuse   → bridge → likewise, where the kernel has no NBD

The controller and node services keep no state. The *connector*, a process of its own, owns the
devices and runs their bridges, so that the services can restart without pausing I/O.
"""
