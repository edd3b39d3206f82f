"""Generates nftables rule sets as text. Each is replaced as a whole, in one transaction."""
