"""The address at which a standby reaches its primary."""

ADDRESS = "primary:80"
