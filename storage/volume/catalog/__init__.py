"""What volumes there are: small objects of the store, changed by compare-and-swap."""
