"""Server consoles for browsers and VNC viewers, protected by stateless tokens."""
