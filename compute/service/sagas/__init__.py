"""Server actions with several steps. Each module defines one, and the function that starts it."""
