"""The name under which `atoll.crypto.cluster_secret` was released."""

from atoll.crypto.cluster_secret import ClusterSecret, Derived

__all__ = ["ClusterSecret", "Derived"]
