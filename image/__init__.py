"""The image service: Glance's API, with image data in the object store or in other stores."""
