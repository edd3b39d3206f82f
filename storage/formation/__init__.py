"""Forms a cluster from a list of nodes and a secret; see docs/design/formation.md."""
