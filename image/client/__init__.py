"""The Images API from outside, for `atoll image`: uploads that go on, and replication."""
