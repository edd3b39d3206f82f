"""QEMU through libvirt, for hosts that rely on libvirt's tools and confinement."""
