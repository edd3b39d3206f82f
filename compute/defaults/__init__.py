"""The image, flavors and key pair that a new cloud starts with."""
