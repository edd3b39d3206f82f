"""Reports who can do what, by asking the authorizers of S3 and Swift about imagined requests."""
