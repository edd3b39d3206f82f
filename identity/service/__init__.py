"""Identity's operations, by subject.

Each is a function within a transaction (`identity.service.transaction`).
"""
