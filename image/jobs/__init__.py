"""What the store's workers do with the bytes of images (see `atoll.jobs`). They know no table."""
