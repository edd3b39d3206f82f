"""The compute service: Nova's API, the scheduler, and the agent that runs guests on each host."""
