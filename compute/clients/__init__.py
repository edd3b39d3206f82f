"""Clients of the image, network and volume services."""
