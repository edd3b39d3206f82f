"""The client behind `atoll image replicate`."""
