"""The jobs that move image data in the store's workers (see `atoll.jobs`). They use no tables."""
