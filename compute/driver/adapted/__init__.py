"""Hypervisors that take neither NBD exports nor taps: adapters make files and bridges of them."""
