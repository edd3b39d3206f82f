"""The metadata service, from which guests read their identity, SSH keys and user data."""
