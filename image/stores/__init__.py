"""Where the bytes of images lie. All stores have one interface, and pass the same tests."""
