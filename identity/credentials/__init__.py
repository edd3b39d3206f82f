"""Verification of passwords, one-time codes and request signatures."""
