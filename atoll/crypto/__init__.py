"""Keys and certificates: the cluster's secrets, encryption of small values, and TLS."""
