"""Messages between the control process and the compute agents."""
