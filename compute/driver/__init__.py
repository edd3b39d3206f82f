"""What runs guests: QEMU, libvirt, and a simulation that keeps the same promises in memory."""
