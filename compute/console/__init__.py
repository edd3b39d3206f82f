"""The consoles of servers for browsers and VNC viewers, behind tokens that are stored nowhere."""
