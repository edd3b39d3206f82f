"""Gives and renews the grants of `storage.s3.access.grant`; see docs/design/native-reads.md."""
