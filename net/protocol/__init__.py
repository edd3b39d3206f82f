"""Messages between the control process, the network agents and the compute agents."""
