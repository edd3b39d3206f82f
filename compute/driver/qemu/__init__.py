"""The QEMU driver: one process per guest, controlled through QMP."""

from compute.driver.qemu.driver import open_qemu

__all__ = ["open_qemu"]
