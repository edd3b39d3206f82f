"""The processes that serve networks and routers. They outlive the agent."""
