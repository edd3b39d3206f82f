"""The hosts together: what they tell, what they hold, and which of them gets a server."""
