"""Drivers for hypervisors that cannot use NBD exports or tap descriptors directly.

Adapter processes present each disk as a file and each port as a bridge.
"""
