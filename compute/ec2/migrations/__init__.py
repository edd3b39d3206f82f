"""Schema migrations of the EC2 service."""
