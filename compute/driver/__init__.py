"""Hypervisor drivers: QEMU, libvirt, and the experimental Xen and vSphere."""
