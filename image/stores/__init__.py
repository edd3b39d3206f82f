"""The stores for image data. All implement one interface and pass the same tests."""
