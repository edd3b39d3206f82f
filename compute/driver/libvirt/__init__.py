"""QEMU as libvirt runs it, for hosts whose tools and confinement are libvirt's."""
